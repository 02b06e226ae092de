package store

import (
	"bytes"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/disktest"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestListingHasEveryKey(t *testing.T) {
	d := disktest.New(rand.New(rand.NewPCG(3, 3)))
	h := &hookedFS{FS: d}
	s := startStore(t, Config{FS: h, CacheBytes: -1})
	long := key.Key(bytes.Repeat([]byte("long/"), 100))
	_, part := simLocate("k")
	_, longPart := simLocate(long)
	s.mustPut(long, 1, []byte("v"))
	if err := s.remove("k", 1); err != nil {
		t.Fatal(err)
	}
	s.waitForWriteback()
	list := func(part int) map[key.Key]register.Kind {
		all := map[key.Key]register.Kind{}
		err := s.List(t.Context(), part, func(int) bool { return true }, func(e inventory.Entry) error { all[e.Key] = e.Kind; return nil })
		if err != nil {
			t.Fatal(err)
		}
		return all
	}
	if all := list(longPart); all[long] != register.Data {
		t.Errorf("the listing lacks the long key, whose file name is hashed: %v", all)
	}
	h.once("open", "/deleted/k-k", func() { // the record moves to a folder that was already listed
		s.mustPut("k", 2, []byte("v"))
		s.waitForWriteback()
	})
	if all := list(part); all["k"] == register.None {
		t.Errorf("the listing lacks the key whose file moved: %v", all)
	}
	tombstones := 0
	if err := s.remove("k", 3); err != nil {
		t.Fatal(err)
	}
	s.waitForWriteback()
	err := s.Tombstones(t.Context(), part, func(k key.Key, b register.Stamp) error {
		if k == "k" && b.Time == 3 {
			tombstones++
		}
		return nil
	})
	if err != nil || tombstones != 1 {
		t.Errorf("the tombstone was listed %d times, error %v; want once", tombstones, err)
	}
}

// A listing must not miss a key that is written constantly. Repair would treat a missed key as absent, and might trust
// a suspect leaf again without having repaired that key. In this test, the key's newest record is only in memory when
// the listing starts. Its file is written before the folder is listed, and is overwritten again while the listing reads
// it.
func TestListingHasKeyUnderConstantWrites(t *testing.T) {
	t.Parallel()
	fs := &overwriteHookFS{hookedFS: &hookedFS{FS: newSimDisk(t)}}
	s := startStore(t, Config{FS: fs, CacheBytes: -1, Partitions: simPartitions, Locate: simLocate})
	writtenBack := func() bool { return s.Status().Pending == 0 }
	s.mustPut("k", 1, pattern(10))
	poll.UntilTrue(t, waitTimeout, "the first value is written to its file", writtenBack)
	s.mustPut("k", 2, pattern(10))
	halfway, resume := make(chan bool), make(chan bool)
	fs.beforeWalk = func() {
		poll.UntilTrue(t, waitTimeout, "the second value is written to its file", writtenBack)
		var once sync.Once
		fs.afterWrite = func(name string) error {
			if strings.HasSuffix(name, "/k-k") {
				once.Do(func() { close(halfway) })
				<-resume
			}
			return nil
		}
		fs.once("read", "/k-k", func() {
			s.mustPut("k", 3, pattern(3000))
			<-halfway
		})
	}
	_, part := simLocate("k")
	listed := 0
	err := s.List(t.Context(), part, func(int) bool { return true }, func(e inventory.Entry) error {
		if e.Key == "k" && !e.Damaged {
			listed++
		}
		return nil
	})
	close(resume)
	if listed == 0 || err != nil {
		t.Errorf("the key was listed %d times, error %v; want at least once", listed, err)
	}
}
