package exclusive

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// describeSelf returns the name and ID of this process, formatted as in this package's errors.
func describeSelf(t *testing.T) string {
	t.Helper()
	name, err := os.ReadFile("/proc/self/comm")
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%s (process %d)", strings.TrimSpace(string(name)), os.Getpid())
}

func TestErrorForTakenPortNamesHolderAndFlag(t *testing.T) {
	for _, tc := range []struct{ held, bind, displayAddr string }{
		{"127.0.0.1", "127.0.0.1", "127.0.0.1"},
		{"127.0.0.1", "", "all interfaces"},
		{"", "127.0.0.1", "127.0.0.1"},
		{"::1", "::1", "::1"},
		{"127.0.0.1", "localhost", "localhost"},
	} {
		t.Run(tc.held+" against "+tc.bind, func(t *testing.T) {
			l, err := Port(t.Context(), "port", tc.held, 0)
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			port := l.Addr().(*net.TCPAddr).Port
			want := fmt.Sprintf("-peer-port %d is in use on %s by %s: stop that process, or give another -peer-port", port, tc.displayAddr, describeSelf(t))
			if _, err := Port(t.Context(), "peer-port", tc.bind, port); err == nil || err.Error() != want {
				t.Errorf("got %v\nwant %s", err, want)
			}
		})
	}
}

func TestErrorNamesAddressOfOtherMachine(t *testing.T) {
	for bind, want := range map[string]string{
		"198.51.100.7": "-bind 198.51.100.7 is not an address of this machine", // reserved for documentation: RFC 5737
		"none.invalid": "-bind none.invalid cannot be resolved",
	} {
		if _, err := Port(t.Context(), "port", bind, 0); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", bind, err, want)
		}
	}
}

func TestErrorForLockedFileNamesHolder(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	open := func() *os.File {
		f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		return f
	}
	first, second := open(), open()
	defer second.Close()
	if err := Lock(first); err != nil {
		t.Fatal(err)
	}
	var held *HeldError
	if err := Lock(second); !errors.As(err, &held) || held.Holder != describeSelf(t) {
		t.Errorf("got %v, want %s", err, describeSelf(t))
	}
	first.Close()
	if err := Lock(second); err != nil {
		t.Errorf("Lock after the holder closed its file: %v, want success", err)
	}
}

func TestHolderListensAtTheSameAddress(t *testing.T) {
	const line = "   0: 0200007F:1F40 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 4711 1 0000000000000000 100 0 0 10 0\n"
	for _, tc := range []struct {
		line, wanted string
		port         int
		inode        string
	}{
		{line, "127.0.0.2", 8000, "4711"},
		{line, "0.0.0.0", 8000, "4711"},
		{line, "127.0.0.1", 8000, ""},
		{line, "127.0.0.2", 8001, ""},
		{strings.Replace(line, " 0A ", " 01 ", 1), "127.0.0.2", 8000, ""}, // a connected socket, not a listener
		{"  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode", "127.0.0.2", 8000, ""},
	} {
		inode, listens := matchListener(tc.line, netip.MustParseAddr(tc.wanted), tc.port)
		if listens != (tc.inode != "") || listens && inode != tc.inode {
			t.Errorf("%s:%d in %q: inode %q, %v; want %q", tc.wanted, tc.port, tc.line, inode, listens, tc.inode)
		}
	}
}

func FuzzListener(f *testing.F) {
	f.Add("0: 0200007F:1F40 00000000:0000 0A 0 0 0 0 0 4711", 8000)
	f.Fuzz(func(t *testing.T, line string, port int) {
		if _, listens := matchListener(line, netip.Addr{}, port); listens && (port < 0 || port > 65535) {
			t.Errorf("found a listener on the invalid port %d in %q", port, line)
		}
	})
}
