package coordinator_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/replica"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
	"github.com/estorajed/estorajed/internal/testing/seeds"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A cluster is several nodes in one process, each with an in-memory store.
type cluster struct {
	testing.TB
	table  atomic.Pointer[ring.Table]
	nodes  []*member
	jitter *rng
}

// A member is one node of a cluster, with the faults that the test has chosen for it.
type member struct {
	*replica.Replica
	*coordinator.Coordinator
	id              ring.NodeID
	store           *replicatest.Store
	down            atomic.Bool // messages to this node fail with an error
	knownDown       atomic.Bool // the others know that this node is down
	cutFrom         *member     // the link between that node and this one is down, and both know it
	dropsMessages   atomic.Bool // messages to this node get no answer if shouldDrop(m) returns true
	shouldDrop      func(m register.Message) bool
	resets          bool                          // a dropped message fails at once, as when its connection breaks
	chunkTime       atomic.Int64                  // how long an upload to this node takes for 64 KiB, on a link that all uploads share
	uplink          chan struct{}                 // held during that time
	gets            atomic.Int32                  // reads that were forwarded to this node
	alwaysContended bool                          // RecentlyWritten always returns true, as if every key were contended
	predictsNoWait  bool                          // CanAnswerNow predicts an immediate answer to every Look and Prepare
	reportDelay     time.Duration                 // how long this node delays its report on a delegated write
	dieOn           func(m register.Message) bool // if set, this node dies on sending a message that matches
	dead            chan struct{}                 // closed when this node has died
	dieOnce         sync.Once
	delegated       sync.WaitGroup // operations that other nodes have delegated to this one
	jitter          *rng           // varies the delays; all members share it
	rng             *rng           // if set, injects random faults into accepts, delegated writes and reports

	delay        time.Duration // mean time that a message to or from this node takes
	link         health.Link   // what the others know of the way to this node
	firstRelease bool          // KeepsLineage returns false, as for a node that runs the first release
}

// An rng decides at random when to inject a fault.
type rng struct {
	disabled atomic.Bool

	mu sync.Mutex
	*rand.Rand
}

// shouldFail reports whether to inject a fault, which happens with the given probability in percent. It returns false
// if r is nil or r.disabled is set.
func (r *rng) shouldFail(percent int) bool {
	if r == nil || r.disabled.Load() {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.IntN(100) < percent
}

// upTo returns a random duration below limit.
func (r *rng) upTo(limit time.Duration) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Duration(r.Int64N(int64(limit)))
}

var errLost = errors.New("the connection was reset")

var errDown = fmt.Errorf("%w: the connection was refused", register.ErrUnreachable)

// newCluster makes n nodes, which all hold every key.
func newCluster(t testing.TB, n int, configure func(i int, c *coordinator.Config, s *replicatest.Store)) *cluster {
	return newWideCluster(t, n, n, configure)
}

// newWideCluster makes n nodes. Nodes 1 to numReplicas hold every key, and the rest hold none.
func newWideCluster(t testing.TB, n, numReplicas int, configure func(i int, c *coordinator.Config, s *replicatest.Store)) *cluster {
	c := &cluster{TB: t, jitter: &rng{Rand: rand.New(rand.NewPCG(seeds.First(t), 0))}}
	c.table.Store(&ring.Table{Epoch: 1, Sets: make([]ring.Set, 4)})
	var replicas []ring.NodeID
	for i := range numReplicas {
		replicas = append(replicas, ring.NodeID(i+1))
	}
	for p := range c.table.Load().Sets {
		c.table.Load().Sets[p] = ring.Set{Epoch: 1, Current: replicas}
	}
	for i := range n {
		m := &member{id: ring.NodeID(i + 1), store: &replicatest.Store{}, alwaysContended: true, jitter: c.jitter, dead: make(chan struct{}), uplink: make(chan struct{}, 1)}
		m.shouldDrop = func(register.Message) bool { return true }
		connect := func(node ring.NodeID) remote { return remote{c.nodes[node-1], m} }
		config := coordinator.Config{
			Node:    m.id,
			Table:   func() *ring.Table { return c.table.Load() },
			Hash:    func(k key.Key) uint64 { return uint64(len(k)) << 60 },
			Peer:    func(node ring.NodeID) coordinator.Peer { return connect(node) },
			OwnLink: func() health.Link { return health.Link{Remoteness: m.link.Remoteness, SlowSync: m.SlowSync()} },
		}
		if configure != nil {
			configure(i, &config, m.store)
		}
		m.Replica = replica.New(replica.Config{
			Node: m.id, Store: m.store, Epoch: func(key.Key) uint64 { return c.table.Load().Sets[0].Epoch },
			Fetch: func(ctx context.Context, from ring.NodeID, k key.Key, _ register.Stamp) (register.Record, io.ReadCloser, error) {
				return connect(from).Read(ctx, k)
			},
		})
		config.Local, config.Clock = remote{m, m}, m.Replica
		m.Coordinator = coordinator.New(config)
		c.nodes = append(c.nodes, m)
	}
	t.Cleanup(func() {
		c.waitIdle()
		for _, m := range c.nodes {
			for _, w := range m.store.Violations() {
				t.Error(w)
			}
		}
	})
	return c
}

