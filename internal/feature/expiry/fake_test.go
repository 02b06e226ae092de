package expiry

import (
	"context"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// A rig is an Expirer on a single copy of the keys, in virtual time. It stands alone until it hears a clock.
type rig struct {
	*Expirer
	t         *testing.T
	clock     *Clock
	skew      atomic.Int64 // of the own clock
	inCluster atomic.Bool
	standsBy  atomic.Bool // another replica sweeps
	scans     atomic.Int64

	mu          sync.Mutex // guards the fields below
	records     map[key.Key]register.Record
	stamps      register.Time
	deletes     int    // attempts
	deleteErr   error  // the result of each delete, unless nil
	beforeWrite func() // runs once, before the next write
}

func withRig(t *testing.T, test func(t *testing.T, r *rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, records: map[key.Key]register.Record{}}
		r.clock = &Clock{Own: func() time.Time { return time.Now().Add(time.Duration(r.skew.Load())) }, Standalone: func() bool { return !r.inCluster.Load() }}
		r.restart()
		test(t, r)
	})
}

// pass lets virtual time pass, and waits until all that was due has happened.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// restart replaces the Expirer by one that remembers nothing.
func (r *rig) restart() {
	r.Expirer = New(Config{Keys: store{r}, Clock: r.clock, Scan: r.scanIndex, Sweeps: func(key.Key) bool { return !r.standsBy.Load() }})
}

func (r *rig) run() { go r.Run(r.t.Context()) }

func (r *rig) put(k key.Key, l register.Lifetime) {
	r.t.Helper()
	if _, err := r.Write(r.t.Context(), k, register.Change{Kind: register.Data, Lifetime: l}, strings.NewReader("value"), 5); err != nil {
		r.t.Fatal(err)
	}
}

// get reports whether a linearizable read finds k.
func (r *rig) get(k key.Key) bool {
	r.t.Helper()
	rec, _, err := r.Read(r.t.Context(), k, false)
	if err != nil {
		r.t.Error(err)
	}
	r.Served(k, &rec)
	return rec.Present()
}

// stored returns how many values there are, due or not.
func (r *rig) stored() (n int) {
	synctest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, rec := range r.records {
		if rec.Present() {
			n++
		}
	}
	return n
}

func (r *rig) failDeletes(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.deleteErr = err
}

func (r *rig) scanIndex(req inventory.ScanRequest) (scan inventory.Scan, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if req.From == "" {
		r.scans.Add(1)
	}
	for _, k := range slices.Sorted(maps.Keys(r.records)) {
		if len(scan.Entries) == 10 {
			scan.End = string(k)
			break
		}
		if string(k) >= req.From {
			scan.Entries = append(scan.Entries, inventory.SummaryOf(k, new(r.records[k])))
		}
	}
	return scan, nil
}

// store implements Keys.
type store struct{ r *rig }

type value struct{ *strings.Reader }

func (value) Close() error { return nil }

func (s store) Read(_ context.Context, k key.Key, _ bool) (register.Record, io.ReadSeekCloser, error) {
	s.r.mu.Lock()
	defer s.r.mu.Unlock()
	rec := s.r.records[k]
	return rec, value{strings.NewReader(string(rec.Value.Inline))}, nil
}

func (s store) Write(ctx context.Context, k key.Key, c register.Change, body io.Reader, _ int64) (register.Outcome, error) {
	r := s.r
	r.mu.Lock()
	before := r.beforeWrite
	r.beforeWrite = nil
	r.mu.Unlock()
	if before != nil {
		before()
	}
	rec := register.Record{Kind: c.Kind, Metadata: c.Metadata}
	if body != nil {
		rec.Value.Inline, _ = io.ReadAll(body)
	}
	if c.Lifetime.TTL != 0 {
		now, err := r.clock.Start(ctx)
		if err != nil {
			return register.Outcome{}, err
		}
		rec.Metadata = c.Lifetime.Begin(c.Metadata, now)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.Kind == register.Tombstone {
		if r.deletes++; r.deleteErr != nil {
			return register.Outcome{}, r.deleteErr
		}
	}
	if !c.Condition.Holds(new(r.records[k])) {
		return register.Outcome{}, register.ErrPrecondition
	}
	r.stamps++
	rec.Version, rec.Ballot = register.Stamp{Time: r.stamps}, register.Stamp{Time: r.stamps}
	r.records[k] = rec
	r.Stored(k, &rec)
	return register.Outcome{Version: rec.Version}, nil
}
