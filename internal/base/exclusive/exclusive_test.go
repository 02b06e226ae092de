package exclusive

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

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
