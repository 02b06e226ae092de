package listing

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// exportReads makes the results of an export's reads, and counts the bodies that are open.
type exportReads struct{ open atomic.Int64 }

type countedBody struct {
	*strings.Reader
	reads *exportReads
}

func (b countedBody) Close() error {
	b.reads.open.Add(-1)
	return nil
}

func (r *exportReads) value(version register.Time, text string) (register.Record, io.ReadSeekCloser, error) {
	r.open.Add(1)
	rec := register.Record{Kind: register.Data, Version: register.Stamp{Time: version}, Value: register.Value{Length: int64(len(text))}}
	return rec, countedBody{strings.NewReader(text), r}, nil
}

func listedAtVersion2(keys ...key.Key) (items []Item) {
	for _, k := range keys {
		items = append(items, Item{Summary: inventory.Summary{Key: k, Version: register.Stamp{Time: 2}}})
	}
	return items
}

func TestExportUsesItsOwnCopyOnlyAtTheListedVersion(t *testing.T) {
	var r exportReads
	export := NewExport(ExportConfig{
		Activity: func() uint64 { return 0 },
		List: func(_ context.Context, _ Query, yield func(Page) error) error {
			return yield(Page{Items: listedAtVersion2("vanished")})
		},
		Own: func(_ context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
			if version, has := map[key.Key]register.Time{"listed": 2, "older": 1, "newer": 3}[k]; has {
				return r.value(version, "own")
			} else if k == "absent" {
				return register.Record{}, nil, nil
			}
			return register.Record{}, nil, &register.DamageError{}
		},
		Read: func(_ context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
			switch k {
			case "deleted":
				return register.Record{Kind: register.Tombstone}, nil, nil
			case "purged", "vanished":
				return register.Record{}, nil, nil
			case "damaged":
				return register.Record{}, nil, &register.DamageError{}
			case "no quorum":
				return register.Record{}, nil, &register.QuorumError{Answered: 1, Replicas: 3}
			}
			return r.value(2, "read")
		},
	})
	var got []string
	err := export.Values(t.Context(), listedAtVersion2("listed", "older", "newer", "absent", "mended", "deleted", "purged", "vanished", "damaged", "no quorum", "later"), func(v Value) (err error) {
		text := []byte("nothing")
		if !v.Damaged {
			text, err = io.ReadAll(v.Body)
		}
		got = append(got, fmt.Sprintf("%s=%s", v.Key, text))
		return err
	})
	want := []string{"listed=own", "older=read", "newer=read", "absent=read", "mended=read", "vanished=nothing", "damaged=nothing"}
	if _, unavailable := errors.AsType[*UnavailableError](err); !unavailable || !slices.Equal(got, want) || r.open.Load() != 0 {
		t.Errorf("got %q, %v, with %d bodies open; want %q and no quorum", got, err, r.open.Load(), want)
	}
}

func TestExportReadsAheadWithinBounds(t *testing.T) {
	for _, tc := range []struct {
		length, reads int64
		busy          bool
	}{{1, readAhead, false}, {1, readAheadBusy, true}, {register.InlineMax + 1, 1, false}} {
		synctest.Test(t, func(t *testing.T) {
			var r exportReads
			var reads atomic.Int64
			items := listedAtVersion2(make([]key.Key, 3*readAhead)...)
			for i := range items {
				items[i].Length = tc.length
			}
			export := NewExport(ExportConfig{Own: func(context.Context, key.Key) (register.Record, io.ReadSeekCloser, error) {
				reads.Add(1)
				return r.value(2, strings.Repeat("x", int(tc.length)))
			}})
			export.pacer.busy = tc.busy
			err := export.Values(t.Context(), items, func(Value) error {
				synctest.Wait()
				return io.ErrClosedPipe
			})
			if err != io.ErrClosedPipe || reads.Load() != tc.reads || r.open.Load() != 0 {
				t.Errorf("%+v: %v after %d reads, with %d bodies open", tc, err, reads.Load(), r.open.Load())
			}
		})
	}
}

func TestExportPausesOnlyWhileThereAreClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests uint64
		p := pacer{activity: func() uint64 { return requests }}
		slowdown := func(clients uint64) float64 {
			const steps = 4000
			began := time.Now()
			for range steps {
				requests += clients
				time.Sleep(paceSlice) // the export's work, in virtual time
				if err := p.pause(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			return float64(time.Since(began)) / float64(steps*paceSlice)
		}
		if before, during, after := slowdown(0), slowdown(1), slowdown(0); before != 1 || during != 1+paceRatio || after > 1.1 {
			t.Errorf("the export took %v, %v and %v times as long as its work", before, during, after)
		}
	})
}
