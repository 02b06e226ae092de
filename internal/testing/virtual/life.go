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
	id    ring.NodeID
	rng   *rng
	life  atomic.Pointer[life] // nil while it is down
	skew  atomic.Int64         // error of its clock, in nanoseconds
	slow  atomic.Bool          // its disk is slow
	full  atomic.Bool          // its disk is full
	lives atomic.Uint64

	mu     sync.Mutex    // guards the field below
	frozen chan struct{} // non-nil while the node is frozen; closed when it resumes
}

// freeze freezes the node for a while.
func (s *machine) freeze(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.frozen != nil {
		return
	}
	s.frozen = make(chan struct{})
	gate := s.frozen
	s.faultTasks.Go(func() {
		s.sleep(d)
		s.unfreeze(gate)
	})
}

func (s *machine) unfreeze(gate chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.frozen == gate {
		s.frozen = nil
		close(gate)
	}
}

func (s *machine) isFrozen() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.frozen != nil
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
	end      context.CancelFunc
	ended    atomic.Bool
	serving  atomic.Bool
	handlers atomic.Int64   // requests from other nodes that are being served
	work     sync.WaitGroup // the goroutines that life.serve starts
}

// waitWhileFrozen blocks while the node is frozen. It returns early if ctx or the node's process ends.
func (l *life) waitWhileFrozen(ctx context.Context) {
	l.mu.Lock()
	gate := l.frozen
	l.mu.Unlock()
	if gate == nil {
		return
	}
	select {
	case <-gate:
	case <-ctx.Done():
	case <-l.ctx.Done():
	}
}

// start starts the node on the given disk. If crashAtCall > 0, the host loses power during recovery, at disk call
// number crashAtCall. The node then starts again.
func (s *machine) start(disk *disktest.Disk, restart bool, crashAtCall int) {
	for {
		if crashAtCall > 0 {
			disk.CrashAfter(crashAtCall)
			crashAtCall = 0
		}
		l := &life{machine: s, disk: disk, rng: newRNG(s.seed, 3, uint64(s.id), s.lives.Add(1))}
		l.ctx, l.end = context.WithCancel(context.Background())
		err := l.build(restart)
		disk.CrashAfter(-1)
		if err == nil && disk.Crashed() {
			err = disktest.ErrCrashed // the crash came in a call whose error was ignored
		}
		if err == nil {
			l.serve()
			return
		}
		l.end()
		if !errors.Is(err, disktest.ErrCrashed) {
			s.fail("%v cannot start: %v", s.id, err)
			return
		}
		s.counts.one(crashInRecovery.String())
		disk = disk.PowerCut()
	}
}

func (l *life) build(again bool) (err error) {
	l.store, err = store.Open(store.Config{
		FS: &slowDisk{l.disk, l}, Partitions: partitions, Locate: locate, Existing: again, Salt: func() uint32 { return uint32(l.rng.upTo(1 << 30)) },
		SegmentBytes: 1 << 20, SegmentEntries: 256, CacheBytes: 64 << 10,
		Events: store.Events{Checkpointed: func(time.Duration, error) { l.counts.one("checkpoints") }},
	})
	if err != nil {
		return err
	}
	l.replica = replica.New(replica.Config{
		Node: l.id, Store: watched{l.store, l.machine}, Epoch: func(key.Key) uint64 { return epoch }, Fetch: l.fetch,
		Wall: func() time.Time { return time.Now().Add(time.Duration(l.skew.Load())) }, Events: l.replicaEvents(),
	})
	table := func() *ring.Table { return l.table }
	l.coord = coordinator.New(coordinator.Config{
		Node: l.id, Local: local{l.replica, l}, Clock: clock{l.replica, l}, Table: table, Hash: hash,
		Peer: func(to ring.NodeID) coordinator.Peer {
			if to == l.id {
				return nil
			}
			return l.to(to)
		},
		Missed: func(node ring.NodeID, k key.Key) { l.repair.Missed(node, k) },
		Jitter: l.rng.within, Events: l.coordinatorEvents(),
	})
	l.repair = repair.New(repair.Config{
		Node: l.id, Store: l.store, Replica: l.replica, Coordinator: l.coord, Clock: clock{l.replica, l}, Table: table, Hash: hash,
		Peer: func(to ring.NodeID) repair.Peer { return l.to(to) }, Busy: func() bool { return l.coord.Status().Operations > 0 }, P99: l.coord.P99,
		Jitter: l.rng.within, Tombstones: l.p.tombstones, Events: l.repairEvents(),
	})
	return nil
}

// serve starts the store, the replica and the repairer. They run until the process ends.
func (l *life) serve() {
	for _, run := range []func(context.Context) error{l.store.Run, l.replica.Run, l.repair.Run} {
		l.work.Go(func() { _ = run(l.ctx) })
	}
	l.machine.life.Store(l)
	l.serving.Store(true)
}

// crash ends the process l at once, and restarts the node after a while. If cutPower is true, the host loses power, and
// what was not synced may be lost. Otherwise only the process is killed. crash returns false if the process has already
// ended.
func (s *machine) crash(l *life, cutPower bool) bool {
	if !l.ended.CompareAndSwap(false, true) {
		return false
	}
	s.life.CompareAndSwap(l, nil)
	disk := (*disktest.Disk)(nil)
	if cutPower {
		disk = l.disk.PowerCut()
	} else {
		disk = l.disk.Kill()
	}
	l.end()
	if !cutPower || l.rng.chance(300) {
		s.reset(s)
	}
	fuse := 0
	if l.rng.chance(200) {
		fuse = 1 + l.rng.upTo(60)
	}
	s.faultTasks.Go(func() {
		s.sleep(l.rng.within(s.p.down))
		s.start(disk, true, fuse)
	})
	return true
}

// to returns the link to another node.
func (l *life) to(node ring.NodeID) link { return link{l, l.between(l.machine, l.machines[node-1])} }

func (l *life) fetch(ctx context.Context, from ring.NodeID, k key.Key, _ register.Stamp) (register.Record, io.ReadCloser, error) {
	rec, body, err := l.to(from).Read(ctx, k)
	if body == nil {
		return rec, nil, err
	}
	return rec, body, err
}

// A clock is the node's clock. Stamp blocks while the node is frozen.
type clock struct {
	*replica.Replica
	life *life
}

func (c clock) Stamp(ctx context.Context, above register.Time) (register.Stamp, error) {
	c.life.waitWhileFrozen(ctx)
	return c.Replica.Stamp(ctx, above)
}

// local wraps the node's own replica to count staged and unstaged values.
type local struct {
	*replica.Replica
	life *life
}

func (o local) Stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	return o.life.stage(ctx, id, body, size)
}

func (o local) Unstage(v register.Value) { o.life.unstage(v) }

func (l *life) stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	v, err := l.replica.Stage(ctx, id, body, size)
	if err == nil && !v.Stage.IsZero() {
		l.counts.one("staged")
	}
	return v, err
}

func (l *life) unstage(v register.Value) {
	before := l.store.Status().Staged
	l.replica.Unstage(v)
	if l.store.Status().Staged < before {
		l.counts.one("unstaged")
	}
}
