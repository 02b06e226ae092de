package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
)

func TestDatabaseIsDefragmentedOnlyIfWorthwhile(t *testing.T) {
	for _, tc := range []struct {
		size, used int64
		want       bool
	}{{1 << 20, 0, false}, {64 << 20, 32 << 20, true}, {64 << 20, 33 << 20, false}, {1 << 30, 900 << 20, false}} {
		if got := needsDefrag(tc.size, tc.used); got != tc.want {
			t.Errorf("needsDefrag(%d, %d) = %v", tc.size, tc.used, got)
		}
	}
}

// Damage to a page must be detected reliably. On its own, bbolt reports the damage only by a panic in a background
// goroutine, which may come too late.
func TestDamagedDatabaseIsNeverReportedIntact(t *testing.T) {
	name := filepath.Join(t.TempDir(), "db")
	db, err := bbolt.Open(name, 0o600, &bbolt.Options{NoFreelistSync: true})
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucket([]byte("key"))
		for i := 0; i < 1000 && err == nil; i++ {
			err = b.Put(fmt.Appendf(nil, "%04d", i), make([]byte, 100))
		}
		return err
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	if err := ReadDatabase(name); err != nil {
		t.Fatalf("an undamaged database was rejected: %v", err)
	}
	intact, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	pageSize, found := os.Getpagesize(), 0
	for offset := 2 * pageSize; offset < len(intact); offset += pageSize { // skip bbolt's two meta pages
		damaged := slices.Clone(intact)
		copy(damaged[offset:], strings.Repeat("rotten!!", 8))
		if err := os.WriteFile(name, damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		if walkDatabase(name) != nil {
			found++
		}
	}
	if found < 25 { // 1000 values of 100 bytes fill at least 25 pages; other pages may be unused
		t.Errorf("damage was found in only %d pages, want at least 25", found)
	}
}
