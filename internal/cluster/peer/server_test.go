package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// refusalRecorder counts what a node refused, by reason.
type refusalRecorder struct {
	mu      sync.Mutex
	reasons map[string]int
	texts   []string
}

func (r *refusalRecorder) record(reason, from, text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.reasons == nil {
		r.reasons = map[string]int{}
	}
	r.reasons[reason]++
	r.texts = append(r.texts, from+": "+text)
}

func (r *refusalRecorder) count(reason string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.reasons[reason]
}

func (r *refusalRecorder) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return fmt.Sprintf("%v %q", r.reasons, r.texts)
}

func (r *refusalRecorder) await(t *testing.T, reason string) {
	t.Helper()
	poll.Until(t, testTimeout, func() error {
		if r.count(reason) == 0 {
			return fmt.Errorf("no refusal with reason %q; got %v", reason, r)
		}
		return nil
	})
}

// rawClient returns a raw gRPC client for node 2, which lets a test violate the protocol. The returned context carries
// the handshake, if there is one.
func rawClient(t *testing.T, network *network, handshake *wire.Hello) (wire.PeerClient, context.Context) {
	t.Helper()
	address, _ := network.address(2)
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(noCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallSendMsgSize(64<<20)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	if handshake != nil {
		ctx = metadata.NewOutgoingContext(ctx, encodeHandshake(handshake))
	}
	return wire.NewPeerClient(conn), ctx
}

// startRecordingServer starts node 2 and records its refusals. It also returns a valid Hello from node 1.
func startRecordingServer(t *testing.T) (*network, *refusalRecorder, *wire.Hello) {
	t.Helper()
	seen := &refusalRecorder{}
	network := newNetwork(t)
	c := network.config(2, 1)
	c.Events.Refused = seen.record
	var counts [KindFetch + 1]atomic.Int64
	c.Events.Message = func(k Kind, _ bool) { counts[k].Add(1) } // like the metrics, this panics for unknown kinds
	network.start(c)
	network.set(1, "127.0.0.1:1")
	return network, seen, &wire.Hello{Version: Version, Cluster: testClusterID, Node: 1, Start: 1, To: 2}
}

func TestGarbageOnPortIsRefused(t *testing.T) {
	network, seen, _ := startRecordingServer(t)
	address, _ := network.address(2)
	random := make([]byte, 4096)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random)
	for i, garbage := range []string{"GET / HTTP/1.1\r\nHost: x\r\n\r\n", "\x16\x03\x01\x02\x00\x01", string(random), preface[:10] + "x"} {
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(c, garbage); err != nil {
			t.Fatal(err)
		}
		_ = c.SetReadDeadline(time.Now().Add(testTimeout))
		if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%q: %v", garbage, err)
		}
		c.Close()
		poll.Until(t, testTimeout, func() error {
			if n := seen.count(ReasonGarbage); n != i+1 {
				return fmt.Errorf("%d connections were refused, want %d", n, i+1)
			}
			return nil
		})
	}
}

func TestMalformedFramesEndOnlyTheirStream(t *testing.T) {
	envelope := func(e *wire.Envelope) *wire.Batch { return &wire.Batch{Envelopes: []*wire.Envelope{e}} }
	for _, tc := range []struct {
		name, reason string
		batch        *wire.Batch
	}{
		{"a message without a phase", ReasonMalformed, envelope(&wire.Envelope{Id: 1, Kind: wire.Kind_ASK, Key: []byte("k"), Ask: &wire.Ask{}})},
		{"no key", ReasonMalformed, envelope(&wire.Envelope{Id: 1, Kind: wire.Kind_READ})},
		{"no order", ReasonMalformed, envelope(&wire.Envelope{Id: 1, Kind: wire.Kind_CARRY, Key: []byte("k")})},
		{"a negative value length", ReasonMalformed, envelope(&wire.Envelope{Id: 1, Kind: wire.Kind_UNSTAGE, Unstage: &wire.Value{Length: -1}})},
		{"too many envelopes", ReasonMalformed, &wire.Batch{Envelopes: make([]*wire.Envelope, batchEnvelopesMax+1)}},
		{"an oversized frame", ReasonOversized, envelope(&wire.Envelope{Id: 1, Kind: wire.Kind_READ, Key: make([]byte, frameMax+1)})},
		{"a duplicate request ID", ReasonMalformed, &wire.Batch{Envelopes: []*wire.Envelope{
			{Id: 1, Kind: wire.Kind_READ, Key: []byte("block")}, {Id: 1, Kind: wire.Kind_READ, Key: []byte("k")},
		}}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			seen := &refusalRecorder{}
			network := newNetwork(t)
			c := network.config(2, 1)
			c.Events.Refused = seen.record
			server := network.start(c)
			server.local.read = func(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
				if k == "block" {
					<-ctx.Done()
				}
				return register.Record{}, nil, nil
			}
			network.set(1, "127.0.0.1:1")
			peer := waitUp(t, network.start(network.config(3, 1)).To(2))
			client, ctx := rawClient(t, network, &wire.Hello{Version: Version, Cluster: testClusterID, Node: 1, Start: 1, To: 2})
			requests, err := client.Talk(ctx)
			if err != nil {
				t.Fatal(err)
			}
			if err := requests.Send(tc.batch); err != nil {
				t.Fatal(err)
			}
			if got, err := requests.Recv(); err == nil || status.Code(err) == codes.DeadlineExceeded {
				t.Errorf("Recv = %v, %v; want the server to end the stream", got, err)
			}
			seen.await(t, tc.reason)
			if _, err := peer.Ask(t.Context(), "k", register.Message{Phase: register.Look}); err != nil || !peer.Up() {
				t.Errorf("the malformed frame affected another peer's session: %v", err)
			}
		})
	}
}

