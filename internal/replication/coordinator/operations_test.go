package coordinator_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestReadReturnsWhatWasWritten(t *testing.T) {
	long := strings.Repeat("a long value ", 10_000)
	for _, n := range []int{1, 3, 5} {
		c := newCluster(t, n, nil)
		m := c.nodes[0]
		m.expect(t, "k", "")
		first := m.mustPut(t, "k", "one")
		if first.Replaced || first.Version.IsZero() {
			t.Errorf("%d nodes: first put: %+v", n, first)
		}
		second, err := c.nodes[n-1].Write(t.Context(), "k", register.Change{Kind: register.Data, Metadata: []register.Field{{Name: register.ContentType, Value: "text/x"}}}, strings.NewReader("two"), -1)
		if err != nil || !second.Replaced || !first.Version.Less(second.Version) {
			t.Errorf("%d nodes: second put: %+v after %+v, %v", n, second, first, err)
		}
		for _, m := range c.nodes {
			rec := m.expect(t, "k", "two")
			if rec.Version != second.Version || rec.MediaType() != "text/x" || len(rec.History) != 2 || rec.History[0].Version != first.Version {
				t.Errorf("%d nodes: record %+v", n, rec)
			}
		}
		deleted, err := m.Write(t.Context(), "k", del, nil, -1)
		if err != nil || !deleted.Replaced || !second.Version.Less(deleted.Version) {
			t.Errorf("%d nodes: delete: %+v, %v", n, deleted, err)
		}
		for _, m := range c.nodes {
			m.expect(t, "k", "")
		}
		again, err := m.Write(t.Context(), "k", del, nil, -1)
		if err != nil || again.Replaced {
			t.Errorf("%d nodes: second delete: %+v, %v", n, again, err)
		}
		c.nodes[n-1].mustPut(t, "long", long)
		m.expect(t, "long", long)
		if s := m.Coordinator.Status(); s.Operations != 0 || s.Turns != 0 || s.Waiting != 0 {
			t.Errorf("%d nodes: status %+v", n, s)
		}
	}
}

// A read starts while one node holds the only copy, and a second node becomes a replica during the read. The returned
// value must then be on both nodes, or a later read might miss it.
func TestReadUsesReplicasOfItsEpoch(t *testing.T) {
	for entry, name := range []string{"at the replica", "at another node"} {
		t.Run(name, func(t *testing.T) {
			c := newWideCluster(t, 2, 1, nil)
			c.nodes[0].mustPut(t, "k", "one")
			c.nodes[0].store.Before = func(_ context.Context, call replicatest.Call) error {
				if call.Method == "Read" {
					c.table.Store(&ring.Table{Epoch: 2, Sets: slices.Repeat([]ring.Set{{Epoch: 2, Current: []ring.NodeID{1, 2}}}, 4)})
				}
				return nil
			}
			c.nodes[entry].expect(t, "k", "one")
			if head, err := c.nodes[1].store.Head(t.Context(), "k"); err != nil || !head.Present() {
				t.Errorf("the new replica holds %+v, %v; want the value", head, err)
			}
		})
	}
}

func TestDeleteOfMissingKeyWritesNothing(t *testing.T) {
	c := newCluster(t, 1, nil)
	if o, err := c.nodes[0].Write(t.Context(), "k", del, nil, -1); err != nil || o.Replaced {
		t.Errorf("delete returned %+v, %v; want success with nothing replaced", o, err)
	}
	if n := c.nodes[0].store.Calls("Put"); n != 0 {
		t.Errorf("%d records were stored, want 0", n)
	}
}

func TestConditionsAreEvaluatedAtomically(t *testing.T) {
	for _, n := range []int{1, 3} {
		c := newCluster(t, n, nil)
		m := c.nodes[0]
		write := func(change register.Change, value string) (register.Outcome, error) {
			return m.Write(t.Context(), "k", change, strings.NewReader(value), -1)
		}
		first, err := write(putAbsent, "one")
		if err != nil {
			t.Fatalf("%d nodes: put if absent: %v", n, err)
		}
		if o, err := write(putAbsent, "two"); !errors.Is(err, register.ErrPrecondition) || o.Version != first.Version {
			t.Errorf("%d nodes: put-if-absent on an existing key: got %+v, %v; want ErrPrecondition", n, o, err)
		}
		match := put
		match.Condition.IfMatch = register.Tags{Sent: true, Versions: []register.Stamp{first.Version}}
		second, err := write(match, "three")
		if err != nil {
			t.Errorf("%d nodes: put with If-Match of the current version: %v", n, err)
		}
		if _, err := write(match, "four"); !errors.Is(err, register.ErrPrecondition) {
			t.Errorf("%d nodes: put with an outdated If-Match: got %v, want ErrPrecondition", n, err)
		}
		match.Kind = register.Tombstone
		if _, err := m.Write(t.Context(), "k", match, nil, -1); !errors.Is(err, register.ErrPrecondition) {
			t.Errorf("%d nodes: delete with an outdated If-Match: got %v, want ErrPrecondition", n, err)
		}
		if rec := m.expect(t, "k", "three"); rec.Version != second.Version {
			t.Errorf("%d nodes: version %v, want %v", n, rec.Version, second.Version)
		}
	}
}

