package replica_test

import (
	"cmp"
	"errors"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/replica"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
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
		members       int           // default: three
		stored        time.Duration // the time of a record at node 1
		searched      offsets       // the peers that refuse work, with the time of their newest record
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
		{name: "a majority that was ahead stays there", ceiling: month, peers: offsets{2: month, 3: 0}, want: month},
		{name: "it does not go behind a record", ceiling: month, stored: month - time.Second, peers: offsets{2: 0, 3: 0}, want: -1},
		{name: "nor behind a peer's record", ceiling: month, members: 5, peers: offsets{2: month, 3: 0, 4: 0, 5: 0}, searched: offsets{2: month}, want: -1},
		{name: "two that were ahead both rewind", ceiling: month, members: 5, peers: offsets{2: month, 3: 0, 4: 0, 5: 0}, searched: offsets{2: 0}},
		{name: "but only when both have searched", ceiling: month, members: 5, peers: offsets{2: month, 3: 0, 4: 0, 5: 0}, want: -1},
		{name: "one node that is ahead is not followed", peers: offsets{2: month, 3: 0}},
		{name: "nor are two of five", members: 5, peers: offsets{2: month, 3: month, 4: 0, 5: 0}, searched: offsets{2: 0, 3: 0}},
		{name: "a record that is ahead is followed", peers: offsets{2: month, 3: 0}, searched: offsets{2: month}, want: month},
		{name: "a majority that is ahead is followed", peers: offsets{2: month, 3: month}, want: month},
		{name: "a clock that is far behind does no harm", wall: -month, ceiling: -month, peers: offsets{2: 0, 3: 0}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			store, wall := &replicatest.Store{}, now.Add(tc.wall)
			if err := store.RaiseCeiling(t.Context(), at(tc.ceiling)); err != nil {
				t.Fatal(err)
			}
			r := replica.New(replica.Config{Node: 1, Store: store, Epoch: func(key.Key) uint64 { return 1 }, WallClock: func() time.Time { return wall }})
			ballot := register.Stamp{Time: at(min(tc.stored, tc.ceiling)), Node: 2}
			if err := store.Put(t.Context(), "old", 1, register.Record{Kind: register.Tombstone, Ballot: ballot, Version: ballot}); err != nil {
				t.Fatal(err)
			}
			peers := replica.PeerClocks{Reports: map[ring.NodeID]replica.ClockReport{}, Members: cmp.Or(tc.members, 3)}
			for node, d := range tc.peers {
				report := replica.ClockReport{Now: at(d)}
				if newest, ok := tc.searched[node]; ok {
					report.Stored, report.Bound = at(newest), at(newest)
				}
				peers.Reports[node] = report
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
			ballot = register.Stamp{Time: at(tc.want + time.Minute), Node: 2}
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
