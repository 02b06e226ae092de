package replica_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/replica"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
)

func TestAcceptThatOvertakesItsUpload(t *testing.T) {
	long := strings.Repeat("x", register.InlineMax+1)
	for _, tc := range []struct {
		name      string
		meanwhile func(d driver, v register.Value)
		took      time.Duration
		err       error
	}{
		{"the upload comes", func(d driver, v register.Value) {
			_, _ = d.Stage(d.Context(), v.Stage, strings.NewReader(long), v.Length)
		}, time.Second, nil},
		{"the upload is called off", func(d driver, v register.Value) { d.Unstage(v) }, time.Second, register.ErrNoBytes},
		{"nothing comes", func(driver, register.Value) {}, 2 * time.Second, register.ErrNoBytes},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := driver{t, newReplica(&replicatest.Store{}, replica.Events{})}
			rec, began := valueRecord(d.stamp()), time.Now()
			rec.Value = register.Value{Length: int64(len(long)), Sum: xxhash.Sum64String(long), Stage: d.stamp()}
			time.AfterFunc(time.Second, func() { tc.meanwhile(d, rec.Value) })
			_, err := d.Ask(t.Context(), "k", register.Message{Epoch: 1, Phase: register.Accept, Record: rec})
			if took := time.Since(began); !errors.Is(err, tc.err) || took.Round(100*time.Millisecond) != tc.took {
				t.Errorf("%s: got %v after %v, want %v after %v", tc.name, err, took, tc.err, tc.took)
			}
		})
	}
}

// slowSource returns a replica whose source answers after a delay. Each transfer then breaks after a minute.
func slowSource(t *testing.T, delay time.Duration) (d driver, fetches *atomic.Int32) {
	fetches = new(atomic.Int32)
	return driver{t, replica.New(replica.Config{
		Node: 1, Store: &replicatest.Store{}, Epoch: func(key.Key) uint64 { return 1 },
		Fetch: func(ctx context.Context, _ ring.NodeID, _ key.Key, version register.Stamp) (register.Record, io.ReadCloser, error) {
			fetches.Add(1)
			if err := sleep.For(ctx, delay); err != nil {
				return register.Record{}, nil, err
			}
			body, w := io.Pipe()
			go func() {
				_ = sleep.For(ctx, time.Minute)
				w.CloseWithError(register.ErrUnreachable)
			}()
			return register.Record{Version: version}, body, nil
		},
	})}, fetches
}

func (d driver) beginFetch(k key.Key) {
	rec := valueRecord(d.stamp())
	rec.Value = register.Value{Length: 1 << 20}
	go func() {
		_, _ = d.Ask(d.Context(), k, register.Message{Epoch: 1, Phase: register.Accept, Record: rec, Sources: []ring.NodeID{2}})
	}()
	synctest.Wait()
}

func TestOnlyAnOverwriteOrASilentSourceInterruptsAFetch(t *testing.T) {
	for _, tc := range []struct {
		overwrite   bool
		delay, want time.Duration
	}{{true, 0, time.Second}, {false, 0, time.Minute}, {false, time.Hour, register.WriteTimeMax}} {
		synctest.Test(t, func(t *testing.T) {
			d, _ := slowSource(t, tc.delay)
			d.beginFetch("k")
			began := time.Now()
			if d.ask("k", register.Message{Phase: register.Prepare, Ballot: d.stamp(), Unconditional: tc.overwrite}); time.Since(began) != tc.want {
				t.Errorf("%+v: the prepare took %v", tc, time.Since(began))
			}
		})
	}
}

func TestFewFetchesShareTheLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, fetches := slowSource(t, 0)
		for _, k := range "abcdefgh" {
			d.beginFetch(key.Key(k))
		}
		if n := fetches.Load(); n != 4 {
			t.Errorf("%d fetches run, want 4", n)
		}
	})
}
