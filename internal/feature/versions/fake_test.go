package versions

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// A rig is a Keeper over a map, in virtual time.
type rig struct {
	Keeper
	t       *testing.T
	records map[key.Key]register.Record
	clock   register.Time
	damaged map[key.Key]bool // true if one copy can still be read
	// before runs once, when a write of its key has its value, but is not applied yet. It may fail that write.
	before map[key.Key]func() error
}

func runRig(t *testing.T, test func(r *rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, records: map[key.Key]register.Record{}, damaged: map[key.Key]bool{}, before: map[key.Key]func() error{}}
		r.Keeper = Keeper{Keys: memory{r}, KeepFor: func(key.Key) time.Duration { return time.Hour }, Now: func() (time.Time, bool) { return time.Now(), true }}
		test(r)
	})
}

type memory struct{ *rig }

func (m memory) Write(_ context.Context, k key.Key, c register.Change, body io.Reader, _ int64) (_ register.Outcome, err error) {
	rec := register.Record{Kind: c.Kind, Metadata: c.Metadata}
	if body != nil {
		rec.Value.Inline, err = io.ReadAll(body)
		rec.Value.Length, rec.Value.Sum = int64(len(rec.Value.Inline)), xxhash.Sum64(rec.Value.Inline)
	}
	if hook := m.before[k]; hook != nil && err == nil {
		delete(m.before, k)
		err = hook()
	}
	if err == nil && !c.Condition.Holds(new(m.records[k])) {
		err = register.ErrPrecondition
	}
	if err != nil {
		return register.Outcome{}, err
	}
	if c.Lifetime.TTL != 0 {
		rec.Metadata = c.Lifetime.Begin(rec.Metadata, time.Now())
	}
	m.clock++
	rec.Version = register.Stamp{Time: m.clock, Node: 1}
	rec.SetWritten(m.now())
	m.records[k] = rec
	delete(m.damaged, k)
	return register.Outcome{Version: rec.Version, Written: rec.Written()}, nil
}

func (m memory) Read(_ context.Context, k key.Key, eventual bool) (register.Record, io.ReadSeekCloser, error) {
	if readable, damaged := m.damaged[k]; damaged && !(eventual && readable) {
		return register.Record{}, nil, &register.DamageError{}
	}
	return m.records[k], value{bytes.NewReader(m.records[k].Value.Inline)}, nil
}

type value struct{ *bytes.Reader }

func (value) Close() error { return nil }

// change writes the key k, or deletes it if the value is empty.
func (r *rig) change(c register.Change, text string) register.Stamp {
	r.t.Helper()
	body := io.Reader(strings.NewReader(text))
	if c.Kind = register.Data; text == "" {
		c.Kind, body = register.Tombstone, nil
	}
	outcome, err := r.Write(r.t.Context(), "k", c, body, int64(len(text)))
	if err != nil {
		r.t.Fatal(err)
	}
	return outcome.Version
}

func (r *rig) put(text string) register.Stamp { return r.change(register.Change{}, text) }

func (r *rig) destroy(version register.Stamp) error {
	_, err := r.Destroy(r.t.Context(), Destruction{Key: "k", Version: version, Current: true, Marker: true})
	return err
}

func (r *rig) versions() (list []Version) {
	var d Decoder
	for _, k := range slices.Sorted(maps.Keys(r.records)) {
		if rec := r.records[k]; rec.Present() {
			list = append(list, d.Add(&listing.Item{Summary: inventory.SummaryOf(k, &rec)})...)
		}
	}
	return append(list, d.End()...)
}

// kept returns the values that are stored under hidden keys.
func (r *rig) kept() (values string) {
	for _, k := range slices.Sorted(maps.Keys(r.records)) {
		if k.IsHidden() {
			values += fmt.Sprintf("%.6s", r.records[k].Value.Inline)
		}
	}
	return values
}

// pass lets virtual time pass.
func pass(d time.Duration) { <-time.After(d) }
