package replica_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/replica"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
)

func TestMissingValueIsFetchedFromOtherReplicas(t *testing.T) {
	version := register.Stamp{Time: 7, Node: 2}
	errConnLost := errors.New("the connection was lost")
	type source struct {
		value   string
		version register.Stamp
		err     error
	}
	for _, tc := range []struct {
		name          string
		sources       map[ring.NodeID]source // what each other node returns; the node under test is 1
		listedSources []ring.NodeID
		wantErr       bool
	}{
		{"first source has the value", map[ring.NodeID]source{2: {"right", version, nil}}, []ring.NodeID{2, 3}, false},
		{"first source is unreachable", map[ring.NodeID]source{2: {err: errConnLost}, 3: {"right", version, nil}}, []ring.NodeID{2, 3}, false},
		{"first source has another version", map[ring.NodeID]source{2: {"right", register.Stamp{Time: 8}, nil}, 3: {"right", version, nil}}, []ring.NodeID{2, 3}, false},
		{"first source sends wrong bytes", map[ring.NodeID]source{2: {"wrong", version, nil}, 3: {"right", version, nil}}, []ring.NodeID{2, 3}, false},
		{"first source sends too few bytes", map[ring.NodeID]source{2: {"r", version, nil}, 3: {"right", version, nil}}, []ring.NodeID{2, 3}, false},
		{"first source sends too many bytes", map[ring.NodeID]source{2: {"rightright", version, nil}, 3: {"right", version, nil}}, []ring.NodeID{2, 3}, false},
		{"no source has the value", map[ring.NodeID]source{2: {"wrong", version, nil}, 3: {err: errConnLost}}, []ring.NodeID{2, 3}, true},
		{"no other node is listed as a source", nil, []ring.NodeID{1}, true},
	} {
		for _, repeats := range []int{1, register.InlineMax} {
			t.Run(tc.name, func(t *testing.T) {
				store := &replicatest.Store{}
				fetched := 0
				d := driver{t, replica.New(replica.Config{
					Node: 1, Store: store, Epoch: func(key.Key) uint64 { return 1 },
					Fetch: func(_ context.Context, from ring.NodeID, _ key.Key, wanted register.Stamp) (register.Record, io.ReadCloser, error) {
						s, ok := tc.sources[from]
						if !ok || wanted != version {
							t.Errorf("unexpected fetch of version %v from %v", wanted, from)
						}
						if s.err != nil {
							return register.Record{}, nil, s.err
						}
						return register.Record{Version: s.version, Kind: register.Data}, io.NopCloser(strings.NewReader(strings.Repeat(s.value, repeats))), nil
					},
					Events: replica.Events{Fetched: func(_ context.Context, _ ring.NodeID, _ int64, _ time.Duration, err error) {
						if err == nil {
							fetched++
						}
					}},
				})}
				want := bytes.Repeat([]byte("right"), repeats)
				b := d.stamp()
				rec := register.Record{
					Ballot: b, Version: version, Operation: version, Kind: register.Data,
					Value: register.Value{Length: int64(len(want)), Sum: xxhash.Sum64(want)},
				}
				m := register.Message{Phase: register.Accept, Epoch: 1, Record: &rec, Sources: tc.listedSources}
				a, err := d.Ask(t.Context(), "k", m)
				if n := store.Staged(); n > 0 {
					t.Errorf("%d values are still staged", n)
				}
				if tc.wantErr {
					var notWritten *register.NotWrittenError
					if !errors.Is(err, register.ErrNoBytes) || !errors.As(err, &notWritten) {
						t.Errorf("Ask = %+v, %v; want a NotWrittenError that wraps ErrNoBytes", a, err)
					}
					if a := d.look("k"); !a.Record.Ballot.IsZero() {
						t.Errorf("the failed accept left the record %+v, want none", a.Record)
					}
					return
				}
				if err != nil || a.Reply != register.Accepted || fetched != 1 {
					t.Fatalf("Ask = %+v, %v after %d successful fetches; want Accepted after 1", a, err, fetched)
				}
				got, body, err := d.Read(t.Context(), "k")
				if err != nil || got.Ballot != b || got.Version != version {
					t.Fatalf("Read = %+v, %v; want the accepted record", got, err)
				}
				if value, err := io.ReadAll(body); err != nil || !bytes.Equal(value, want) {
					t.Errorf("read %d bytes, error %v; want the fetched value", len(value), err)
				}
			})
		}
	}
}

