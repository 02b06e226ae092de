package virtual

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/key"
)

// Time limits for the cluster to converge after the faults.
const (
	equalLimit = 5 * time.Minute
	clearLimit = 15 * time.Minute // for removing staged values that crashed nodes left behind
	lookLimit  = 20 * time.Second // for reading one key at one node
)

// checkConvergence runs after the faults have ended. It checks that the cluster converges: all keys are readable, all
// copies are equal and undamaged, nothing is staged, and all nodes are idle.
func (w *world) checkConvergence() {
	w.until(equalLimit, w.unequal)
	looker := &client{world: w, id: 100, rng: newRNG(w.seed, 5), seen: map[key.Key]observation{}}
	for place := range w.doubts {
		for turn := range w.doubts[place].Load()/doubtsMax + 1 {
			for _, s := range w.machines {
				looker.look(s, key.Key(fmt.Sprintf("k%d.%d", place, turn)))
			}
		}
	}
	w.until(equalLimit, w.unequal)
	w.until(equalLimit, w.damaged)
	w.until(clearLimit, w.describeStaged)
	w.until(equalLimit, w.describeBusy)
}

// until polls problem(), which describes a remaining problem or returns "" if there is none. Polling stops at the first
// "". The run fails if a problem remains for longer than limit.
func (w *world) until(limit time.Duration, problem func() string) {
	began := time.Now()
	for {
		what := problem()
		if what == "" {
			return
		}
		if time.Since(began) > limit {
			w.fail("the cluster did not converge within %v although all faults are over: %s", limit, what)
			return
		}
		w.sleep(time.Second)
	}
}

// unequal describes a node that is down or a partition whose copies differ. It returns "" if there is neither.
func (w *world) unequal() string {
	for _, s := range w.machines {
		if s.life.Load() == nil {
			return s.id.String() + " is down"
		}
	}
	for p, set := range w.table.Sets {
		first := w.machines[set.Current[0]-1].life.Load()
		for _, node := range set.Current[1:] {
			if other := w.machines[node-1].life.Load(); !slices.Equal(other.store.Digest(p), first.store.Digest(p)) {
				what := []string{fmt.Sprintf("the copies of partition %d differ", p)}
				for _, node := range set.Current {
					n := w.machines[node-1].life.Load()
					what = append(what, fmt.Sprintf("%v: %s, %+v", node, n.held(p), n.replica.Status()))
				}
				return strings.Join(what, "\n")
			}
		}
	}
	return ""
}

// look reads a key at a node. The read must succeed.
func (c *client) look(s *machine, k key.Key) {
	n := s.life.Load()
	for began := time.Now(); ; c.sleep(time.Second) {
		ctx, cancel := context.WithTimeout(context.Background(), lookLimit)
		err := c.read(ctx, n, k)
		cancel()
		if err == nil {
			return
		}
		if time.Since(began) > lookLimit {
			c.fail("%v cannot read %s though all faults are over: %v", s.id, k, err)
			return
		}
	}
}

// damaged returns a description of a node with damaged copies or suspect digest leaves.
func (w *world) damaged() string {
	for _, s := range w.machines {
		if st := s.life.Load().store.Status(); st.Damaged > 0 || st.Suspects > 0 {
			return fmt.Sprintf("%v has %d damaged copies and %d suspect digest leaves", s.id, st.Damaged, st.Suspects)
		}
	}
	return ""
}

// describeStaged returns a description of a node that still has something staged.
func (w *world) describeStaged() string {
	for _, s := range w.machines {
		n := s.life.Load()
		if st := n.store.Status(); st.Staged > 0 || st.Pending > 0 || st.StagedBytes > 0 {
			return fmt.Sprintf("%v still has %d staged values and %d unwritten key files", s.id, st.Staged, st.Pending)
		}
		for _, name := range n.disk.Names("staging") {
			if strings.HasPrefix(name, "staging/u-") || strings.HasPrefix(name, "staging/s-") {
				return fmt.Sprintf("%v has %s left in staging", s.id, name)
			}
		}
	}
	return ""
}

// describeBusy returns a description of a node that is still busy.
func (w *world) describeBusy() string {
	for _, s := range w.machines {
		n := s.life.Load()
		c, r := n.coord.Status(), n.replica.Status()
		if h := n.handlers.Load(); h > 0 || c.Operations > 0 || c.Turns > 0 || c.Waiting > 0 || r.Waiting > 0 {
			return fmt.Sprintf("%v is still busy: %d requests from other nodes, coordinator %+v, replica %+v", s.id, h, c, r)
		}
		for _, p := range n.repair.Status().Peers {
			if p.Owed > 0 {
				return fmt.Sprintf("%v still has %d keys to send to %v for repair", s.id, p.Owed, p.Node)
			}
		}
	}
	return ""
}

// stop stops the nodes gracefully.
func (w *world) stop() {
	for _, s := range w.machines {
		n := s.life.Load()
		n.coord.Wait()
		n.end()
		n.work.Wait()
	}
	for _, y := range w.ways {
		if s := y.session.Load(); s != nil {
			y.drop(s)
		}
	}
}

// held lists a node's records of a partition, for error messages.
func (l *life) held(part int) string {
	var list []string
	err := l.store.List(context.Background(), part, func(int) bool { return true }, func(e inventory.Entry) error {
		list = append(list, fmt.Sprintf("%s %v of %v", e.Key, e.Kind, e.Ballot))
		return nil
	})
	slices.Sort(list)
	return fmt.Sprint(list, err)
}
