package exclusive

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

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
