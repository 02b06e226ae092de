package repair_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cespare/xxhash/v2"
	"go.uber.org/goleak"

	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/repair"
	"github.com/estorajed/estorajed/internal/replication/replica"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	partitions = 4
	leaves     = 32
)

// A cluster is several nodes in one synctest bubble. Each has an in-memory disk, and holds all partitions.
type cluster struct {
	*testing.T
	table *ring.Table
	nodes []*node
	stop  func() // stops all repairers
}

// A node is a replica, a coordinator and a repairer.
type node struct {
	*replica.Replica
	*coordinator.Coordinator
	*repair.Repairer
	*disk
	id             ring.NodeID
	cluster        *cluster
	down           atomic.Bool
	slow           atomic.Bool  // its clients are served slowly
	rate           atomic.Int64 // the operator's limit
	noHints        atomic.Bool  // this node's repairer gets no hints (notices of missed writes)
	noPurges       atomic.Bool  // purges do not reach this node
	hangPhase      atomic.Int32 // a register.Phase whose messages this node never answers
	learnsToRefuse atomic.Int32 // number of upcoming Learn messages that this node will refuse
	events         repair.Events

	mu      sync.Mutex // guards the fields below
	counts  map[string]int
	replays []repair.ReplayResult
	onMend  func(k key.Key) error
}

func hash(k key.Key) uint64 { return xxhash.Sum64String(string(k)) }

func partition(k key.Key) int { return ring.Partition(hash(k), partitions) }

func newCluster(t *testing.T, n int) *cluster {
	c := &cluster{T: t, table: &ring.Table{Epoch: 3, Sets: make([]ring.Set, partitions)}}
	var ids []ring.NodeID
	for i := range n {
		ids = append(ids, ring.NodeID(i+1))
	}
	for p := range c.table.Sets {
		c.table.Sets[p] = ring.Set{Epoch: 2, Current: ids}
	}
	for _, id := range ids {
		c.nodes = append(c.nodes, c.newNode(id))
	}
	return c
}

func (c *cluster) newNode(id ring.NodeID) *node {
	n := &node{id: id, cluster: c, counts: map[string]int{}}
	n.disk = &disk{keys: map[key.Key]bool{}, damaged: map[key.Key]bool{}, suspects: map[inventory.LeafID]bool{}}
	n.disk.Store = &replicatest.Store{After: n.disk.recordPut}
	n.Replica = replica.New(replica.Config{
		Node: id, Store: n.disk.Store, Epoch: func(key.Key) uint64 { return 2 },
		Fetch: func(ctx context.Context, from ring.NodeID, k key.Key, _ register.Stamp) (register.Record, io.ReadCloser, error) {
			return link{c.nodes[from-1], n}.Read(ctx, k)
		},
	})
	table := func() *ring.Table { return c.table }
	n.Coordinator = coordinator.New(coordinator.Config{
		Node: id, Local: n.Replica, Clock: n.Replica, Table: table, Hash: hash,
		Peer: func(to ring.NodeID) coordinator.Peer { return link{c.nodes[to-1], n} },
		OnMissedWrite: func(target ring.NodeID, k key.Key) {
			if !n.noHints.Load() {
				n.Repairer.Missed(target, k)
			}
		},
	})
	n.events.Key = func(_ context.Context, _ key.Key, cause repair.Cause, result repair.Result, bytes int64, err error) {
		n.addCount(fmt.Sprint(cause, " ", result), 1)
		n.addCount("bytes", int(bytes))
		if err != nil {
			c.Logf("%v: %v: %v", n.id, cause, err)
		}
	}
	n.events.HintsReplayed = n.recordReplay
	n.Repairer = repair.New(repair.Config{
		Node: id, Store: n.disk, Replica: n.Replica, Coordinator: n, Clock: n.Replica, Table: table, Hash: hash, Slow: n.slow.Load, Rate: n.rate.Load,
		Records: func(part int) int64 { return int64(len(n.entries(part))) },
		Peer:    func(to ring.NodeID) repair.Peer { return link{c.nodes[to-1], n} },
		Events:  n.events, Jitter: func(limit time.Duration) time.Duration { return limit / 2 },
	})
	return n
}

func (n *node) addCount(event string, delta int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.counts[event] += delta
}

func (n *node) eventCount(event string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.counts[event]
}

// Mend is a stub for the coordinator's Mend. It calls n.onMend, or fails if the test has not set that function.
func (n *node) Mend(_ context.Context, k key.Key) error {
	n.addCount("mend", 1)
	if n.onMend == nil {
		return errors.New("the other replicas are unreachable")
	}
	return n.onMend(k)
}

// run starts all repairers. They run until c.stop is called.
func (c *cluster) run() {
	ctx, cancel := context.WithCancel(c.Context())
	var wg sync.WaitGroup
	for _, n := range c.nodes {
		wg.Go(func() { _ = n.Repairer.Run(ctx) })
		wg.Go(func() { _ = n.Replica.Run(ctx) })
	}
	c.stop = sync.OnceFunc(func() {
		cancel()
		wg.Wait()
		for _, n := range c.nodes {
			n.Coordinator.Wait()
			for _, w := range n.disk.Violations() {
				c.Error(w)
			}
		}
	})
}

// converged reports whether all nodes return the same digest.
func (c *cluster) converged() bool {
	for _, n := range c.nodes {
		if n.Repairer.Digest() != c.nodes[0].Repairer.Digest() {
			return false
		}
	}
	return true
}

// sleep lets virtual time advance by d.
func (c *cluster) sleep(d time.Duration) { time.Sleep(d) }

