package peer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// startProxiedPair is like startPair, with a proxy between node 1 and node 2. It also records why node 1's sessions
// end.
func startProxiedPair(t *testing.T) (*node, *Peer, *proxy, *downRecorder) {
	t.Helper()
	network := newNetwork(t)
	server := network.start(network.config(2, 1))
	direct, _ := network.address(2)
	px := newProxy(t, direct)
	seen := &downRecorder{}
	c := network.config(1, 1)
	c.Address = func(id ring.NodeID) (string, bool) {
		if id == 2 {
			return px.address(), true
		}
		return network.address(id)
	}
	c.Events.Down = seen.record
	return server, waitUp(t, network.start(c).To(2)), px, seen
}

// downRecorder records the reasons for which sessions ended.
type downRecorder struct {
	mu      sync.Mutex
	reasons []string
}

func (d *downRecorder) record(_ ring.NodeID, reason string, _ error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.reasons = append(d.reasons, reason)
}

func (d *downRecorder) String() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return fmt.Sprint(d.reasons)
}

// sendBlockedRequests sends n requests that stay unanswered, and returns the channel of their errors.
func sendBlockedRequests(t *testing.T, server *node, peer *Peer, n int) <-chan error {
	t.Helper()
	began, _ := blockAsks(server)
	errs := make(chan error, n)
	for range n {
		go func() {
			_, err := peer.Ask(context.Background(), "k", register.Message{Phase: register.Accept, Record: fullRecord(register.Value{})})
			errs <- err
		}()
	}
	for range n {
		<-began
	}
	return errs
}

// checkLost checks the errors of requests that were sent before the peer went down.
func checkLost(t *testing.T, errs <-chan error) {
	t.Helper()
	for range cap(errs) {
		select {
		case err := <-errs:
			down, ok := errors.AsType[*DownError](err)
			if !ok || down.Node != ring.NodeID(2).String() || down.Cause == nil || down.Since.IsZero() {
				t.Errorf("got error %v, want a DownError for node 2 with a cause and a time", err)
			}
			if _, nothing := errors.AsType[*register.NotWrittenError](err); nothing || errors.Is(err, register.ErrUnreachable) {
				t.Errorf("a request was sent, but its error says that it was not: %v", err)
			}
		case <-time.After(testTimeout):
			t.Fatal("a request is still waiting for a peer that is down")
		}
	}
}

// checkUnreachable checks that requests to a peer that is down fail at once.
func checkUnreachable(t *testing.T, peer *Peer) {
	t.Helper()
	_, err := peer.Ask(t.Context(), "k", register.Message{Phase: register.Accept, Record: fullRecord(register.Value{})})
	if _, nothing := errors.AsType[*register.NotWrittenError](err); !nothing || !errors.Is(err, register.ErrUnreachable) {
		t.Errorf("Ask returned %v, want a DownError for an unsent request", err)
	}
	if down, ok := errors.AsType[*DownError](err); !ok || down.Node != peer.name() || down.Cause == nil {
		t.Errorf("Ask returned %v, want a DownError for an unsent request", err)
	}
	if _, _, err := peer.Read(t.Context(), "k"); !errors.Is(err, register.ErrUnreachable) {
		t.Errorf("Read returned %v, want ErrUnreachable", err)
	}
	if _, err := peer.Stage(t.Context(), stampAt(1, 1), nil, 0); !errors.Is(err, register.ErrUnreachable) {
		t.Errorf("Stage returned %v, want ErrUnreachable", err)
	}
	if r, err := peer.Execute(t.Context(), "k", register.Order{}); err != nil || r.Sent || !errors.Is(r.Err, register.ErrUnreachable) {
		t.Errorf("Execute = %v, %v; want a report with ErrUnreachable and nothing sent", r, err)
	}
	if _, err := peer.Table(t.Context()); !errors.Is(err, register.ErrUnreachable) {
		t.Errorf("Table returned %v, want ErrUnreachable", err)
	}
	peer.Unstage(register.Value{Stage: stampAt(1, 1)})
	if peer.Up() || peer.Ready() {
		t.Error("the peer counts as up or ready, want down")
	}
}

