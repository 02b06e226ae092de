package replica_test

import (
	"errors"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/replica"
	"github.com/estorajed/estorajed/internal/replica/replicatest"
	"github.com/estorajed/estorajed/internal/ring"
)

func TestClocksThatAreFarApart(t *testing.T) {
	const month = 30 * 24 * time.Hour
	type offsets = map[ring.NodeID]time.Duration
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	at := func(d time.Duration) register.Time { return register.TimeOf(now.Add(d)) }
	for _, tc := range []struct {
		name          string
		wall, ceiling time.Duration // of node 1, when it starts
		peers         offsets
		holders       []ring.NodeID // default: all three
		issued        bool          // the node draws a stamp before the comparison
		corrected     bool          // the system clock is corrected after the first comparison
		want          time.Duration // the time of stamps afterwards; -1 if the replica refuses work
	}{
		{name: "a node that was ahead rewinds", ceiling: month, peers: offsets{2: 0, 3: 0}},
		{name: "it stays above the other clocks", ceiling: month, peers: offsets{2: 0, 3: time.Hour}, want: time.Hour},
		{name: "it waits for a member that is down", ceiling: month, peers: offsets{2: 0}, want: -1},
		{name: "it does not go behind a stamp of this run", ceiling: month, peers: offsets{2: 0, 3: 0}, issued: true, want: -1},
		{name: "a wrong clock keeps it out", wall: month, peers: offsets{2: 0, 3: 0}, want: -1},
		{name: "a corrected clock brings it back", wall: month, peers: offsets{2: 0, 3: 0}, corrected: true},
		{name: "a quorum that was ahead stays there", ceiling: month, peers: offsets{2: month, 3: 0}, want: month},
		{name: "so does a key's only holder", ceiling: month, peers: offsets{2: 0, 3: 0}, holders: []ring.NodeID{1}, want: month},
		{name: "one node that is ahead is not followed", peers: offsets{2: month, 3: 0}},
		{name: "a quorum that is ahead is followed", peers: offsets{2: month, 3: month}, want: month},
		{name: "a clock that is far behind does no harm", wall: -month, ceiling: -month, peers: offsets{2: 0, 3: 0}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			store, wall := &replicatest.Store{}, now.Add(tc.wall)
			if err := store.RaiseCeiling(t.Context(), at(tc.ceiling)); err != nil {
				t.Fatal(err)
			}
			r := replica.New(replica.Config{Node: 1, Store: store, Epoch: func(key.Key) uint64 { return 1 }, WallClock: func() time.Time { return wall }})
			if tc.holders == nil {
				tc.holders = []ring.NodeID{1, 2, 3}
			}
			peers := replica.PeerClocks{Times: map[ring.NodeID]register.Time{}, Complete: len(tc.peers) == 2, Table: &ring.Table{Sets: []ring.Set{{Current: tc.holders}}}}
			for node, d := range tc.peers {
				peers.Times[node] = at(d)
			}
			if tc.issued {
				if _, err := r.Stamp(t.Context(), 0); err != nil {
					t.Fatal(err)
				}
			}
			for range 2 {
				if _, err := r.CompareClocks(t.Context(), peers); err != nil {
					t.Fatal(err)
				}
				if tc.corrected {
					wall = now
				}
			}

			stamp, err := r.Stamp(t.Context(), 0)
			ballot := register.Stamp{Time: at(tc.want + time.Minute), Node: 2}
			answer, askErr := r.Ask(t.Context(), "k", register.Message{Phase: register.Prepare, Epoch: 1, Ballot: ballot})
			if tc.want < 0 {
				if !errors.Is(err, register.ErrClock) || !errors.Is(askErr, register.ErrClock) || store.Ceiling() < at(tc.ceiling) {
					t.Errorf("Stamp: %v; Ask: %v; ceiling %v; want refusals and the old ceiling", err, askErr, store.Ceiling().Wall())
				}
				return
			}
			if err != nil || stamp.Time < at(tc.want) || stamp.Time > at(tc.want+time.Minute) {
				t.Errorf("Stamp = %v, %v; want %v", stamp.Time.Wall(), err, now.Add(tc.want))
			}
			if askErr != nil || answer.Reply != register.Promised {
				t.Errorf("a prepare of another node got %v, %v", answer.Reply, askErr)
			}
			if c := store.Ceiling(); c <= ballot.Time || c > ballot.Time.Add(time.Minute) {
				t.Errorf("the stored ceiling is %v, want it just above the promise at %v", c.Wall(), ballot.Time.Wall())
			}
		})
	}
}
