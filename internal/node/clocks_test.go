package node

import (
	"errors"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
)

func TestNodeWhoseClockWasAheadComesBack(t *testing.T) {
	configs, nodes := startThreeNodes(t)
	nodes[2].expect("PUT", "/k", "before", 201, "")
	future := register.TimeOf(time.Now().Add(30 * 24 * time.Hour))
	if err := nodes[2].parts.Load().store.RaiseCeiling(t.Context(), future); err != nil { // as earlier releases did
		t.Fatal(err)
	}
	for _, n := range nodes[1:] {
		if err := n.stop(); err != nil {
			t.Fatal(err)
		}
	}

	ahead := startNode(t, configs[2]())
	<-ahead.peersReady
	ahead.awaitAnswer("/_ready", 503, "clock is too far ahead")
	ahead.expect("PUT", "/k", "refused", 503, "clock is too far ahead")
	ahead.expect("GET", "/metrics", "", 200, `estorajed_state{state="clock_ahead"} 1`)
	nodes[0].awaitAnswer("/_cluster_status", 200, "clock is too far ahead: n3")

	second := startNode(t, configs[1]()).waitReady()
	ahead.waitReady()
	if err := second.stop(); err != nil {
		t.Fatal(err)
	}
	nodes[0].awaitAnswer("/k", 200, "before")
	ahead.expect("PUT", "/k", "after", 200, "") // needs the vote of the node that was ahead
	if err := ahead.stop(); err != nil {
		t.Fatal(err)
	}
	startNode(t, configs[2]()).waitReady().expect("GET", "/k", "", 200, "after") // no second rewind is needed
}

// The other nodes of that write's quorum are gone, so only the record shows that time must not go back.
func TestWriteThatWasStoredAheadStaysWritable(t *testing.T) {
	configs, nodes := startThreeNodes(t)
	nodes[2].expect("PUT", "/k", "before", 201, "")
	store, future := nodes[2].parts.Load().store, register.TimeOf(time.Now().Add(30*24*time.Hour))
	ballot := register.Stamp{Time: future, Node: 9}
	deleted := register.Record{Kind: register.Tombstone, Ballot: ballot, Version: ballot}
	if err := errors.Join(store.RaiseCeiling(t.Context(), future+1), store.Put(t.Context(), "ahead", nodes[2].epoch("ahead"), deleted), nodes[2].stop()); err != nil {
		t.Fatal(err)
	}

	ahead := startNode(t, configs[2]())
	nodes[0].awaitAnswer("/_cluster_status", 200, "the clocks were once ahead")
	ahead.waitReady()
	if err := nodes[1].stop(); err != nil {
		t.Fatal(err)
	}
	nodes[0].awaitAnswer("/k", 200, "before")
	nodes[0].expect("PUT", "/ahead", "after", 201, "") // needs the vote of the node with the record
}
