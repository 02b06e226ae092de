package peer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	testClusterID = "0123456789abcdef0123456789abcdef"
	testTimeout   = 20 * time.Second
)

// A fakeLocal implements Local by calling its func fields. If a field is nil, the method succeeds with a default
// result.
type fakeLocal struct {
	ask     func(ctx context.Context, k key.Key, m register.Message) (register.Answer, error)
	read    func(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error)
	stage   func(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error)
	unstage func(v register.Value)
	execute func(ctx context.Context, k key.Key, o register.Order) register.Report
	get     func(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error)
	prompt  atomic.Bool
	digests func(from ring.NodeID, req inventory.DigestRequest) (inventory.Digests, error)
	list    func(l inventory.ListRequest) (inventory.Entries, error)
	scan    func(epoch uint64, r inventory.ScanRequest) (inventory.ScanAnswer, error)
	ready   atomic.Bool
	epoch   atomic.Uint64
	copies  atomic.Pointer[health.Report] // the rest of what State returns
	table   []byte
}

func (f *fakeLocal) Ask(ctx context.Context, k key.Key, m register.Message) (register.Answer, error) {
	if f.ask == nil {
		return register.Answer{Reply: register.Shown}, nil
	}
	return f.ask(ctx, k, m)
}

func (f *fakeLocal) Read(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	if f.read == nil {
		return register.Record{}, nil, nil
	}
	return f.read(ctx, k)
}

func (f *fakeLocal) Stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	if f.stage == nil {
		n, err := io.Copy(io.Discard, body)
		return register.Value{Length: n, Stage: id}, err
	}
	return f.stage(ctx, id, body, size)
}

func (f *fakeLocal) Unstage(v register.Value) {
	if f.unstage != nil {
		f.unstage(v)
	}
}

func (f *fakeLocal) Execute(ctx context.Context, k key.Key, o register.Order) register.Report {
	if f.execute == nil {
		return register.Report{}
	}
	return f.execute(ctx, k, o)
}

func (f *fakeLocal) Get(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	if f.get == nil {
		return register.Record{}, nil, nil
	}
	return f.get(ctx, k)
}

func (f *fakeLocal) CanAnswerNow(key.Key, register.Message, bool) bool { return f.prompt.Load() }

func (f *fakeLocal) Digests(_ context.Context, from ring.NodeID, req inventory.DigestRequest) (inventory.Digests, error) {
	if f.digests == nil {
		return inventory.Digests{}, nil
	}
	return f.digests(from, req)
}

func (f *fakeLocal) List(_ context.Context, l inventory.ListRequest) (inventory.Entries, error) {
	if f.list == nil {
		return inventory.Entries{}, nil
	}
	return f.list(l)
}

func (f *fakeLocal) Scan(_ context.Context, epoch uint64, r inventory.ScanRequest) (inventory.ScanAnswer, error) {
	if f.scan == nil {
		return inventory.ScanAnswer{Epoch: epoch}, nil
	}
	return f.scan(epoch, r)
}

func (f *fakeLocal) State() health.Report {
	var s health.Report
	if copies := f.copies.Load(); copies != nil {
		s = *copies
	}
	s.Ready, s.Epoch, s.Clock = f.ready.Load(), f.epoch.Load(), fakeClockTime
	return s
}

// fakeClockTime is the clock reading that every fakeLocal reports.
const fakeClockTime = 4711

func (f *fakeLocal) Table() []byte { return f.table }

// A node is one running instance of a node, listening on a loopback port.
type node struct {
	*Peers
	local        *fakeLocal
	cancelServer func() // ends the server
	done         chan error
}

// A network maps the IDs of a test's nodes to their addresses.
type network struct {
	t testing.TB

	mu        sync.Mutex
	addresses map[ring.NodeID]string
}

func newNetwork(t testing.TB) *network {
	return &network{t: t, addresses: map[ring.NodeID]string{}}
}

func (n *network) address(id ring.NodeID) (string, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	a, known := n.addresses[id]
	return a, known
}

func (n *network) set(id ring.NodeID, address string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.addresses[id] = address
}

// config returns the default configuration of a node.
func (n *network) config(id ring.NodeID, start uint64) Config {
	f := &fakeLocal{}
	f.ready.Store(true)
	f.epoch.Store(1)
	return Config{Cluster: testClusterID, Node: id, Name: id.String(), Version: "test", Start: start, InitialProgress: Progress{Start: start - 1, Epoch: 1}, Address: n.address, Local: f}
}

// start runs a node until the test ends. A restarted node listens at its previous address.
func (n *network) start(c Config) *node {
	n.t.Helper()
	address := "127.0.0.1:0"
	if known, ok := n.address(c.Node); ok {
		address = known
	}
	var l net.Listener
	poll.Until(n.t, testTimeout, func() (err error) {
		l, err = net.Listen("tcp", address)
		return err
	})
	n.set(c.Node, l.Addr().String())
	started := &node{Peers: New(c), done: make(chan error, 1)}
	started.local, _ = c.Local.(*fakeLocal)
	ctx, cancel := context.WithCancel(context.Background())
	started.cancelServer = cancel
	go func() { started.done <- started.Serve(ctx, l) }()
	n.t.Cleanup(func() {
		started.Close()
		started.stop(n.t)
	})
	return started
}

// stop ends the node's server.
func (n *node) stop(t testing.TB) {
	t.Helper()
	n.cancelServer()
	select {
	case err := <-n.done:
		if err != nil {
			t.Errorf("the server ended with %v", err)
		}
		n.done <- nil
	case <-time.After(testTimeout):
		t.Error("timed out waiting for the server to stop")
	}
}

// kill ends the node at once, as a crash of its process would.
func (n *node) kill(t testing.TB) {
	t.Helper()
	n.Peers.drainTimeout = 0
	n.Close()
	n.stop(t)
}

// startPair starts nodes 1 and 2. It returns node 2 and the Peer through which node 1 calls node 2.
func startPair(t testing.TB, change func(c *Config)) (*node, *Peer) {
	t.Helper()
	network := newNetwork(t)
	c := network.config(2, 1)
	if change != nil {
		change(&c)
	}
	server := network.start(c)
	client := network.start(network.config(1, 1))
	return server, waitUp(t, client.To(2))
}

// waitUp waits until a peer is up.
func waitUp(t testing.TB, p *Peer) *Peer {
	t.Helper()
	poll.Until(t, testTimeout, func() error {
		if !p.Up() {
			return fmt.Errorf("%v is not up: %v", p.node, p.link.Load().cause)
		}
		return nil
	})
	return p
}

// A fakeBody is an in-memory body that records whether it was closed.
type fakeBody struct {
	bytes.Reader
	closed atomic.Bool
}

func newFakeBody(b []byte) *fakeBody {
	v := &fakeBody{}
	v.Reset(b)
	return v
}

func (v *fakeBody) Close() error {
	v.closed.Store(true)
	return nil
}

func dataRecord(length int) register.Record {
	s := register.Stamp{Time: 77, Node: 3}
	return register.Record{
		Kind: register.Data, Ballot: s, Version: s, Operation: register.Stamp{Time: 76, Node: 3},
		Metadata: []register.Field{{Name: register.ContentType, Value: "text/plain"}}, Value: register.Value{Length: int64(length), Sum: 5},
	}
}

var errOther = errors.New("something else")
