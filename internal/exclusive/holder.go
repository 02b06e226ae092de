package exclusive

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// PortHolder names the process whose listener conflicts with the given address and port, in the form 'nginx (process
// 12)'. It returns "" if that process cannot be found, for example because it belongs to another user.
func PortHolder(bind string, port int) string {
	wanted, _ := netip.ParseAddr(bind) // a host name yields the zero Addr, which is treated as matching any address
	for _, table := range []string{"/proc/self/net/tcp", "/proc/self/net/tcp6"} {
		text, _ := os.ReadFile(table)
		for line := range strings.Lines(string(text)) {
			if inode, listens := listener(line, wanted, port); listens {
				if holder := socketHolder(inode); holder != "" {
					return holder
				}
			}
		}
	}
	return ""
}

// listener reads a line of /proc/net/tcp (proc_pid_net(5)). It reports whether the line's socket listens on the port,
// at an address that overlaps the wanted address. If so, it also returns the socket's inode.
func listener(line string, wanted netip.Addr, port int) (inode string, listens bool) {
	const listening = "0A"
	fields := strings.Fields(line)
	if len(fields) < 10 || fields[3] != listening {
		return "", false
	}
	address, at, _ := strings.Cut(fields[1], ":")
	number, err := strconv.ParseUint(at, 16, 16)
	if err != nil || int(number) != port {
		return "", false
	}
	has := addressOf(address)
	meets := !wanted.IsValid() || wanted.IsUnspecified() || has.IsUnspecified() || has == wanted.WithZone("").Unmap()
	return fields[9], meets && has.IsValid()
}

// addressOf decodes an address from /proc/net/tcp: words of 32 bits, each in the machine's byte order.
func addressOf(text string) netip.Addr {
	b, err := hex.DecodeString(text)
	if err != nil || len(b)%4 != 0 {
		return netip.Addr{}
	}
	for word := b; len(word) > 0; word = word[4:] {
		binary.NativeEndian.PutUint32(word, binary.BigEndian.Uint32(word))
	}
	a, _ := netip.AddrFromSlice(b)
	return a.Unmap()
}

func socketHolder(inode string) string {
	files, _ := filepath.Glob("/proc/[0-9]*/fd/*")
	for _, file := range files {
		if to, err := os.Readlink(file); err == nil && to == "socket:["+inode+"]" {
			return process(strings.Split(file, "/")[2])
		}
	}
	return ""
}

// lockHolder names the process that holds a lock on the file, according to /proc/locks (proc_locks(5)).
func lockHolder(f *os.File) string {
	var at unix.Stat_t
	if unix.Fstat(int(f.Fd()), &at) != nil {
		return ""
	}
	text, _ := os.ReadFile("/proc/locks")
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) == 8 && fields[1] == "FLOCK" && strings.HasSuffix(fields[5], fmt.Sprintf(":%d", at.Ino)) {
			return process(fields[4])
		}
	}
	return ""
}

// process returns the name and ID of a process, for an error message. It returns "" if /proc does not show the process,
// for example because it runs in another container.
func process(id string) string {
	name, err := os.ReadFile("/proc/" + id + "/comm")
	if err != nil {
		return ""
	}
	return fmt.Sprintf("%s (process %s)", strings.TrimSpace(string(name)), id)
}
