package virtual

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/coordinator"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/repair"
	"github.com/estorajed/estorajed/internal/replica"
	"github.com/estorajed/estorajed/internal/ring"
	"github.com/estorajed/estorajed/internal/store"
	"github.com/estorajed/estorajed/internal/store/disktest"
)

// A machine is one node of the cluster. It holds the state that survives restarts.
type machine struct {
	*world
	id        ring.NodeID
	rng       *rng
	life      atomic.Pointer[life] // nil while it is down
	skew      atomic.Int64         // how far its clock is off, in nanoseconds
	slowSyncs atomic.Bool          // its disk is slow
	noSpace   atomic.Bool          // its disk is full
	starts    atomic.Uint64

	mu     sync.Mutex    // guards the field below
	frozen chan struct{} // non-nil while the node is frozen; closed when it resumes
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

// A life is one run of a node's process, from start to stop or crash.
type life struct {
	*machine
	rng     *rng
	disk    *disktest.Disk
	store   *store.Store
	replica *replica.Replica
	coord   *coordinator.Coordinator
	repair  *repair.Repairer

	ctx      context.Context // ends when the process does
	cancel   context.CancelFunc
	ended    atomic.Bool
	serving  atomic.Bool
	handlers atomic.Int64   // requests from other nodes that are being served
	wg       sync.WaitGroup // the goroutines that life.serve starts
}

// waitWhileFrozen blocks while the node is frozen. It returns early if ctx ends or the node's process exits.
func (l *life) waitWhileFrozen(ctx context.Context) {
	l.mu.Lock()
	resumed := l.frozen
	l.mu.Unlock()
	if resumed == nil {
		return
	}
	select {
	case <-resumed:
	case <-ctx.Done():
	case <-l.ctx.Done():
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
		l := &life{machine: m, disk: disk, rng: newRNG(m.seed, 3, uint64(m.id), m.starts.Add(1))}
		l.ctx, l.cancel = context.WithCancel(context.Background())
		err := l.build(restart)
		disk.CrashAfter(-1)
		if err == nil && disk.Crashed() {
			err = disktest.ErrCrashed // the crash came in a call whose error was ignored
		}
		if err == nil {
			l.serve()
			return
		}
		l.cancel()
		if !errors.Is(err, disktest.ErrCrashed) {
			m.fail("%v cannot start: %v", m.id, err)
			return
		}
		m.counts.inc(crashInRecovery.String())
		disk = disk.PowerCut()
	}
}

func (l *life) build(restart bool) (err error) {
	l.store, err = store.Open(store.Config{
		FS: &slowDisk{l.disk, l}, Partitions: partitions, Locate: locate, Existing: restart, Salt: func() uint32 { return uint32(l.rng.intN(1 << 30)) },
		SegmentBytes: 1 << 20, SegmentEntries: 256, CacheBytes: 64 << 10,
		Events: store.Events{Checkpointed: func(time.Duration, error) { l.counts.inc("checkpoints") }},
	})
	if err != nil {
		return err
	}
	l.replica = replica.New(replica.Config{
		Node: l.id, Store: checkedStore{l.store, l.machine}, Epoch: func(key.Key) uint64 { return epoch }, Fetch: l.fetch,
		WallClock: func() time.Time { return time.Now().Add(time.Duration(l.skew.Load())) }, Events: l.replicaEvents(),
	})
	table := func() *ring.Table { return l.table }
	l.coord = coordinator.New(coordinator.Config{
		Node: l.id, Local: localReplica{l.replica, l}, Clock: clock{l.replica, l}, Table: table, Hash: hash,
		Peer: func(to ring.NodeID) coordinator.Peer {
			if to == l.id {
				return nil
			}
			return l.linkTo(to)
		},
		OnMissedWrite: func(node ring.NodeID, k key.Key) { l.repair.Missed(node, k) },
		Jitter:        l.rng.duration, Events: l.coordinatorEvents(),
	})
	l.repair = repair.New(repair.Config{
		Node: l.id, Store: l.store, Replica: l.replica, Coordinator: l.coord, Clock: clock{l.replica, l}, Table: table, Hash: hash,
		Peer: func(to ring.NodeID) repair.Peer { return l.linkTo(to) }, Busy: func() bool { return l.coord.Status().Operations > 0 }, P99: l.coord.P99,
		Jitter: l.rng.duration, TombstoneAge: l.profile.tombstoneAge, Events: l.repairEvents(),
	})
	return nil
}

// serve starts the store, the replica and the repairer. They run until the process ends.
func (l *life) serve() {
	for _, run := range []func(context.Context) error{l.store.Run, l.replica.Run, l.repair.Run} {
		l.wg.Go(func() { _ = run(l.ctx) })
	}
	l.machine.life.Store(l)
	l.serving.Store(true)
}

// crash ends the process l at once, and restarts the node after a while. If cutPower is true, the host loses power, and
// what was not synced may be lost. Otherwise only the process is killed. crash returns false if the process has already
// ended.
func (m *machine) crash(l *life, cutPower bool) bool {
	if !l.ended.CompareAndSwap(false, true) {
		return false
	}
	m.life.CompareAndSwap(l, nil)
	disk := (*disktest.Disk)(nil)
	if cutPower {
		disk = l.disk.PowerCut()
	} else {
		disk = l.disk.Kill()
	}
	l.cancel()
	if !cutPower || l.rng.chance(300) {
		m.resetSessions(m)
	}
	crashAtCall := 0
	if l.rng.chance(200) {
		crashAtCall = 1 + l.rng.intN(60)
	}
	m.faultTasks.Go(func() {
		m.sleep(l.rng.duration(m.profile.maxDowntime))
		m.start(disk, true, crashAtCall)
	})
	return true
}

// linkTo returns the link to another node.
func (l *life) linkTo(node ring.NodeID) link {
	return link{l, l.pathBetween(l.machine, l.machines[node-1])}
}

func (l *life) fetch(ctx context.Context, from ring.NodeID, k key.Key, _ register.Stamp) (register.Record, io.ReadCloser, error) {
	rec, body, err := l.linkTo(from).Read(ctx, k)
	if body == nil {
		return rec, nil, err
	}
	return rec, body, err
}

// A clock wraps the replica's hybrid clock, so that Stamp blocks while the node is frozen.
type clock struct {
	*replica.Replica
	life *life
}

func (c clock) Stamp(ctx context.Context, above register.Time) (register.Stamp, error) {
	c.life.waitWhileFrozen(ctx)
	return c.Replica.Stamp(ctx, above)
}

// localReplica wraps the node's own replica to count staged and unstaged values.
type localReplica struct {
	*replica.Replica
	life *life
}

func (r localReplica) Stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	return r.life.stage(ctx, id, body, size)
}

func (r localReplica) Unstage(v register.Value) { r.life.unstage(v) }

func (l *life) stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	v, err := l.replica.Stage(ctx, id, body, size)
	if err == nil && !v.Stage.IsZero() {
		l.counts.inc("staged")
	}
	return v, err
}

func (l *life) unstage(v register.Value) {
	before := l.store.Status().Staged
	l.replica.Unstage(v)
	if l.store.Status().Staged < before {
		l.counts.inc("unstaged")
	}
}