func TestOpenReturnsRecordAndValue(t *testing.T) {
	store := &replicatest.Store{}
	var behind uint64
	d := driver{t, replica.New(replica.Config{
		Node: 1, Store: store, Epoch: func(key.Key) uint64 { return 2 }, OnNewerEpoch: func(epoch uint64) { behind = epoch },
	})}
	look := register.Message{Phase: register.Look, Epoch: 2}
	if a, body, err := d.Open(t.Context(), "k", look); err != nil || body != nil || a.Reply != register.Shown || !a.Record.Ballot.IsZero() {
		t.Errorf("Open of a missing key = %+v, %v; want no record", a, err)
	}
	b := d.stamp()
	if _, err := d.Ask(t.Context(), "k", register.Message{Phase: register.Accept, Epoch: 2, Record: valueRecord(b)}); err != nil {
		t.Fatal(err)
	}
	a, body, err := d.Open(t.Context(), "k", look)
	if err != nil || a.Reply != register.Shown || a.Record.Ballot != b {
		t.Fatalf("Open = %+v, %v; want the accepted record", a, err)
	}
	if got, _ := io.ReadAll(body); string(got) != "v" {
		t.Errorf("the value is %q, want v", got)
	}
	for epoch, wantBehind := range map[uint64]uint64{1: 0, 3: 3} {
		behind, look.Epoch = 0, epoch
		if a, body, err := d.Open(t.Context(), "k", look); err != nil || body != nil || a.Reply != register.Stale || behind != wantBehind {
			t.Errorf("Open in epoch %d = %+v, %v, and OnNewerEpoch got %d; want Stale, with OnNewerEpoch called only for a newer epoch", epoch, a, err, behind)
		}
	}
	store.Damage("k")
	look.Epoch = 2
	var damage *register.DamageError
	if _, body, err := d.Open(t.Context(), "k", look); !errors.As(err, &damage) || body != nil {
		t.Errorf("Open of a damaged copy returned %v, want a DamageError", err)
	}
}

func TestOwnFullDiskIsNotBlamedOnTheSource(t *testing.T) {
	value, fetches := bytes.Repeat([]byte("v"), register.InlineMax+1), 0
	store := &replicatest.Store{Before: func(_ context.Context, c replicatest.Call) error {
		if c.Method == "Stage" {
			return register.ErrFull
		}
		return nil
	}}
	version := register.Stamp{Time: 7, Node: 2}
	d := driver{t, replica.New(replica.Config{
		Node: 1, Store: store, Epoch: func(key.Key) uint64 { return 1 },
		Fetch: func(context.Context, ring.NodeID, key.Key, register.Stamp) (register.Record, io.ReadCloser, error) {
			fetches++
			return register.Record{Version: version, Kind: register.Data}, io.NopCloser(bytes.NewReader(value)), nil
		},
	})}
	rec := register.Record{
		Ballot: d.stamp(), Version: version, Operation: version, Kind: register.Data,
		Value: register.Value{Length: int64(len(value)), Sum: xxhash.Sum64(value)},
	}
	_, err := d.Ask(t.Context(), "k", register.Message{Phase: register.Accept, Epoch: 1, Record: &rec, Sources: []ring.NodeID{2, 3}})
	if _, notWritten := errors.AsType[*register.NotWrittenError](err); !notWritten || !errors.Is(err, register.ErrFull) || strings.Contains(err.Error(), "from") || fetches != 1 {
		t.Errorf("got %v after %d fetches; want a NotWrittenError for the full disk that names no source, after one fetch", err, fetches)
	}
}
