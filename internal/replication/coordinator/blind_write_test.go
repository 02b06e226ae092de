package coordinator_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
)

// Consistent reads and conditional writes fail unless a majority of the copies is intact and reachable. Eventual reads
// need only one such copy. An unconditional (blind) write makes the key usable again.
func TestBlindWriteReplacesKeyWithTooManyDamagedCopies(t *testing.T) {
	for _, tc := range []struct {
		nodes, damaged, down int
		change               register.Change
		value                string
	}{
		{3, 2, 0, put, "new"},
		{3, 3, 0, put, "new"},
		{3, 1, 1, put, "new"},
		{3, 2, 0, del, ""},
		{5, 3, 0, put, strings.Repeat("long", register.InlineMax)},
		{5, 2, 1, put, "new"},
	} {
		t.Run(fmt.Sprintf("%d of %d damaged, %d down, %v", tc.damaged, tc.nodes, tc.down, tc.change.Kind), func(t *testing.T) {
			overwritten := 0
			c := newCluster(t, tc.nodes, func(_ int, c *coordinator.Config, _ *replicatest.Store) {
				c.Events.Overwrote = func(context.Context, key.Key, register.Stamp) { overwritten++ }
			})
			c.nodes[1].mustPut(t, "k", "old")
			c.waitIdle()
			for _, m := range c.nodes[:tc.damaged] {
				m.store.Damage("k")
			}
			for _, m := range c.nodes[tc.nodes-tc.down:] {
				m.down.Store(true)
				m.knownDown.Store(true)
			}
			m := c.nodes[1]
			quorumErr := (*register.QuorumError)(nil)
			_, _, err := m.Coordinator.Read(t.Context(), "k", false)
			if !errors.As(err, &quorumErr) || !strings.Contains(err.Error(), "a PUT, POST or DELETE without a condition makes the key usable again") {
				t.Errorf("read: got %v, want a QuorumError that explains how to recover", err)
			}
			_, err = m.Write(t.Context(), "k", putAbsent, strings.NewReader("new"), 3)
			if !errors.As(err, &quorumErr) || !strings.Contains(err.Error(), "makes the key usable again") {
				t.Errorf("conditional write: got %v, want a QuorumError that explains how to recover", err)
			}
			if tc.damaged+tc.down < tc.nodes {
				rec, body, err := m.Coordinator.Read(t.Context(), "k", true)
				if err != nil || !rec.Present() {
					t.Fatalf("an eventual read: %+v, %v", rec, err)
				}
				if got, err := io.ReadAll(body); err != nil || string(got) != "old" {
					t.Errorf("eventual read: got %q, %v; want the old value", got, err)
				}
				body.Close()
			}
			var body io.Reader
			if tc.change.Kind == register.Data {
				body = strings.NewReader(tc.value)
			}
			if o, err := m.Write(t.Context(), "k", tc.change, body, int64(len(tc.value))); err != nil || !o.Replaced {
				t.Fatalf("a write without a condition: %+v, %v", o, err)
			}
			if overwritten != 1 {
				t.Errorf("got %d Overwrote events, want 1", overwritten)
			}
			for _, m := range c.nodes[:tc.nodes-tc.down] {
				m.expect(t, "k", tc.value)
			}
		})
	}
}

// With one of three copies damaged, the other two still form a majority. So an ordinary write replaces the damaged
// copy, and no data is lost.
func TestWriteReplacesDamagedCopy(t *testing.T) {
	c := newCluster(t, 3, func(_ int, c *coordinator.Config, _ *replicatest.Store) {
		c.Events.Overwrote = func(context.Context, key.Key, register.Stamp) {
			t.Error("got an Overwrote event although a majority of the copies is undamaged")
		}
	})
	c.nodes[1].mustPut(t, "k", "old")
	c.waitIdle()
	c.nodes[0].store.Damage("k")
	o := c.nodes[0].mustPut(t, "k", "new")
	c.waitIdle()
	if r, err := c.nodes[0].store.Head(t.Context(), "k"); err != nil || r.Version != o.Version {
		t.Errorf("the damaged copy now has version %v (%v), want %v", r.Version, err, o.Version)
	}
}