func TestUnknownKindsAreAnsweredWithError(t *testing.T) {
	network, seen, handshake := startRecordingServer(t)
	client, ctx := rawClient(t, network, handshake)
	requests, err := client.Talk(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if err := requests.Send(&wire.Batch{Envelopes: []*wire.Envelope{{Id: 5, Kind: 77}, {Id: 6, Kind: wire.Kind_CANCEL}, {Id: 7, Kind: wire.Kind_TABLE}}}); err != nil {
		t.Fatal(err)
	}
	answers := map[uint64]*wire.Envelope{}
	for len(answers) < 2 {
		batch, err := requests.Recv()
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range batch.GetEnvelopes() {
			answers[e.GetId()] = e
		}
	}
	if err := decodeFault(answers[5].GetFault()); err == nil || !strings.Contains(err.Error(), "kind 77") || answers[7].GetFault() != nil {
		t.Errorf("got answers %v and refusals %v; want an error for the unknown kind only", answers, seen)
	}
}

func TestOrderForAnotherIncarnationIsNotExecuted(t *testing.T) {
	server, peer := startPair(t, nil)
	server.local.execute = func(context.Context, key.Key, register.Order) register.Report {
		t.Error("the server executed an order addressed to another incarnation number")
		return register.Report{}
	}
	st := *peer.link.Load()
	st.start++ // as if the node had restarted after Execute read its incarnation number
	peer.link.Store(&st)
	r, err := peer.Execute(t.Context(), "k", register.Order{Change: register.Change{Kind: register.Tombstone}})
	if err != nil || r.Sent || !errors.Is(r.Err, register.ErrUnreachable) {
		t.Errorf("Execute = %v, %v; want a report with ErrUnreachable and nothing sent", r, err)
	}
}

func TestShutdownWaitsForOperations(t *testing.T) {
	server, peer := startPair(t, nil)
	began, release := make(chan struct{}, 100), make(chan struct{})
	server.local.execute = func(context.Context, key.Key, register.Order) register.Report {
		began <- struct{}{}
		<-release
		return register.Report{Changed: true, Sent: true}
	}
	order := register.Order{Change: register.Change{Kind: register.Tombstone}}
	reports := make(chan error, 50)
	for range cap(reports) {
		go func() {
			r, err := peer.Execute(t.Context(), "k", order)
			if err == nil && !r.Changed {
				err = fmt.Errorf("the report is %v, want Changed set", r)
			}
			reports <- err
		}()
	}
	for range cap(reports) {
		<-began
	}
	server.cancelServer()
	poll.Until(t, testTimeout, func() error {
		if peer.Up() {
			return errors.New("the stopping peer still counts as up")
		}
		return nil
	})
	checkUnreachable(t, peer)
	close(release)
	for range cap(reports) {
		if err := <-reports; err != nil {
			t.Error(err)
		}
	}
	server.stop(t)
}

// A session opens its heartbeats after its requests. A refusal of them would end it, with the operations in progress.
func TestShutdownAdmitsLateHeartbeats(t *testing.T) {
	network, arrived, release := newNetwork(t), make(chan struct{}), make(chan struct{})
	c := network.config(2, 1)
	c.HighestStart = func(ring.NodeID) uint64 { close(arrived); <-release; return 0 }
	server := network.start(c)
	network.set(1, "127.0.0.1:1")
	client, ctx := rawClient(t, network, &wire.Hello{Version: Version, Cluster: testClusterID, Node: 1, Start: 1, To: 2})
	heartbeats, err := client.Pulse(ctx)
	if err != nil {
		t.Fatal(err)
	}
	<-arrived
	server.cancelServer()
	<-server.draining
	close(release)
	_ = heartbeats.Send(&wire.Beat{Number: 1}) // Recv reports a failure
	if beat, err := heartbeats.Recv(); beat.GetNumber() != 1 {
		t.Errorf("got %v, error %v; want an answer to the heartbeat", beat, err)
	}
}

func TestShutdownWaitsForTransfers(t *testing.T) {
	server, peer := startPair(t, nil)
	serveBody(server, &patternReader{length: 8 * mebibyte})
	_, body, err := peer.Read(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	defer body.Close()
	release, staged := make(chan struct{}), make(chan error, 1)
	source := &patternReader{length: 3 * wideWindow, blockAt: 2 * wideWindow, release: release}
	go func() {
		v, err := peer.Stage(t.Context(), stampAt(1, 1), source, -1)
		if err == nil && v.Length != source.length {
			err = fmt.Errorf("%d bytes were staged", v.Length)
		}
		staged <- err
	}()
	poll.Until(t, testTimeout, func() error {
		if source.offset.Load() < source.blockAt { // more than can be in flight, so the server has admitted the upload
			return errors.New("the upload has not reached its pause")
		}
		return nil
	})
	server.cancelServer()
	poll.Until(t, testTimeout, func() error {
		if peer.Up() {
			return errors.New("the stopping peer still counts as up")
		}
		return nil
	})
	if n, err := io.Copy(io.Discard, body); err != nil || n != 8*mebibyte {
		t.Errorf("read %d bytes, error %v; want all 8 MiB", n, err)
	}
	body.Close()
	close(release)
	if err := <-staged; err != nil {
		t.Error(err)
	}
	server.stop(t)
}

func TestShutdownIsBounded(t *testing.T) {
	network := newNetwork(t)
	server := network.start(network.config(2, 1))
	server.Peers.drainTimeout = 50 * time.Millisecond
	peer := waitUp(t, network.start(network.config(1, 1)).To(2))
	errs := sendBlockedRequests(t, server, peer, 10) // these requests block until their stream is closed
	server.stop(t)
	checkLost(t, errs)
}
