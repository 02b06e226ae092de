//go:build !linux || portable

package exclusive

import (
	"net"
	"strings"
	"testing"
)

// describeSelf returns what this package's errors know about this process: nothing.
func describeSelf(*testing.T) string { return "" }

func TestErrorForTakenPortSaysHowToFindHolder(t *testing.T) {
	l, err := Port(t.Context(), "port", "127.0.0.1", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if _, err := Port(t.Context(), "port", "127.0.0.1", l.Addr().(*net.TCPAddr).Port); err == nil || !strings.Contains(err.Error(), "run 'lsof ") {
		t.Errorf("got %v, want an error that names lsof", err)
	}
}