func TestUnusedStagedValueIsRemoved(t *testing.T) {
	c := newCluster(t, 1, nil)
	m := c.nodes[0]
	long := bytes.Repeat([]byte("x"), 2*register.InlineMax)
	m.mustPut(t, "k", "there")
	if _, err := m.Write(t.Context(), "k", putAbsent, bytes.NewReader(long), -1); !errors.Is(err, register.ErrPrecondition) {
		t.Fatal(err)
	}
	if n := m.store.Staged(); n != 0 {
		t.Errorf("%d values are still staged", n)
	}
}

func TestWriteReturnsErrorOfBody(t *testing.T) {
	c := newCluster(t, 1, nil)
	errBody := errors.New("the digest does not match")
	body := io.MultiReader(strings.NewReader("begun"), errReader{errBody})
	if _, err := c.nodes[0].Write(t.Context(), "k", put, body, -1); !errors.Is(err, errBody) {
		t.Errorf("got error %v, want the error from reading the body", err)
	}
	c.nodes[0].expect(t, "k", "")
}

func TestRequestsSucceedWithMinorityDown(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.nodes[0].mustPut(t, "k", "one")
	poll.UntilTrue(t, 5*time.Second, "the third copy is stored", func() bool {
		rec, _, err := c.nodes[2].Replica.Read(t.Context(), "k")
		return err == nil && rec.Present()
	})
	c.nodes[2].down.Store(true)
	c.nodes[0].mustPut(t, "k", "two")
	c.nodes[1].expect(t, "k", "two")
	c.waitIdle()
	c.nodes[2].down.Store(false)
	if rec, _, err := c.nodes[2].Coordinator.Read(t.Context(), "k", true); err != nil || len(rec.History) != 1 {
		t.Errorf("eventual read: got %+v, %v; want the outdated local copy", rec, err)
	}
	c.nodes[2].expect(t, "k", "two")
	c.nodes[1].down.Store(true)
	c.nodes[2].down.Store(true)
	_, err := c.nodes[0].put(t.Context(), "k", "three")
	var quorumErr *register.QuorumError
	if !errors.As(err, &quorumErr) || quorumErr.Answered > 1 || quorumErr.Replicas != 3 || quorumErr.RetryAfter == 0 || !errors.Is(err, errDown) {
		t.Errorf("a write without a majority: %v, want a QuorumError", err)
	}
	if _, _, err := c.nodes[0].Coordinator.Read(t.Context(), "k", false); !errors.As(err, &quorumErr) {
		t.Errorf("a read without a majority: %v, want a QuorumError", err)
	}
	if rec, body, err := c.nodes[0].Coordinator.Read(t.Context(), "k", true); err != nil || body == nil || len(rec.History) != 2 {
		t.Errorf("an eventual read without a majority: %+v, %v", rec, err)
	}
}

// A node that joins a partition lacks most of its keys at first. An eventual read must not report them as missing.
func TestEventualReadSkipsJoiningNode(t *testing.T) {
	c := newCluster(t, 3, nil)
	setTable := func(epoch uint64, s ring.Set) {
		s.Epoch = epoch
		c.table.Store(&ring.Table{Epoch: epoch, Sets: slices.Repeat([]ring.Set{s}, 4)})
	}
	setTable(2, ring.Set{Current: []ring.NodeID{1}})
	c.nodes[0].mustPut(t, "k", "value")
	setTable(3, ring.Set{Current: []ring.NodeID{1}, Next: []ring.NodeID{2, 3}})
	for _, n := range c.nodes {
		if rec, body, err := n.Coordinator.Read(t.Context(), "k", true); err != nil || body == nil {
			t.Errorf("eventual read at %v: got %+v, %v; want the value", n.id, rec, err)
		}
	}
}

func TestReadFetchesChosenVersion(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.nodes[0].down.Store(true)
	c.nodes[1].mustPut(t, "k", "chosen")
	c.nodes[0].down.Store(false)
	c.waitIdle()
	c.nodes[0].expect(t, "k", "chosen") // n1 missed the write, so the bytes come from another node
}
