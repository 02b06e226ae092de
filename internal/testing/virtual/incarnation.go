package virtual

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/feature/chain"
	"github.com/estorajed/estorajed/internal/feature/expiry"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/repair"
	"github.com/estorajed/estorajed/internal/replication/replica"
	"github.com/estorajed/estorajed/internal/store"
	"github.com/estorajed/estorajed/internal/store/disktest"
)

// A machine is one node of the cluster. It holds the state that survives restarts.
type machine struct {
	*world
	id          ring.NodeID
	rng         *rng
	incarnation atomic.Pointer[incarnation] // nil while it is down
	skew        atomic.Int64                // how far its clock is off, in nanoseconds
	slowSyncs   atomic.Bool                 // its disk is slow
	noSpace     atomic.Bool                 // its disk is full
	starts      atomic.Uint64
	saved       atomic.Pointer[ring.Table] // the table that it uses

	mu     sync.Mutex    // guards the field below
	frozen chan struct{} // non-nil while the node is frozen; closed when it resumes

	coordinators []*coordinator.Coordinator // one for each incarnation so far; world.stop ends their idle goroutines
}

// freeze freezes the node for a while.
func (m *machine) freeze(d time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.frozen != nil {
		return
	}
	m.frozen = make(chan struct{})
	resumed := m.frozen
	m.faultTasks.Go(func() {
		m.sleep(d)
		m.unfreeze(resumed)
	})
}

func (m *machine) unfreeze(resumed chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.frozen == resumed {
		m.frozen = nil
		close(resumed)
	}
}

func (m *machine) isFrozen() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.frozen != nil
}

// An incarnation is one run of a node's process, from start to stop or crash.
type incarnation struct {
	*machine
	rng     *rng
	disk    *disktest.Disk
	store   *store.Store
	replica *replica.Replica
	coord   *coordinator.Coordinator
	repair  *repair.Repairer
	median  *expiry.Clock
	chain   *chain.Chain
	server  *api.Server

	ctx      context.Context // ends when the process does
	cancel   context.CancelFunc
	ended    atomic.Bool
	serving  atomic.Bool
	handlers atomic.Int64   // requests from other nodes that are being served
	wg       sync.WaitGroup // the goroutines that incarnation.serve starts
}

// waitWhileFrozen blocks while the node is frozen. It returns early if ctx ends or the node's process exits.
func (in *incarnation) waitWhileFrozen(ctx context.Context) {
	in.mu.Lock()
	resumed := in.frozen
	in.mu.Unlock()
	if resumed == nil {
		return
	}
	select {
	case <-resumed:
	case <-ctx.Done():
	case <-in.ctx.Done():
	}
}

// start starts the node on the given disk. If crashAtCall > 0, the host loses power during recovery, at disk call
// number crashAtCall. The node then starts again.
func (m *machine) start(disk *disktest.Disk, restart bool, crashAtCall int) {
	for {
		if crashAtCall > 0 {
			disk.CrashAfter(crashAtCall)
			crashAtCall = 0
		}
		in := &incarnation{machine: m, disk: disk, rng: newRNG(m.seed, 3, uint64(m.id), m.starts.Add(1))}
		in.ctx, in.cancel = context.WithCancel(context.Background())
		err := in.build(restart)
		disk.CrashAfter(-1)
		if err == nil && disk.Crashed() {
			err = disktest.ErrCrashed // the disk crashed during a call whose error the store ignores
		}
		if err == nil {
			in.serve()
			return
		}
		in.cancel()
		if !errors.Is(err, disktest.ErrCrashed) {
			m.fail("%v cannot start: %v", m.id, err)
			return
		}
		m.counts.inc(crashInRecovery.String())
		disk = disk.PowerCut()
	}
}