func TestTimedSilentPeerGoesDownWithinASecond(t *testing.T) {
	server, peer, px, seen := startProxiedPair(t)
	errs := sendBlockedRequests(t, server, peer, 100)
	px.setSilent(true)
	began := time.Now()
	checkLost(t, errs)
	if took := time.Since(began); took < DownAfter/2 || took > 2*DownAfter {
		t.Errorf("detecting the failure took %v, which is outside the expected range", took)
	}
	checkUnreachable(t, peer)
	if got := seen.String(); got != "[silent]" {
		t.Errorf("sessions ended for unexpected reasons: %v", got)
	}
	px.setSilent(false)
	waitUp(t, peer)
}

func TestTimedBrokenConnectionIsNoticedAtOnce(t *testing.T) {
	server, peer, px, seen := startProxiedPair(t)
	errs := sendBlockedRequests(t, server, peer, 100)
	began := time.Now()
	px.cut()
	checkLost(t, errs)
	if took := time.Since(began); took > DownAfter/2 {
		t.Errorf("detecting the failure took %v, which is outside the expected range", took)
	}
	waitUp(t, peer)
	if got := seen.String(); got != "[broken]" {
		t.Errorf("sessions ended for unexpected reasons: %v", got)
	}
}

func TestBrokenConnectionCancelsPendingWork(t *testing.T) {
	server, peer, px, _ := startProxiedPair(t)
	began, ended := blockAsks(server)
	go func() { _, _ = peer.Ask(context.Background(), "k", register.Message{Phase: register.Look}) }()
	<-began
	px.cut()
	<-ended
}

func TestTimedRestartedPeerIsUsedAgainSoon(t *testing.T) {
	network := newNetwork(t)
	client := network.start(network.config(1, 1))
	server := network.start(network.config(2, 1))
	peer := waitUp(t, client.To(2))
	for start := range uint64(5) {
		server.kill(t)
		poll.Until(t, testTimeout, func() error {
			if peer.Up() {
				return errors.New("the peer still counts as up")
			}
			return nil
		})
		checkUnreachable(t, peer)
		server = network.start(network.config(2, start+2))
		began := time.Now()
		waitUp(t, peer)
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("reconnecting took %v, want at most 2s", took)
		}
		if got := peer.link.Load().start; got != start+2 {
			t.Errorf("the connected peer has incarnation number %d, want %d", got, start+2)
		}
	}
}

// The state of the largest ring's copies is longer than a handshake may be.
func TestHeartbeatsCarryStateOfCopies(t *testing.T) {
	network := newNetwork(t)
	server := network.start(network.config(2, 1))
	last := ring.NewPartitions([]int{ring.PartitionsMax - 1})
	server.local.copies.Store(&health.Report{Full: true, Incomplete: last, Damaged: last, Unreachable: []ring.NodeID{3, 4}})
	peer := waitUp(t, network.start(network.config(1, 1)).To(2))
	poll.Until(t, testTimeout, func() error {
		if r := peer.status().Report; !r.Full || r.Incomplete != last || r.Damaged != last || !slices.Equal(r.Unreachable, []ring.NodeID{3, 4}) {
			return fmt.Errorf("full: %v; %d incomplete, %d damaged; unreachable: %v", r.Full, r.Incomplete.Len(), r.Damaged.Len(), r.Unreachable)
		}
		return nil
	})
}

func TestHeartbeatsCarryStateOfNode(t *testing.T) {
	var clock atomic.Uint64
	network := newNetwork(t)
	server := network.start(network.config(2, 1))
	clientConfig := network.config(1, 1)
	clientConfig.OnPeerState = func(s health.Report) { clock.Store(uint64(s.Clock)) }
	peer := waitUp(t, network.start(clientConfig).To(2))
	server.local.epoch.Store(7)
	server.local.ready.Store(false)
	poll.Until(t, testTimeout, func() error {
		if s := peer.status(); !s.Up || s.Ready || s.Epoch != 7 || s.RTT == 0 || !peer.Up() || peer.Ready() {
			return fmt.Errorf("unexpected peer status %+v", s)
		}
		return nil
	})
	server.local.ready.Store(true)
	poll.Until(t, testTimeout, func() error {
		if !peer.Ready() {
			return errors.New("the peer still counts as not ready")
		}
		return nil
	})
	if s := peer.status(); s.Node != 2 || !s.Up || time.Since(s.Since) > testTimeout {
		t.Errorf("unexpected peer status %+v", s)
	}
	if got := clock.Load(); got != uint64(fakeClockTime) {
		t.Errorf("the peer's clock is %d, want %d", got, fakeClockTime)
	}
}

