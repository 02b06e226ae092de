package quota

import (
	"cmp"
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

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/feature/expiry"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// A rig is one node in virtual time: a map of records, with the real Ledger and Expirer on top.
type rig struct {
	*Ledger
	t            *testing.T
	expirer      *expiry.Expirer
	leads        bool
	table        atomic.Pointer[rules.Table]
	beforeDelete func(key.Key)

	mu      sync.Mutex
	records map[key.Key]register.Record
	clock   register.Time
	share   float64       // below 1, the node sees none of the writes, as can happen with few keys
	listing time.Duration // how long a count takes
	listErr error
	writes  int
}

func runRig(t *testing.T, expire, quota string, leads bool, test func(r *rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, records: map[key.Key]register.Record{}, leads: leads, share: 1}
		r.table.Store(&rules.Table{})
		r.Ledger = New(Config{
			List: r.list, Now: r.now, IsEvictor: func(key.Key) bool { return r.leads }, Rules: r.table.Load,
			Share: func() float64 {
				r.mu.Lock()
				defer r.mu.Unlock()
				return r.share
			},
			Calendar: func() (time.Time, bool) { return time.Now(), true },
			Read: func(ctx context.Context, k key.Key) (register.Record, error) {
				rec, _, err := r.Read(ctx, k, false)
				return rec, err
			},
			Delete: func(ctx context.Context, k key.Key, version register.Stamp) error {
				if r.beforeDelete != nil {
					r.beforeDelete(k)
				}
				return r.expirer.Evict(ctx, k, version)
			},
		})
		r.expirer = expiry.New(expiry.Config{
			Keys: r, Clock: &expiry.Clock{Own: time.Now, Standalone: func() bool { return true }}, Sweeps: func(key.Key) bool { return false },
			Scan: func(inventory.ScanRequest) (inventory.Scan, error) { return inventory.Scan{}, nil }, NearEviction: r.NearEviction,
		})
		r.reload(expire, quota)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go r.Run(ctx)
		go r.expirer.Run(ctx)
		synctest.Wait()
		test(r)
	})
}

func (r *rig) reload(expire, quota string) {
	var table rules.Table
	var err error
	if table.Expire, err = rules.ParseExpire(expire); err != nil {
		r.t.Fatal(err)
	}
	if table.Quota, err = rules.ParseQuota(quota); err != nil {
		r.t.Fatal(err)
	}
	r.table.Store(&table)
	r.Reload()
}

func (r *rig) now() register.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.clock = max(r.clock+1, register.TimeOf(time.Now()))
	return r.clock
}

func (r *rig) Write(_ context.Context, k key.Key, c register.Change, _ io.Reader, size int64) (register.Outcome, error) {
	rec := register.Record{Kind: c.Kind, Metadata: c.Metadata, Version: register.Stamp{Time: r.now()}, Value: register.Value{Length: size}}
	if c.Lifetime.TTL != 0 {
		rec.Metadata = c.Lifetime.Begin(nil, time.Now())
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.records[k]
	if !c.Condition.Holds(&old) {
		return register.Outcome{}, register.ErrPrecondition
	}
	if r.records[k] = rec; rec.Present() {
		r.writes++
	} else {
		delete(r.records, k)
	}
	if r.share == 1 {
		r.Replaced(inventory.Summary{Key: k, Kind: old.Kind, Length: old.Value.Length}, inventory.SummaryOf(k, &rec))
	}
	return register.Outcome{}, nil
}

func (r *rig) Read(_ context.Context, k key.Key, _ bool) (register.Record, io.ReadSeekCloser, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.records[k], nil, nil
}

func (r *rig) list(ctx context.Context, q listing.Query, yield func(listing.Page) error) error {
	var page listing.Page
	r.mu.Lock()
	for _, k := range slices.Sorted(maps.Keys(r.records)) {
		if rec := r.records[k]; strings.HasPrefix(string(k), q.Prefix) && k.IsHidden() == q.Hidden {
			page.Items = append(page.Items, listing.Item{Summary: inventory.SummaryOf(k, &rec)})
		}
	}
	took, err := r.listing/2, r.listErr // a count has two lists
	r.mu.Unlock()
	return cmp.Or(err, sleep.For(ctx, took), yield(page))
}

// become changes the node's share and the duration of its counts.
func (r *rig) become(share float64, listing time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.share, r.listing = share, listing
}

// pass lets virtual time pass.
func (r *rig) pass(d time.Duration) { _ = sleep.For(r.t.Context(), d) }

// elsewhere writes a value through another node. A size of -1 deletes it.
func (r *rig) elsewhere(k key.Key, size int64) {
	change := register.Change{Kind: register.Data}
	if size < 0 {
		change.Kind = register.Tombstone
	}
	_, _ = r.Write(r.t.Context(), k, change, nil, size)
}

func (r *rig) admit(k string, size int64) (*Upload, error) {
	return r.Admit(r.t.Context(), key.Key(k), size, patientClient{}.WithoutSlot)
}

// put writes a value as the API does, with the lifetime of its rule. It takes 10 ms.
func (r *rig) put(k string, size int64) error {
	rule, _ := r.table.Load().Expire.For(key.Key(k))
	return r.putFor(k, size, rule.Value)
}

func (r *rig) putFor(k string, size int64, lifetime register.Lifetime) error {
	change := register.Change{Kind: register.Data, Lifetime: lifetime, Client: patientClient{}}
	_, err := Limiter{slowWrites{r}, r.Ledger}.Write(r.t.Context(), key.Key(k), change, nil, size)
	return err
}

type slowWrites struct{ *rig }

func (s slowWrites) Write(ctx context.Context, k key.Key, c register.Change, body io.Reader, size int64) (register.Outcome, error) {
	s.pass(10 * time.Millisecond)
	return s.rig.Write(ctx, k, c, body, size)
}

type patientClient struct{}

func (patientClient) HungUp() bool                  { return false }
func (patientClient) WithoutSlot(wait func()) error { wait(); return nil }

func (r *rig) mustPut(k string, size int64) {
	r.t.Helper()
	if err := r.put(k, size); err != nil {
		r.t.Fatalf("%s: %v", k, err)
	}
}

// get reads a key as a client does, and reports whether it has a value.
func (r *rig) get(k string) bool {
	rec, _, _ := r.Read(r.t.Context(), key.Key(k), false)
	if rec.Present() {
		r.expirer.Served(key.Key(k), &rec)
		synctest.Wait()
	}
	return rec.Present()
}

func (r *rig) has(k string) bool {
	rec, _, _ := r.Read(r.t.Context(), key.Key(k), false)
	return rec.Present()
}

func (r *rig) used(prefix string) (bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for k, rec := range r.records {
		if strings.HasPrefix(string(k), prefix) {
			bytes += Cost(k, rec.Value.Length)
		}
	}
	return bytes
}