func (in *incarnation) build(restart bool) (err error) {
	in.store, err = store.Open(store.Config{
		FS: &slowDisk{in.disk, in}, Partitions: partitions, Locate: locate, Existing: restart, Salt: func() uint32 { return uint32(in.rng.intN(1 << 30)) },
		SegmentBytes: 1 << 20, SegmentEntries: 256, CacheBytes: 64 << 10,
		Events: store.Events{
			Checkpointed: func(time.Duration, error) { in.counts.inc("checkpoints") },
			Replaced:     func(old, stored inventory.Summary) { in.chain.Ledger.Replaced(old, stored) },
		},
	})
	if err != nil {
		return err
	}
	in.median = &expiry.Clock{Own: func() time.Time { return in.replica.Wall() }, Standalone: func() bool { return false }}
	in.replica = replica.New(replica.Config{
		Node: in.id, Store: checkedStore{in.store, in}, Epoch: in.epoch, Fetch: in.fetch,
		WallClock: func() time.Time { return time.Now().Add(time.Duration(in.skew.Load())) }, Events: in.replicaEvents(),
	})
	in.coord = coordinator.New(coordinator.Config{
		Node: in.id, Local: localReplica{in.replica, in}, Clock: clock{in.replica, in}, Table: in.saved.Load, Hash: hash,
		Peer: func(to ring.NodeID) coordinator.Peer {
			if to == in.id {
				return nil
			}
			return in.linkTo(to)
		},
		OnMissedWrite: func(node ring.NodeID, k key.Key) { in.repair.Missed(node, k) },
		Jitter:        in.rng.duration, Events: in.coordinatorEvents(), StartTTL: in.median.Start, Now: in.median.Now,
	})
	in.repair = repair.New(repair.Config{
		Node: in.id, Store: in.store, Replica: in.replica, Coordinator: in.coord, Clock: clock{in.replica, in}, Table: in.saved.Load, Hash: hash,
		Peer: func(to ring.NodeID) repair.Peer { return in.linkTo(to) }, Slow: in.coord.Slow,
		Jitter: in.rng.duration, TombstoneAge: in.profile.tombstoneAge, Events: in.repairEvents(),
	})
	in.buildChain()
	return in.buildServer()
}

// serve starts the store, the replica, the repairer, the expirer, the ledger and the moves. They run
// until the process ends.
func (in *incarnation) serve() {
	for _, run := range []func(context.Context) error{in.store.Run, in.replica.Run, in.repair.Run, in.runExpirer, in.chain.Ledger.Run, in.runMoves} {
		in.wg.Go(func() { _ = run(in.ctx) })
	}
	if in.onStart != nil {
		in.wg.Go(func() { in.onStart(in) })
	}
	in.coordinators = append(in.coordinators, in.coord)
	in.machine.incarnation.Store(in)
	in.serving.Store(true)
}

// crash ends the given incarnation at once, and restarts the node after a while. If cutPower is true, the host loses
// power, and what was not synced may be lost. Otherwise only the process is killed. crash returns false if the process
// has already ended.
func (m *machine) crash(in *incarnation, cutPower bool) bool {
	if !in.ended.CompareAndSwap(false, true) {
		return false
	}
	m.incarnation.CompareAndSwap(in, nil)
	disk := (*disktest.Disk)(nil)
	if cutPower {
		disk = in.disk.PowerCut()
	} else {
		disk = in.disk.Kill()
	}
	in.cancel()
	if !cutPower || in.rng.chance(300) {
		m.resetSessions(m)
	}
	crashAtCall := 0
	if in.rng.chance(200) {
		crashAtCall = 1 + in.rng.intN(60)
	}
	m.faultTasks.Go(func() {
		m.sleep(in.rng.duration(m.profile.maxDowntime))
		m.start(disk, true, crashAtCall)
	})
	return true
}

// linkTo returns the link to another node.
func (in *incarnation) linkTo(node ring.NodeID) link {
	return link{in, in.pathBetween(in.machine, in.machines[node-1])}
}

func (in *incarnation) fetch(ctx context.Context, from ring.NodeID, k key.Key, _ register.Stamp) (register.Record, io.ReadCloser, error) {
	rec, body, err := in.linkTo(from).Read(ctx, k)
	if body == nil {
		return rec, nil, err
	}
	return rec, body, err
}

// A clock wraps the replica's hybrid clock, so that Stamp blocks while the node is frozen.
type clock struct {
	*replica.Replica
	incarnation *incarnation
}

func (c clock) Stamp(ctx context.Context, above register.Time) (register.Stamp, error) {
	c.incarnation.waitWhileFrozen(ctx)
	return c.Replica.Stamp(ctx, above)
}

// localReplica wraps the node's own replica. It counts the values that are staged (uploaded ahead of their write) and
// unstaged (discarded).
type localReplica struct {
	*replica.Replica
	incarnation *incarnation
}

func (r localReplica) Stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	return r.incarnation.stage(ctx, id, body, size)
}

func (r localReplica) Unstage(v register.Value) { r.incarnation.unstage(v) }

func (in *incarnation) stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	v, err := in.replica.Stage(ctx, id, body, size)
	if err == nil && !v.Stage.IsZero() {
		in.counts.inc("staged")
	}
	return v, err
}

func (in *incarnation) unstage(v register.Value) {
	before := in.store.Status().Staged
	in.replica.Unstage(v)
	if in.store.Status().Staged < before {
		in.counts.inc("unstaged")
	}
}