func (n *node) put(t testing.TB, k key.Key, value []byte) {
	t.Helper()
	if _, err := n.Write(t.Context(), k, register.Change{Kind: register.Data}, bytes.NewReader(value), int64(len(value))); err != nil {
		t.Fatalf("put of %q: %v", k, err)
	}
}

func (n *node) remove(t testing.TB, k key.Key) {
	t.Helper()
	if _, err := n.Write(t.Context(), k, register.Change{Kind: register.Tombstone}, nil, -1); err != nil {
		t.Fatalf("delete of %q: %v", k, err)
	}
}

// localValue returns the value of a node's own copy, or nil if there is none.
func (n *node) localValue(t testing.TB, k key.Key) []byte {
	t.Helper()
	_, body, err := n.disk.Read(t.Context(), k)
	if err != nil {
		t.Fatal(err)
	}
	if body == nil {
		return nil
	}
	b, err := io.ReadAll(body)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// tombstones counts the tombstones of all nodes.
func (c *cluster) tombstones() (n int) {
	for _, m := range c.nodes {
		for p := range partitions {
			for _, e := range m.entries(p) {
				if e.Kind == register.Tombstone {
					n++
				}
			}
		}
	}
	return n
}

// putRecord writes a record directly to a node's disk, bypassing Paxos.
func (n *node) putRecord(t testing.TB, k key.Key, rec register.Record) {
	t.Helper()
	if err := n.disk.Put(t.Context(), k, 1, rec); err != nil {
		t.Fatal(err)
	}
}

// A link is the connection from one node to another.
type link struct {
	*node
	from *node
}

var errDown = fmt.Errorf("%w: the connection was refused", register.ErrUnreachable)

func (l link) Up() bool    { return !l.down.Load() && !l.from.down.Load() }
func (l link) Ready() bool { return l.Up() }

func (l link) KeepsLineage() bool { return true }

func (l link) Link() health.Link { return health.Link{} }

func (l link) AskAsync(ctx context.Context, k key.Key, m register.Message, deadline time.Time, done func(register.Answer, error)) func() {
	ctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline)
	go func() {
		defer cancel()
		done(l.Ask(ctx, k, m))
	}()
	return cancel
}

func (l link) Ask(ctx context.Context, k key.Key, m register.Message) (register.Answer, error) {
	if !l.Up() {
		return register.Answer{}, errDown
	}
	if m.Phase == register.Purge && l.noPurges.Load() {
		return register.Answer{}, errDown
	}
	l.addCount(m.Phase.String(), 1)
	if l.hangPhase.Load() == int32(m.Phase) {
		<-ctx.Done()
		return register.Answer{}, ctx.Err()
	}
	if m.Phase == register.Learn && l.learnsToRefuse.Add(-1) >= 0 {
		return register.Answer{Reply: register.Refused}, nil
	}
	if m.Phase == register.Learn && !l.cluster.chosen(k, m.Record.Ballot) {
		l.cluster.Errorf("%v was told to learn ballot %v of %q, which no majority holds", l.id, m.Record.Ballot, k)
	}
	a, err := l.Replica.Ask(ctx, k, m)
	if m.Phase == register.Look && a.Clock == 0 {
		// Keep only the fields sent on the wire.
		a.Record = register.Record{Ballot: a.Record.Ballot, Version: a.Record.Version, Kind: a.Record.Kind}
	}
	a.Record.Value.Inline = nil
	return a, err
}

func (l link) Read(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	if !l.Up() {
		return register.Record{}, nil, errDown
	}
	l.addCount("read", 1)
	rec, body, err := l.Replica.Read(ctx, k)
	rec.Value.Inline = nil
	return rec, body, err
}

func (l link) Stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	if !l.Up() {
		return register.Value{}, errDown
	}
	return l.Replica.Stage(ctx, id, body, size)
}

func (l link) Unstage(v register.Value) { l.Replica.Unstage(v) }

func (l link) Execute(ctx context.Context, k key.Key, o register.Order) (register.Report, error) {
	if !l.Up() {
		return register.Report{Err: errDown}, nil
	}
	return l.Coordinator.Execute(ctx, k, o), nil
}

func (l link) Get(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	if !l.Up() {
		return register.Record{}, nil, errDown
	}
	return l.Coordinator.Get(ctx, k)
}

func (l link) Digests(_ context.Context, i inventory.DigestRequest) (inventory.Digests, error) {
	if !l.Up() {
		return inventory.Digests{}, errDown
	}
	l.addCount("digests", 1)
	return l.Repairer.Digests(l.from.id, i), nil
}

func (l link) List(ctx context.Context, listing inventory.ListRequest) (inventory.Entries, error) {
	if !l.Up() {
		return inventory.Entries{}, errDown
	}
	l.addCount("list", 1)
	return l.Repairer.List(ctx, listing)
}

// chosen reports whether a majority of the nodes holds k at the given ballot.
func (c *cluster) chosen(k key.Key, ballot register.Stamp) bool {
	n := 0
	for _, other := range c.nodes {
		rec, _, err := other.disk.Store.Read(context.Background(), k)
		if err == nil && rec.Ballot == ballot {
			n++
		}
	}
	return n > len(c.nodes)/2
}

// withCluster runs a test in a synctest bubble, on a cluster of n nodes whose repairers are already running.
func withCluster(t *testing.T, n int, test func(t *testing.T, c *cluster)) {
	withClusterSetup(t, n, func(*cluster) {}, test)
}

// withClusterSetup is like withCluster, but calls setup on the cluster before starting it.
func withClusterSetup(t *testing.T, n int, setup func(c *cluster), test func(t *testing.T, c *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, n)
		setup(c)
		c.run()
		defer c.stop()
		test(t, c)
	})
}
