package store

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"path"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/disktest"
	"github.com/estorajed/estorajed/internal/store/vfs"
)

// slowCreates is a disk on which a new file takes far longer than a sync of the journal.
type slowCreates struct{ *disktest.Disk }

func (d slowCreates) Create(name string) (vfs.File, error) {
	time.Sleep(10 * time.Millisecond)
	return d.Disk.Create(name)
}

// Writers are faster than their key files. A checkpoint then takes seconds, but no write may wait for a whole one.
func TestSlowKeyFilesSlowWritesDownWithoutStoppingThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := Open(Config{FS: slowCreates{disktest.New(rand.New(rand.NewPCG(1, 1)))}, Partitions: simPartitions, Locate: simLocate, SegmentEntries: 1000})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		var running, writers sync.WaitGroup
		running.Go(func() { _ = s.Run(ctx) })
		var longest [8]time.Duration
		for w := range longest {
			writers.Go(func() {
				for i := range 600 {
					b, began := register.Stamp{Time: 1, Node: 1}, time.Now()
					if err := s.Put(ctx, key.Key(fmt.Sprint(w, "-", i)), 1, register.Record{Ballot: b, Version: b, Operation: b, Kind: register.Data}); err != nil {
						t.Error(err)
						return
					}
					longest[w] = max(longest[w], time.Since(began))
					time.Sleep(time.Millisecond)
				}
			})
		}
		writers.Wait()
		cancel()
		running.Wait()
		for _, took := range longest {
			if took > time.Second {
				t.Fatalf("a write waited for %v", took)
			}
		}
	})
}

// A trickle of writes neither fills a segment nor leaves the journal idle.
func TestRemovedValueLeavesAllFilesWithinAMinute(t *testing.T) {
	for _, length := range []int{100, register.InlineMax - 1, 3 * register.InlineMax} {
		for _, how := range []string{"deleted", "emptied"} {
			t.Run(fmt.Sprint(length, " bytes ", how), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					disk, secret := newSimDisk(t), []byte("top secret")
					s, ballot := startStore(t, Config{FS: disk, SegmentBytes: 1 << 20}), uint64(2)
					s.mustPut("k", 1, bytes.Repeat(secret, length/len(secret)))
					if how == "emptied" {
						s.mustPut("k", 2, nil)
					} else if err := s.remove("k", 2); err != nil {
						t.Fatal(err)
					}
					for tick := time.Tick(time.Second); ballot < 60; <-tick {
						ballot++
						s.mustPut("trickle", ballot, []byte("v"))
					}
					if files := filesWith(disk, ".", secret); files != nil {
						t.Errorf("the value is still in %q", files)
					}
				})
			})
		}
	}
}

// filesWith returns the files at or below a path that contain text.
func filesWith(d *disktest.Disk, name string, text []byte) (files []string) {
	if bytes.Contains(d.Bytes(name), text) {
		return []string{name}
	}
	for _, child := range d.Names(name) {
		files = append(files, filesWith(d, path.Clean(child), text)...)
	}
	return files
}
