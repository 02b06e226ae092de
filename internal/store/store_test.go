package store

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/disk"
	"github.com/estorajed/estorajed/internal/store/disktest"
	"github.com/estorajed/estorajed/internal/store/keyfile"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "8"); err != nil { // the parallel tests mostly wait for the store's timers
		panic(err)
	}
	goleak.VerifyTestMain(m)
}

// runningStore is a store whose Run is active.
type runningStore struct {
	*Store
	t    *testing.T
	stop func()
}

// maxEpoch is the highest possible epoch. A discarded partition refuses writes from earlier epochs, so tests write with
// this epoch to avoid being refused.
const maxEpoch = 1<<64 - 1

func startStore(t *testing.T, c Config) *runningStore {
	t.Helper()
	if c.Partitions == 0 {
		c.Partitions, c.Locate = simPartitions, simLocate
	}
	s, err := Open(c)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	r := &runningStore{Store: s, t: t}
	r.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
	})
	t.Cleanup(r.stop)
	return r
}

func openDisk(t *testing.T, dir string) *disk.FS {
	t.Helper()
	d, err := disk.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

func newSimDisk(t *testing.T) *disktest.Disk {
	t.Helper()
	return disktest.New(rand.New(rand.NewPCG(1, 2)))
}

func stampOf(n uint64) register.Stamp { return register.Stamp{Time: register.Time(n), Node: 3} }

// put stages and puts a value, as a replica does.
func (r *runningStore) put(k key.Key, ballot uint64, value []byte) error {
	b := register.Stamp{Time: register.Time(ballot), Node: 1}
	v, err := r.Stage(context.Background(), b, bytes.NewReader(value), int64(len(value)))
	if err != nil {
		return err
	}
	return r.Put(context.Background(), k, maxEpoch, register.Record{Ballot: b, Version: b, Operation: b, Kind: register.Data, Value: v})
}

func (r *runningStore) remove(k key.Key, ballot uint64) error {
	b := register.Stamp{Time: register.Time(ballot), Node: 1}
	return r.Put(context.Background(), k, maxEpoch, register.Record{Ballot: b, Version: b, Operation: b, Kind: register.Tombstone})
}

func (r *runningStore) mustPut(k key.Key, ballot uint64, value []byte) {
	r.t.Helper()
	if err := r.put(k, ballot, value); err != nil {
		r.t.Fatalf("put %q: %v", k, err)
	}
}

func (r *runningStore) get(k key.Key) (register.Record, []byte, error) {
	rec, body, err := r.Read(context.Background(), k)
	if err != nil || body == nil {
		return rec, nil, err
	}
	b, err := io.ReadAll(body)
	return rec, b, errors.Join(err, body.Close())
}

func (r *runningStore) mustGet(k key.Key, want []byte) {
	r.t.Helper()
	rec, got, err := r.get(k)
	if err != nil || !rec.Present() || !bytes.Equal(got, want) {
		r.t.Fatalf("get %q: %v with %d bytes, %v; want %d bytes", k, rec.Kind, len(got), err, len(want))
	}
}

// waitTimeout bounds each wait for the store's background work.
const waitTimeout = 20 * time.Second

func pattern(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(i * 7 >> 3)
	}
	return b
}

func TestValuesOfAllSizesSurviveARestart(t *testing.T) {
	dir := t.TempDir()
	sizes := []int{0, 1, register.InlineMax - 1, register.InlineMax, register.InlineMax + 1, 3*keyfile.BlockSize + 5, 2 << 20}
	s := startStore(t, Config{FS: openDisk(t, dir)})
	for i, n := range sizes {
		k := key.Key(fmt.Sprintf("size/%d", n))
		s.mustPut(k, uint64(i+1), pattern(n))
		s.mustGet(k, pattern(n))
	}
	s.stop()
	s = startStore(t, Config{FS: openDisk(t, dir)})
	for _, n := range sizes {
		s.mustGet(key.Key(fmt.Sprintf("size/%d", n)), pattern(n))
	}
	if st := s.Status(); st.Keys != int64(len(sizes)) || st.JournalEntries != 0 {
		t.Errorf("after a clean stop there are %d keys and %d journal entries, want %d and 0", st.Keys, st.JournalEntries, len(sizes))
	}
}

// Each key has one writer and several readers. A read must never return a record older than the last acknowledged one,
// whether it is served from the cache, from pending writes or from a file.
func TestReadersNeverSeeOlderRecords(t *testing.T) {
	s := startStore(t, Config{FS: openDisk(t, t.TempDir()), SegmentBytes: 256 << 10, SegmentEntries: 500, CacheBytes: 64 << 10})
	const keys, writes = 24, 150
	var acked [keys]atomic.Uint64
	var writers, readers sync.WaitGroup
	done := make(chan struct{})
	for i := range keys {
		writers.Go(func() {
			k := key.Key(fmt.Sprintf("k%d", i))
			for b := uint64(1); b <= writes; b++ {
				write := func() error { return s.put(k, b, fmt.Appendf(nil, "%d|%s", b, strings.Repeat("x", int(b*37%3000)))) }
				if b%11 == 0 {
					write = func() error { return s.remove(k, b) }
				}
				if err := write(); err != nil {
					t.Errorf("write %s at %d: %v", k, b, err)
					return
				}
				acked[i].Store(b)
			}
		})
	}
	for range 4 {
		readers.Go(func() {
			for n := 0; ; n++ {
				select {
				case <-done:
					return
				default:
				}
				i := n % keys
				minBallot := acked[i].Load()
				rec, value, err := s.get(key.Key(fmt.Sprintf("k%d", i)))
				switch {
				case err != nil:
					t.Errorf("get k%d: %v", i, err)
				case uint64(rec.Ballot.Time) < minBallot:
					t.Errorf("k%d shows ballot %d after %d was acknowledged", i, rec.Ballot.Time, minBallot)
				case rec.Present() && !bytes.HasPrefix(value, fmt.Appendf(nil, "%d|", rec.Ballot.Time)):
					t.Errorf("k%d returned a value that does not belong to ballot %d", i, rec.Ballot.Time)
				}
			}
		})
	}
	writers.Wait()
	close(done)
	readers.Wait()
}

