//go:build !portable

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

// listenersCommand lists the processes that listen on TCP ports.
const listenersCommand = "ss -tlnp"

// PortHolder names the process whose listener conflicts with the given address and port, in the form 'nginx (process
// 12)'. It returns "" if /proc does not reveal that process, for example because another user owns it.
func PortHolder(bind string, port int) string {
	wanted, _ := netip.ParseAddr(bind) // a host name yields the zero Addr, which is treated as matching any address
	for _, table := range []string{"/proc/self/net/tcp", "/proc/self/net/tcp6"} {
		text, _ := os.ReadFile(table)
		for line := range strings.Lines(string(text)) {
			if inode, listens := matchListener(line, wanted, port); listens {
				if holder := socketHolder(inode); holder != "" {
					return holder
				}
			}
		}
	}
	return ""
}

// matchListener reads a line of /proc/net/tcp (proc_pid_net(5)). It reports whether the line's socket listens on the
// port, at an address that overlaps the wanted address. Two addresses overlap if they are equal, or if either stands
// for all interfaces. On a match, matchListener also returns the socket's inode.
func matchListener(line string, wanted netip.Addr, port int) (inode string, listens bool) {
	const stateListen = "0A"
	fields := strings.Fields(line)
	if len(fields) < 10 || fields[3] != stateListen {
		return "", false
	}
	hexAddr, hexPort, _ := strings.Cut(fields[1], ":")
	localPort, err := strconv.ParseUint(hexPort, 16, 16)
	if err != nil || int(localPort) != port {
		return "", false
	}
	localAddr := parseProcAddr(hexAddr)
	overlaps := !wanted.IsValid() || wanted.IsUnspecified() || localAddr.IsUnspecified() || localAddr == wanted.WithZone("").Unmap()
	return fields[9], overlaps && localAddr.IsValid()
}

// parseProcAddr decodes an address from /proc/net/tcp: words of 32 bits, each in the machine's byte order.
func parseProcAddr(text string) netip.Addr {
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
		if target, err := os.Readlink(file); err == nil && target == "socket:["+inode+"]" {
			return describeProcess(strings.Split(file, "/")[2])
		}
	}
	return ""
}

// lockHolder names the process that holds a lock on the file, according to /proc/locks (proc_locks(5)).
func lockHolder(f *os.File) string {
	var stat unix.Stat_t
	if unix.Fstat(int(f.Fd()), &stat) != nil {
		return ""
	}
	text, _ := os.ReadFile("/proc/locks")
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) == 8 && fields[1] == "FLOCK" && strings.HasSuffix(fields[5], fmt.Sprintf(":%d", stat.Ino)) {
			return describeProcess(fields[4])
		}
	}
	return ""
}

// describeProcess returns the name and ID of a process, for an error message. It returns "" if /proc does not show the
// process, for example because it runs in another container.
func describeProcess(pid string) string {
	name, err := os.ReadFile("/proc/" + pid + "/comm")
	if err != nil {
		return ""
	}
	return fmt.Sprintf("%s (process %s)", strings.TrimSpace(string(name)), pid)
}
