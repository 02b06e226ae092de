package observe_test

import (
	"context"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/node/observe"
	"github.com/estorajed/estorajed/internal/replication/replica"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
	"github.com/estorajed/estorajed/internal/store"
	"github.com/estorajed/estorajed/internal/store/disktest"
)

func TestObservedStoreKeepsContract(t *testing.T) {
	sink := newSink(t)
	for _, tc := range []struct {
		name, endpoint string
		newStore       func(t *testing.T, events store.Events) replica.Store
	}{
		{"in memory, traces not kept", "", func(*testing.T, store.Events) replica.Store { return &replicatest.Store{} }},
		{"in memory, traces kept", sink.url, func(*testing.T, store.Events) replica.Store { return &replicatest.Store{} }},
		{"on a disk, traces not kept", "", newDiskStore},
		{"on a disk, traces kept", sink.url, newDiskStore},
	} {
		t.Run(tc.name, func(t *testing.T) {
			replicatest.Run(t, func(t *testing.T) replica.Store {
				s := &testNode{log: &logBuffer{}, metrics: observe.NewMetrics(observe.Build{})}
				o := s.newObserver(t, tc.endpoint, 1)
				return tracedStore{o.Store(tc.newStore(t, o.StoreEvents())), s.tracer}
			})
		})
	}
}

func newDiskStore(t *testing.T, events store.Events) replica.Store {
	st, err := store.Open(store.Config{
		FS: disktest.New(rand.New(rand.NewPCG(1, 2))), Partitions: partitions, Events: events,
		Locate: func(k key.Key) (uint64, int) { return hashOf(string(k)), ring.Partition(hashOf(string(k)), partitions) },
	})
	if err != nil {
		t.Fatal(err)
	}
	runInBackground(t, st.Run)
	return st
}

// tracedStore wraps a store and starts a new trace for each read or write.
type tracedStore struct {
	replica.Store
	tracer *telemetry.Tracer
}

func (s tracedStore) Head(ctx context.Context, k key.Key) (register.Record, error) {
	return s.Store.Head(s.tracer.Begin(ctx, new(telemetry.Context), "", ""), k)
}

func (s tracedStore) Read(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	return s.Store.Read(s.tracer.Begin(ctx, new(telemetry.Context), "", ""), k)
}

func (s tracedStore) Stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	return s.Store.Stage(s.tracer.Begin(ctx, new(telemetry.Context), "", ""), id, body, size)
}

func (s tracedStore) Put(ctx context.Context, k key.Key, epoch uint64, rec register.Record) error {
	return s.Store.Put(s.tracer.Begin(ctx, new(telemetry.Context), "", ""), k, epoch, rec)
}

func (s tracedStore) RaiseCeiling(ctx context.Context, t register.Time) error {
	return s.Store.RaiseCeiling(s.tracer.Begin(ctx, new(telemetry.Context), "", ""), t)
}