func TestTimedHeartbeatsOvertakeQueuedMessages(t *testing.T) {
	server, peer, _, seen := startProxiedPair(t)
	blockAsks(server)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	long := fullRecord(register.Value{Length: register.InlineMax, Inline: make([]byte, register.InlineMax)})
	for range 2000 { // more bytes than fit into all flow-control windows and queues
		wg.Go(func() {
			_, _ = peer.Ask(ctx, "k", register.Message{Phase: register.Accept, Record: long})
		})
	}
	end := time.Now().Add(3 * DownAfter)
	poll.Until(t, testTimeout, func() error {
		if time.Now().Before(end) {
			return errors.New("not yet")
		}
		return nil
	})
	if got := seen.String(); got != "[]" {
		t.Errorf("the peer went down (%v), want it to stay up", got)
	}
	cancel()
	wg.Wait()
}

func TestTimedSlowPeerDoesNotDelayOthers(t *testing.T) {
	network := newNetwork(t)
	client := network.start(network.config(1, 1))
	slow, quick := network.start(network.config(2, 1)), network.start(network.config(3, 1))
	toSlow, toQuick := waitUp(t, client.To(2)), waitUp(t, client.To(3))
	errs := sendBlockedRequests(t, slow, toSlow, 500)
	quick.local.ask = nil
	for range 100 {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		if _, err := toQuick.Ask(ctx, "k", register.Message{Phase: register.Look}); err != nil {
			t.Errorf("Ask to the fast peer failed: %v", err)
		}
		cancel()
	}
	client.Close()
	for range cap(errs) {
		if err := <-errs; err == nil {
			t.Error("an unanswered request succeeded; want an error")
		}
	}
}

func TestClosedPeersAreUnreachable(t *testing.T) {
	server, peer := startPair(t, nil)
	errs := sendBlockedRequests(t, server, peer, 10)
	peer.peers.Close()
	checkLost(t, errs)
	checkUnreachable(t, peer)
	if late := peer.peers.To(2); late.Up() {
		t.Error("the peer is up again after Close")
	}
}

func TestOnlyOtherKnownNodesArePeers(t *testing.T) {
	network := newNetwork(t)
	n := network.start(network.config(1, 1))
	if n.To(1) != nil || n.To(9) != nil {
		t.Error("To returned a peer for the local node or an unknown node, want nil")
	}
	network.set(9, "127.0.0.1:1")
	if peer := n.To(9); peer == nil || n.To(9) != peer {
		t.Error("To did not return the same non-nil peer on each call for a known node")
	}
	checkUnreachable(t, n.To(9))
	if list := n.Status(); len(list) != 1 || list[0].Node != 9 || list[0].Up || n.To(9).link.Load().cause == nil {
		t.Errorf("unexpected peer status %+v", list)
	}
}

func TestCancelledContextSendsNoRequest(t *testing.T) {
	server, peer := startPair(t, nil)
	server.local.ask = func(context.Context, key.Key, register.Message) (register.Answer, error) {
		t.Error("the server received a request whose context was already cancelled")
		return register.Answer{}, nil
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := peer.Ask(ctx, "k", register.Message{Phase: register.Accept, Record: fullRecord(register.Value{})})
	if _, nothing := errors.AsType[*register.NotWrittenError](err); !nothing || !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if r, err := peer.Execute(ctx, "k", register.Order{}); err != nil || r.Sent || !errors.Is(r.Err, register.ErrUnreachable) || !errors.Is(r.Err, context.Canceled) {
		t.Error(r, err)
	}
}

func TestBusyNodeAllowsLongerSilence(t *testing.T) {
	for _, tc := range []struct {
		name             string
		delay, rtt, want time.Duration
	}{
		{"idle", 0, 0, DownAfter},
		{"under load, within a second", 10 * time.Millisecond, 50 * time.Millisecond, 850 * time.Millisecond},
		{"thousands of clients at once", 100 * time.Millisecond, 300 * time.Millisecond, 2 * time.Second},
		{"capped at the maximum", time.Minute, time.Minute, downAfterMax},
	} {
		if got := silenceTimeout(tc.delay, tc.rtt); got != tc.want {
			t.Errorf("%s: %v, want %v", tc.name, got, tc.want)
		}
	}
}
