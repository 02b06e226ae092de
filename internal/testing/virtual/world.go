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

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

const partitions = 4

func hash(k key.Key) uint64 { return xxhash.Sum64String(string(k)) }

func locate(k key.Key) (uint64, int) {
	h := hash(k)
	return h, ring.Partition(h, partitions)
}

// A world holds the state of one run: the nodes (see [machine]), the network paths (see [netPath]) and the clients'
// history.
type world struct {
	seed            uint64
	profile         profile
	counts          *Counts
	began           time.Time
	published       atomic.Pointer[ring.Table] // stands for etcd; each node learns of a new table in its own time
	members         atomic.Int64               // how many of the machines belong to the cluster; see join
	machines        []*machine
	corruptible     *machine // the only node whose files get corrupted; if keys expire, also the only one with a wrong clock
	paths           []*netPath
	onStart         func(*incarnation) // runs as a part of each process; may be nil
	unknownOutcomes []atomic.Int64     // number of writes with an unknown outcome, for each key slot (see keyAt)
	lastTick        atomic.Int64       // see tick
	healed          atomic.Bool        // the faults are over

	traffic    sync.WaitGroup // goroutines that deliver and handle messages
	clients    sync.WaitGroup // goroutines that serve client requests
	faultTasks sync.WaitGroup // goroutines that end faults or restart nodes

	mu         sync.Mutex // guards the fields below
	history    []porcupine.Operation
	proposed   map[proposal]register.Stamp
	violations []string
}

// maxViolations limits how many failures of one run are reported.
const maxViolations = 20

func (w *world) fail(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.violations) < maxViolations {
		w.violations = append(w.violations, fmt.Sprintf("%v: ", time.Since(w.began).Round(ms))+fmt.Sprintf(format, args...))
	}
}

func (w *world) recordOp(op porcupine.Operation) {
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
	w := &world{seed: seed, profile: p, counts: counts, began: time.Now(), unknownOutcomes: make([]atomic.Int64, p.keys), proposed: map[proposal]register.Stamp{}}
	var ids []ring.NodeID
	for i := range p.nodes + p.joiners {
		id := ring.NodeID(i + 1)
		if i < p.nodes {
			ids = append(ids, id)
		}
		w.machines = append(w.machines, &machine{world: w, id: id, rng: newRNG(seed, 0, uint64(id))})
	}
	r := rand.New(rand.NewPCG(seed, 1))
	w.corruptible = w.machines[r.IntN(p.nodes)]
	w.corruptible.skew.Store(int64(p.initialSkew))
	table := &ring.Table{Epoch: 1, Sets: make([]ring.Set, partitions)}
	for i := range table.Sets {
		r.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
		table.Sets[i] = ring.Set{Epoch: table.Epoch, Current: slices.Clone(ids[:min(p.replicas, p.nodes)])}
	}
	w.published.Store(table)
	for _, from := range w.machines {
		for _, to := range w.machines {
			if from != to {
				w.paths = append(w.paths, &netPath{world: w, from: from, to: to, rng: newRNG(seed, 1, uint64(from.id), uint64(to.id))})
			}
		}
	}
	return w
}

// pathBetween returns the path from one node to another.
func (w *world) pathBetween(from, to *machine) *netPath {
	i := slices.IndexFunc(w.paths, func(path *netPath) bool { return path.from == from && path.to == to })
	return w.paths[i]
}

// run applies load and faults to the cluster, and then checks the result.
func (w *world) run() {
	w.runScenario(func() {
		var load sync.WaitGroup
		load.Go(w.injectFaults)
		for i := range w.profile.clients {
			c := &client{world: w, id: i + 1, rng: newRNG(w.seed, 4, uint64(i)), seen: map[key.Key]observation{}}
			load.Go(c.runLoad)
		}
		load.Wait()
	})
}

// runScenario starts the first nodes, runs the callback, and then ends the faults and checks that the cluster converges.
func (w *world) runScenario(scenario func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var heartbeats sync.WaitGroup
	heartbeats.Go(func() { w.runHeartbeats(ctx) })
	for range w.profile.nodes {
		w.join()
	}
	w.sleep(2 * heartbeatInterval)
	scenario()
	w.heal()
	w.checkConvergence()
	w.stop()
	cancel()
	heartbeats.Wait()
	w.traffic.Wait()
	w.sleep(time.Minute) // let leftover timers fire
}

// heal ends all faults.
func (w *world) heal() {
	w.healed.Store(true)
	for _, m := range w.machines {
		m.skew.Store(0)
		if n := m.incarnation.Load(); n != nil {
			n.disk.CrashAfter(-1)
			if n.disk.Crashed() {
				m.crash(n, true) // the disk has crashed, but the node has not noticed yet
			}
		}
	}
	w.faultTasks.Wait()
	w.clients.Wait()
}
