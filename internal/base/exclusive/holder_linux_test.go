//go:build !portable

package exclusive

import (
	"fmt"
	"net"
	"net/netip"
	"os"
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