// waitIdle waits until all messages have arrived. Call it before damaging a copy, or a late accept may overwrite the
// damage.
func (c *cluster) waitIdle() {
	for _, m := range c.nodes {
		m.delegated.Wait()
		m.Wait()
	}
}

func (m *member) die() { m.dieOnce.Do(func() { close(m.dead) }) }

func (m *member) isDead() bool {
	select {
	case <-m.dead:
		return true
	default:
		return false
	}
}

// remote is the connection from one member to another, or to itself.
type remote struct {
	*member
	from *member
}

func (r remote) Up() bool { return !r.knownDown.Load() && !r.isCut() }

func (r remote) isCut() bool { return r.cutFrom == r.from || r.from.cutFrom == r.member }

func (r remote) Ready() bool { return true }

func (r remote) KeepsLineage() bool { return !r.firstRelease }

func (r remote) Link() health.Link {
	l := r.link
	l.SlowSync = r.SlowSync()
	return l
}

// simulateDelay simulates the network delay between the two nodes.
func (r remote) simulateDelay() {
	if d := max(r.delay, r.from.delay); d > 0 && r.from != r.member {
		<-time.After(d/2 + r.jitter.upTo(d))
	}
}

func (r remote) Why() string { return "down for 40s" }

// checkReachable decides whether a message arrives. If the sender is dead, the call waits until ctx ends. If the
// receiver is dead or down, the call fails at once.
func (r remote) checkReachable(ctx context.Context) error {
	switch {
	case r.from.isDead():
		<-ctx.Done()
		return ctx.Err()
	case r.down.Load() || r.isDead() || r.isCut():
		return errDown
	}
	return nil
}

func (r remote) AskAsync(ctx context.Context, k key.Key, m register.Message, deadline time.Time, done func(register.Answer, error)) func() {
	ctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline)
	go func() {
		defer cancel()
		done(r.Ask(ctx, k, m))
	}()
	return cancel
}

func (r remote) Ask(ctx context.Context, k key.Key, m register.Message) (register.Answer, error) {
	r.simulateDelay()
	defer r.simulateDelay()
	if r.from.dieOn != nil && r.from.dieOn(m) {
		r.from.die()
	}
	if err := r.checkReachable(ctx); err != nil {
		return register.Answer{}, err
	}
	if r.dropsMessages.Load() && r.shouldDrop(m) {
		if r.resets {
			return register.Answer{}, errLost
		}
		<-ctx.Done()
		return register.Answer{}, ctx.Err()
	}
	if r.from != r.member && m.Phase == register.Accept && r.rng.shouldFail(10) {
		if r.rng.shouldFail(50) {
			_, _ = r.Replica.Ask(ctx, k, m)
		}
		return register.Answer{}, errLost
	}
	if m.Phase == register.Look && r.from != r.member {
		a, err := r.Replica.Ask(ctx, k, m)
		a.Record = register.Record{Ballot: a.Record.Ballot, Version: a.Record.Version, Kind: a.Record.Kind} // as on the wire
		return a, err
	}
	return r.Replica.Ask(ctx, k, m)
}

