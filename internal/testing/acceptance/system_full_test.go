//go:build system

package acceptance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

const (
	roomPatience = 30 * time.Second // time allowed for writes to resume after space is freed
	fillMax      = 100_000          // enough writes to fill any disk in these tests
)

func TestSystemFullDiskRefusesOnlyWrites(t *testing.T) {
	t.Parallel()
	needRoot(t)
	for _, tc := range []struct {
		name    string
		options string
		value   int // bytes of a value
		filler  int // number of files that simulate other data on the disk
		size    int // bytes of each of these files
	}{
		{"bytes, large values", "size=320m", 256 << 10, 1, 64 << 20},
		{"bytes, small values", "size=320m", 30 << 10, 1, 64 << 20},
		{"inodes", "size=320m,nr_inodes=8000", 100, 2000, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			disk := mountTmpfs(t, tc.options)
			others := filepath.Join(disk, "others")
			fill(t, others, tc.filler, tc.size)
			s := newTestNode(t, t.TempDir())
			s.DataPath = filepath.Join(disk, "data")
			s.start()
			c := harness.NewClient(s.Daemon, 1)

			accounts := fillUp(t, c, "fill", tc.value)
			t.Logf("%d values of %d bytes fit", len(accounts), tc.value)
			accounts = append(accounts, fillUp(t, c, "rest", 0)...)
			if s.scrape().value(t, "estorajed_disk_full") != 1 {
				t.Error("estorajed_disk_full is not 1")
			}
			readAll(t, c, accounts)
			for _, a := range accounts[:3] { // deletes must still work
				a.Next(false)
				a.Settle(mustAnswer(t, http.StatusNoContent)(c.Delete(t.Context(), a.Key)).ETag())
			}
			s.Kill() // a full disk must not keep the daemon from starting
			s.start()
			readAll(t, c, accounts)

			if err := os.RemoveAll(others); err != nil {
				t.Fatal(err)
			}
			eventually(t, roomPatience, func() error { return write(t.Context(), c, accounts[0], tc.value) })
			readAll(t, c, accounts)
			s.stop()
			s.start()
			readAll(t, c, accounts)
		})
	}
}

func TestSystemDeletesFreeSpaceForWrites(t *testing.T) {
	t.Parallel()
	needRoot(t)
	const value = 256 << 10
	disk := mountTmpfs(t, "size=320m")
	s := newTestNode(t, t.TempDir())
	s.DataPath = filepath.Join(disk, "data")
	s.start()
	c := harness.NewClient(s.Daemon, 1)
	accounts := fillUp(t, c, "fill", value)
	for _, a := range accounts[:len(accounts)/4] {
		a.Next(false)
		a.Settle(mustAnswer(t, http.StatusNoContent)(c.Delete(t.Context(), a.Key)).ETag())
	}
	for _, a := range accounts[:len(accounts)/8] {
		eventually(t, roomPatience, func() error { return write(t.Context(), c, a, value) })
	}
	readAll(t, c, accounts)
}

// fill writes files of the given size to a new folder.
func fill(t *testing.T, dir string, files, size int) {
	t.Helper()
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for i := range files {
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), make([]byte, size), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// errRefused stands for a write that was answered with 507.
var errRefused = errors.New("507")

// fillUp writes new keys until a write is refused. It returns an account (the expected state) for each key, including
// the refused key.
func fillUp(t *testing.T, c harness.Client, prefix string, size int) []*harness.Account {
	t.Helper()
	var accounts []*harness.Account
	for i := range fillMax {
		a := &harness.Account{Key: fmt.Sprintf("%s/%d", prefix, i)}
		switch err := write(t.Context(), c, a, size); {
		case errors.Is(err, errRefused):
			return append(accounts, a) // the refused key must stay absent
		case err != nil:
			t.Fatal(err)
		}
		accounts = append(accounts, a)
	}
	t.Fatalf("%d values were written and the disk is not full", fillMax)
	return nil
}

// write writes a new value. It returns errRefused for status 507, and another error for any other failure.
func write(ctx context.Context, c harness.Client, a *harness.Account, size int) error {
	s := a.Next(true)
	got, err := c.Do(ctx, http.MethodPut, a.Key, bytes.NewReader(harness.MakeValue(a.Key, s.Seq, size)))
	if err != nil {
		return err
	}
	switch got.Status {
	case http.StatusOK, http.StatusCreated:
		a.Settle(got.ETag())
		return nil
	case http.StatusInsufficientStorage:
		a.Refuse()
		return errRefused
	}
	return fmt.Errorf("write %s: %s", a.Key, got)
}

// readAll reads every key and compares it with the expected state in its account.
func readAll(t *testing.T, c harness.Client, accounts []*harness.Account) {
	t.Helper()
	for _, a := range accounts {
		got, err := c.Get(t.Context(), a.Key)
		if err == nil {
			err = a.Check(got)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
