package virtual

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
)

// Time limits for the cluster to converge after the faults.
const (
	convergeTimeout  = 5 * time.Minute
	unstageTimeout   = 15 * time.Minute // for removing staged values left behind by crashed nodes
	finalReadTimeout = 20 * time.Second // for reading one key at one node
)

// checkConvergence runs after the faults have ended. It checks that the cluster converges: all keys are readable, all
// copies are equal and undamaged, and all nodes are idle. No staged value (one uploaded ahead of its write) may be
// left.
func (w *world) checkConvergence() {
	w.waitUntilResolved(convergeTimeout, w.describeMoving)
	w.waitUntilResolved(convergeTimeout, w.describeDivergence)
	w.waitUntilResolved(convergeTimeout, w.describeUnswept)
	reader := &client{world: w, id: 100, rng: newRNG(w.seed, 5), seen: map[key.Key]observation{}}
	for _, k := range w.allKeys() {
		for _, m := range w.machines {
			reader.mustRead(m, k)
		}
	}
	w.waitUntilResolved(convergeTimeout, reader.describeUnlisted)
	w.waitUntilResolved(convergeTimeout, w.describeDivergence)
	w.waitUntilResolved(convergeTimeout, w.describeDamaged)
	w.waitUntilResolved(unstageTimeout, w.describeStaged)
	w.waitUntilResolved(convergeTimeout, w.describeBusy)
}

// waitUntilResolved polls problem() until it returns "". Any other result describes what is still wrong. The run fails
// if the timeout expires first. Package poll would look 20 times as often, and each look reads all nodes.
func (w *world) waitUntilResolved(timeout time.Duration, problem func() string) {
	began := time.Now()
	for {
		desc := problem()
		if desc == "" {
			return
		}
		if time.Since(began) > timeout {
			w.fail("the cluster did not converge within %v although all faults are over: %s", timeout, desc)
			return
		}
		w.sleep(time.Second)
	}
}

// describeDivergence describes a node that is down or a partition whose copies differ. It returns "" if there is
// neither.
func (w *world) describeDivergence() string {
	for _, m := range w.machines {
		if m.incarnation.Load() == nil {
			return m.id.String() + " is down"
		}
	}
	for p, set := range w.published.Load().Sets {
		first := w.machines[set.Current[0]-1].incarnation.Load()
		for _, node := range set.Current[1:] {
			if other := w.machines[node-1].incarnation.Load(); !slices.Equal(other.store.Digest(p), first.store.Digest(p)) {
				lines := []string{fmt.Sprintf("the copies of partition %d differ", p)}
				for _, node := range set.Current {
					n := w.machines[node-1].incarnation.Load()
					lines = append(lines, fmt.Sprintf("%v: %s, %+v", node, n.describeRecords(p), n.replica.Status()))
				}
				return strings.Join(lines, "\n")
			}
		}
	}
	return ""
}

// mustRead reads a key at a node. The read must succeed.
func (c *client) mustRead(m *machine, k key.Key) {
	n := m.incarnation.Load()
	for began := time.Now(); ; c.sleep(time.Second) {
		ctx, cancel := context.WithTimeout(context.Background(), finalReadTimeout)
		err := c.read(ctx, n, k)
		cancel()
		if err == nil {
			return
		}
		if time.Since(began) > finalReadTimeout {
			c.fail("%v cannot read %s though all faults are over: %v", m.id, k, err)
			return
		}
	}
}

// describeDamaged describes a node with damaged copies or suspect leaves. A leaf is a group of keys. It is suspect if
// the node no longer trusts its copies of these keys.
func (w *world) describeDamaged() string {
	for _, m := range w.machines {
		if st := m.incarnation.Load().store.Status(); st.Damaged > 0 || st.Suspects > 0 {
			return fmt.Sprintf("%v has %d damaged copies and %d suspect digest leaves", m.id, st.Damaged, st.Suspects)
		}
	}
	return ""
}

// describeStaged describes a node that still has staged values or unwritten key files.
func (w *world) describeStaged() string {
	for _, m := range w.machines {
		n := m.incarnation.Load()
		if st := n.store.Status(); st.Staged > 0 || st.Pending > 0 || st.StagedBytes > 0 {
			return fmt.Sprintf("%v still has %d staged values and %d unwritten key files", m.id, st.Staged, st.Pending)
		}
		for _, name := range n.disk.Names("staging") {
			if strings.HasPrefix(name, "staging/u-") || strings.HasPrefix(name, "staging/s-") {
				return fmt.Sprintf("%v has %s left in staging", m.id, name)
			}
		}
	}
	return ""
}

// describeBusy describes a node that is still busy.
func (w *world) describeBusy() string {
	for _, m := range w.machines {
		n := m.incarnation.Load()
		c, r := n.coord.Status(), n.replica.Status()
		if h := n.handlers.Load(); h > 0 || c.Operations > 0 || c.Turns > 0 || c.Waiting > 0 || r.Waiting > 0 {
			return fmt.Sprintf("%v is still busy: %d requests from other nodes, coordinator %+v, replica %+v", m.id, h, c, r)
		}
		for _, p := range n.repair.Status().Peers {
			if p.Owed > 0 {
				return fmt.Sprintf("%v still has %d keys to send to %v for repair", m.id, p.Owed, p.Node)
			}
		}
	}
	return ""
}

// stop stops the nodes gracefully.
func (w *world) stop() {
	for _, s := range w.machines {
		for _, c := range s.coordinators {
			c.Wait()
		}
		n := s.incarnation.Load()
		n.cancel()
		n.wg.Wait()
	}
	for _, path := range w.paths {
		if s := path.session.Load(); s != nil {
			path.dropSession(s)
		}
	}
}

// describeRecords lists a node's records of a partition, for error messages.
func (in *incarnation) describeRecords(part int) string {
	var list []string
	err := in.store.List(context.Background(), part, func(int) bool { return true }, func(e inventory.Entry) error {
		list = append(list, fmt.Sprintf("%s %v at ballot %v", e.Key, e.Kind, e.Ballot))
		return nil
	})
	slices.Sort(list)
	return fmt.Sprint(list, err)
}