// CanAnswerNow reports whether m will probably be answered at once. It returns false on a node that may die, because a
// dead node's call to its own replica blocks. predictsNoWait overrides this.
func (r remote) CanAnswerNow(k key.Key, m register.Message, withValue bool) bool {
	return r.from.predictsNoWait && m.Phase <= register.Prepare || r.from.dieOn == nil && !r.from.isDead() && r.Replica.CanAnswerNow(k, m, withValue)
}

func (r remote) RecentlyWritten(k key.Key, window time.Duration) bool {
	return r.from.alwaysContended || r.Replica.RecentlyWritten(k, window)
}

func (r remote) Read(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	if err := r.checkReachable(ctx); err != nil {
		return register.Record{}, nil, err
	}
	return r.Replica.Read(ctx, k)
}

func (r remote) Stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	if err := r.checkReachable(ctx); err != nil {
		return register.Value{}, err
	}
	return r.Replica.Stage(ctx, id, slowBody{body, r.member}, size)
}

// A slowBody arrives at the pace of a member's link, until that member is down.
type slowBody struct {
	io.Reader
	to *member
}

func (b slowBody) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	if d := time.Duration(b.to.chunkTime.Load()); d > 0 && n > 0 {
		b.to.uplink <- struct{}{}
		<-time.After(d * time.Duration(n) / (64 << 10))
		<-b.to.uplink
	}
	if b.to.down.Load() {
		return 0, errLost
	}
	return n, err
}

func (r remote) Execute(ctx context.Context, k key.Key, o register.Order) (register.Report, error) {
	r.simulateDelay()
	defer r.simulateDelay()
	if err := r.checkReachable(ctx); err != nil {
		return register.Report{Err: err}, nil
	}
	if r.rng.shouldFail(10) {
		return register.Report{}, errLost
	}
	dropReport := r.rng.shouldFail(15)
	reports := make(chan register.Report, 1)
	r.delegated.Go(func() {
		if r.rng.shouldFail(10) {
			<-time.After(3 * time.Second)
		}
		report := r.Coordinator.Execute(ctx, k, o)
		if r.reportDelay > 0 {
			<-time.After(r.reportDelay)
		}
		reports <- report
	})
	select {
	case report := <-reports:
		if dropReport {
			return register.Report{}, errLost
		}
		return report, nil
	case <-r.dead:
		return register.Report{}, errLost
	case <-ctx.Done():
		return register.Report{}, ctx.Err()
	}
}

func (r remote) Get(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	if err := r.checkReachable(ctx); err != nil {
		return register.Record{}, nil, err
	}
	if r.dropsMessages.Load() {
		<-ctx.Done()
		return register.Record{}, nil, ctx.Err()
	}
	r.gets.Add(1)
	return r.Coordinator.Get(ctx, k)
}

func (r remote) Mend(ctx context.Context, k key.Key, runRound func(ctx context.Context) (register.MendResult, error)) error {
	return r.Replica.Mend(ctx, k, runRound)
}

var (
	put       = register.Change{Kind: register.Data}
	del       = register.Change{Kind: register.Tombstone}
	putAbsent = register.Change{Kind: register.Data, Condition: register.Condition{IfNoneMatch: register.Tags{Sent: true, Any: true}}}
)

func (m *member) put(ctx context.Context, k key.Key, value string) (register.Outcome, error) {
	return m.Write(ctx, k, put, strings.NewReader(value), int64(len(value)))
}

func (m *member) mustPut(t testing.TB, k key.Key, value string) register.Outcome {
	t.Helper()
	o, err := m.put(t.Context(), k, value)
	if err != nil {
		t.Fatalf("put of %q: %v", k, err)
	}
	return o
}

// expect checks that reading k through m returns the given value. An empty value also matches a missing key.
func (m *member) expect(t testing.TB, k key.Key, value string) register.Record {
	t.Helper()
	rec, body, err := m.Coordinator.Read(t.Context(), k, false)
	if err != nil {
		t.Fatalf("read of %q: %v", k, err)
	}
	got := ""
	if body != nil {
		defer body.Close()
		b, err := io.ReadAll(body)
		if err != nil {
			t.Fatal(err)
		}
		got = string(b)
	}
	if got != value || rec.Present() != (body != nil) {
		t.Fatalf("read of %q gives %.20q (%+v), want %.20q", k, got, rec, value)
	}
	return rec
}

type errReader struct{ err error }

func (r errReader) Read([]byte) (int, error) { return 0, r.err }
