package repair_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// makeLastNodeLag writes the given values while the last node is down. It then limits all nodes' rates, brings the last
// node back up, and returns it.
func (c *cluster) makeLastNodeLag(values map[key.Key][]byte) *node {
	last := c.nodes[len(c.nodes)-1]
	c.sleep(time.Minute)
	last.down.Store(true)
	for k, v := range values {
		c.nodes[0].put(c, k, v)
	}
	for _, m := range c.nodes {
		m.rate.Store(8 << 20)
	}
	c.sleep(time.Second)
	last.down.Store(false)
	return last
}

// Before repair sends a value, it surveys the replicas, and the survey's result expires after a while. A long value may
// wait for the rate limit beyond that expiry. It must still be delivered at the first attempt.
func TestLimitedNodeStillSendsLongValues(t *testing.T) {
	for _, tc := range []struct {
		name       string
		keys, size int
		noHints    bool // missed writes are not recorded, so comparison rounds must find the keys
	}{
		{"one value that waits until the survey expires", 1, 56 << 20, false},
		{"several values", 14, 4 << 20, false},
		{"several values, found by digests", 14, 4 << 20, true},
		{"several values that together exceed the timeout for one key", 9, 16 << 20, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			withCluster(t, 3, func(t *testing.T, c *cluster) {
				for _, m := range c.nodes {
					m.noHints.Store(tc.noHints)
				}
				values := map[key.Key][]byte{}
				for i := range tc.keys {
					values[testKey(i)] = bytes.Repeat([]byte{byte(i)}, tc.size)
				}
				last := c.makeLastNodeLag(values)
				poll.UntilTrue(t, 2*time.Minute, "the last node has all values", func() bool {
					// Keep writing, so that surveys expire. A replica refuses a survey that is older than its floor,
					// and the floor rises only while there are requests.
					c.nodes[0].put(t, "other", nil)
					for k := range values {
						if rec, _ := last.disk.Head(t.Context(), k); !rec.Present() {
							return false
						}
					}
					return true
				})
				for k, v := range values {
					if !bytes.Equal(last.localValue(t, k), v) {
						t.Errorf("the last node holds the wrong value for %q", k)
					}
				}
				for _, m := range c.nodes {
					if n := m.eventCount("hint error") + m.eventCount("round error"); n > 0 {
						t.Errorf("%v failed to repair %d keys, want no failures", m.id, n)
					}
				}
				if n := last.eventCount("learn"); n != tc.keys && !tc.noHints {
					t.Errorf("%d updates for %d keys, want one per key", n, tc.keys)
				}
			})
		})
	}
}

func TestRefusedUpdateIsRetriedAFewTimes(t *testing.T) {
	for _, tc := range []struct {
		refusals, errors, updates int
	}{{2, 2, 1}, {100, 4, 0}} {
		withCluster(t, 3, func(t *testing.T, c *cluster) {
			c.nodes[2].learnsToRefuse.Store(int32(tc.refusals))
			c.makeLastNodeLag(map[key.Key][]byte{"k": []byte("value")})
			first := c.nodes[0]
			poll.UntilTrue(t, 5*time.Second, "no hint is left", func() bool { return first.Repairer.Status().Peers[1].Owed == 0 })
			if e, n := first.eventCount("hint error"), first.eventCount("hint taught"); e != tc.errors || n != tc.updates {
				t.Errorf("%d refusals: %d errors, %d successful updates; want %d and %d", tc.refusals, e, n, tc.errors, tc.updates)
			}
		})
	}
}

// One replica never answers Look messages. Repair must not wait for it so long that the other replicas' answers expire.
func TestHangingReplicaDelaysNoOtherRepair(t *testing.T) {
	withCluster(t, 5, func(t *testing.T, c *cluster) {
		for _, m := range c.nodes {
			m.noHints.Store(true)
		}
		last := c.makeLastNodeLag(map[key.Key][]byte{"k": make([]byte, 8<<20)})
		c.nodes[1].hangPhase.Store(int32(register.Look))
		poll.UntilTrue(t, time.Minute, "the last node has the value", func() bool { return len(last.localValue(t, "k")) > 0 })
		if n := last.eventCount("round error"); n > 0 {
			t.Errorf("the repair failed %d times, want no failures", n)
		}
	})
}
