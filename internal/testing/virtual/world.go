package virtual

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/cespare/xxhash/v2"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
	"github.com/estorajed/estorajed/internal/store/disktest"
)

// Ring parameters, the same in every test run.
const (
	partitions = 4
	epoch      = 1
)

func hash(k key.Key) uint64 { return xxhash.Sum64String(string(k)) }

func locate(k key.Key) (uint64, int) {
	h := hash(k)
	return h, ring.Partition(h, partitions)
}

// A world holds the state of one run: the nodes (see [machine]), the network paths (see [way]) and the clients'
// history.
type world struct {
	seed     uint64
	p        profile
	counts   *Counts
	began    time.Time
	table    *ring.Table
	machines []*machine
	rotten   *machine // the only node whose files get corrupted
	ways     []*way
	doubts   []atomic.Int64 // number of writes with an unknown outcome, per key slot; see keyAt
	tick     atomic.Int64   // the clients' shared logical clock
	over     atomic.Bool    // the faults are over

	traffic    sync.WaitGroup // goroutines that deliver and handle messages
	clients    sync.WaitGroup // goroutines that serve client requests
	faultTasks sync.WaitGroup // goroutines that end faults or restart nodes

	mu       sync.Mutex // guards the fields below
	history  []porcupine.Operation
	proposed map[proposal]register.Stamp
	broken   []string
}

// brokenMax limits how many failures of one run are reported.
const brokenMax = 20

func (w *world) fail(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.broken) < brokenMax {
		w.broken = append(w.broken, fmt.Sprintf("%v: ", time.Since(w.began).Round(ms))+fmt.Sprintf(format, args...))
	}
}

func (w *world) note(op porcupine.Operation) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.history = append(w.history, op)
}

func (w *world) sleep(d time.Duration) {
	if d > 0 {
		time.Sleep(d)
	}
}

func newWorld(seed uint64, p profile, counts *Counts) *world {
	w := &world{seed: seed, p: p, counts: counts, began: time.Now(), doubts: make([]atomic.Int64, p.keys), proposed: map[proposal]register.Stamp{}}
	var all []ring.NodeID
	for i := range p.nodes {
		id := ring.NodeID(i + 1)
		all = append(all, id)
		w.machines = append(w.machines, &machine{world: w, id: id, rng: newRNG(seed, 0, uint64(id))})
	}
	l := rand.New(rand.NewPCG(seed, 1))
	w.rotten = w.machines[l.IntN(p.nodes)]
	w.table = &ring.Table{Epoch: epoch, Sets: make([]ring.Set, partitions)}
	for i := range w.table.Sets {
		l.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		w.table.Sets[i] = ring.Set{Epoch: epoch, Current: slices.Clone(all[:p.replicas])}
	}
	for _, from := range w.machines {
		for _, to := range w.machines {
			if from != to {
				w.ways = append(w.ways, &way{world: w, from: from, to: to, random: newRNG(seed, 1, uint64(from.id), uint64(to.id))})
			}
		}
	}
	return w
}

// between returns the path from one node to another.
func (w *world) between(from, to *machine) *way {
	i := slices.IndexFunc(w.ways, func(y *way) bool { return y.from == from && y.to == to })
	return w.ways[i]
}

// run applies load and faults to the cluster, and then checks the result.
func (w *world) run() {
	w.runScenario(func() {
		var load sync.WaitGroup
		load.Go(w.injectFaults)
		for i := range w.p.clients {
			c := &client{world: w, id: i + 1, rng: newRNG(w.seed, 4, uint64(i)), seen: map[key.Key]observation{}}
			load.Go(c.work)
		}
		load.Wait()
	})
}

// runScenario starts all nodes, runs the callback, and then ends the faults and checks that the cluster converges.
func (w *world) runScenario(meanwhile func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var pulses sync.WaitGroup
	pulses.Go(func() { w.beat(ctx) })
	for _, s := range w.machines {
		s.start(disktest.New(rand.New(rand.NewPCG(w.seed, uint64(s.id)))), false, 0)
	}
	w.sleep(2 * heartbeatInterval)
	meanwhile()
	w.heal()
	w.checkConvergence()
	w.stop()
	cancel()
	pulses.Wait()
	w.traffic.Wait()
	w.sleep(time.Minute) // let leftover timers fire
}

// heal ends all faults.
func (w *world) heal() {
	w.over.Store(true)
	for _, s := range w.machines {
		s.skew.Store(0)
		if n := s.life.Load(); n != nil {
			n.disk.CrashAfter(-1)
			if n.disk.Crashed() {
				s.crash(n, true) // the disk has crashed, but the node has not noticed yet
			}
		}
	}
	w.faultTasks.Wait()
	w.clients.Wait()
}