func TestRecordWithHigherBallotKeepsItsBytes(t *testing.T) {
	s := startStore(t, Config{FS: openDisk(t, t.TempDir())})
	for _, n := range []int{100, 200_000} {
		k := key.Key(fmt.Sprint(n))
		s.mustPut(k, 1, pattern(n))
		rec, err := s.Head(t.Context(), k)
		if err != nil {
			t.Fatal(err)
		}
		rec.Ballot.Time = 7
		rec.Value.Inline, rec.Value.Stage = nil, register.Stamp{}
		if err := s.Put(t.Context(), k, 1, rec); err != nil {
			t.Fatalf("%d bytes: %v", n, err)
		}
		got, value, err := s.get(k)
		if err != nil || got.Ballot.Time != 7 || got.Version.Time != 1 || !bytes.Equal(value, pattern(n)) {
			t.Errorf("%d bytes: ballot %v, version %v, %d bytes, %v", n, got.Ballot, got.Version, len(value), err)
		}
		rec.Version.Time = 99
		if err := s.Put(t.Context(), k, 1, rec); !errors.Is(err, register.ErrNoBytes) {
			t.Errorf("%d bytes: Put of a version whose value is not stored returned %v, want ErrNoBytes", n, err)
		}
	}
}

func TestDiscardEmptiesPartitionAndRemovesFolder(t *testing.T) {
	d := newSimDisk(t)
	s := startStore(t, Config{FS: d, CacheBytes: 1 << 20})
	for i := range 40 {
		k := key.Key(fmt.Sprintf("k%d", i))
		s.mustPut(k, 1, []byte("v"))
		s.mustGet(k, []byte("v"))
	}
	if err := s.Discard(t.Context(), 2, 2); err != nil {
		t.Fatal(err)
	}
	for i := range 40 {
		k := key.Key(fmt.Sprintf("k%d", i))
		_, part := simLocate(k)
		rec, _, err := s.get(k)
		if err != nil || (rec.Kind == register.None) != (part == 2) {
			t.Errorf("%s in partition %d: got kind %v, error %v; want only partition 2 to be empty", k, part, rec.Kind, err)
		}
	}
	poll.UntilTrue(t, waitTimeout, "the old folder is gone", func() bool {
		_, err := d.List(folderName(2, 1))
		return errors.Is(err, fs.ErrNotExist)
	})
}

// A node that rejoins a partition discards its earlier copies. A delayed write from an earlier epoch must not bring a
// record back. The same record may be sent again in the new epoch. Its value is then staged again, and must survive the
// background removal of the discarded copy.
func TestDiscardedRecordsComeBackOnlyInLaterEpoch(t *testing.T) {
	d := newSimDisk(t)
	s := startStore(t, Config{FS: d, CacheBytes: 1 << 20})
	b, large := stampOf(1), pattern(register.InlineMax+1)
	_, part := simLocate("k")
	put := func(id, epoch uint64) error {
		v, err := s.Stage(t.Context(), stampOf(id), bytes.NewReader(large), int64(len(large)))
		if err != nil {
			t.Fatal(err)
		}
		return s.Put(t.Context(), "k", epoch, register.Record{Ballot: b, Version: b, Operation: b, Kind: register.Data, Value: v})
	}
	if err := put(10, 3); err != nil {
		t.Fatal(err)
	}
	s.mustGet("k", large)
	if err := s.Discard(t.Context(), part, 5); err != nil || s.Generation(part) != 5 {
		t.Fatalf("generation %d: %v", s.Generation(part), err)
	}
	if rec, _, err := s.get("k"); err != nil || rec.Kind != register.None || !s.Empty(part) {
		t.Errorf("after the discard: got kind %v, error %v; want an empty partition", rec.Kind, err)
	}
	nothingErr := (*register.NotWrittenError)(nil)
	if err := put(11, 4); !errors.As(err, &nothingErr) {
		t.Errorf("Put with an earlier epoch returned %v, want a NotWrittenError", err)
	}
	if err := put(12, 5); err != nil {
		t.Fatal(err)
	}
	if err := s.Discard(t.Context(), part, 5); err != nil {
		t.Error(err)
	}
	s.waitForWriteback()
	poll.UntilTrue(t, waitTimeout, "the earlier copy is removed", func() bool {
		_, err := d.List(folderName(part, 1))
		return errors.Is(err, fs.ErrNotExist)
	})
	s.mustGet("k", large)
	s.stop()
	s = startStore(t, Config{FS: d})
	s.mustGet("k", large)
	if s.Generation(part) != 5 {
		t.Errorf("generation %d after a restart, want 5", s.Generation(part))
	}
}

// The ceiling is a durable upper bound on the time of every ballot that the node has promised, accepted or issued.
func TestCeilingSurvivesRestart(t *testing.T) {
	d := newSimDisk(t)
	s := startStore(t, Config{FS: d})
	if err := s.RaiseCeiling(t.Context(), 77); err != nil {
		t.Fatal(err)
	}
	s.stop()
	if got := startStore(t, Config{FS: d}).Ceiling(); got != 77 {
		t.Errorf("the ceiling is %d, want 77", got)
	}
}
