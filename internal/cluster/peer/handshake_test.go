package peer

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestForeignNodesAreRefused(t *testing.T) {
	for _, tc := range []struct {
		reason string
		change func(c *Config, network *network)
	}{
		{ReasonCluster, func(c *Config, _ *network) { c.Cluster = strings.Repeat("f", 32) }},
		{ReasonNode, func(c *Config, _ *network) { c.Node = 9 }},
		{ReasonNode, func(c *Config, _ *network) { c.Node = 2 }},
		{ReasonStale, func(c *Config, _ *network) { c.Start = 4 }},
	} {
		t.Run(tc.reason, func(t *testing.T) {
			seen, failed := &refusalRecorder{}, make(chan error, 100)
			network := newNetwork(t)
			c := network.config(2, 1)
			c.Events.Refused = seen.record
			server := network.start(c)
			first := network.start(network.config(1, 5))
			waitUp(t, first.To(2))
			first.kill(t)

			c = network.config(1, 5)
			tc.change(&c, network)
			c.Address = func(ring.NodeID) (string, bool) { return network.address(2) }
			c.Events.Failed = func(_ ring.NodeID, cause error) {
				select {
				case failed <- cause:
				default:
				}
			}
			stranger := New(c)
			defer stranger.Close()
			peer := stranger.To(2)
			if c.Node == 2 {
				peer = stranger.To(3)
			}
			poll.Until(t, testTimeout, func() error { // on a slow machine, the first attempt may time out before the refusal
				if err := <-failed; !strings.Contains(err.Error(), "refused: ") {
					return fmt.Errorf("connecting failed with %w, want a refusal", err)
				}
				return nil
			})
			checkUnreachable(t, peer)
			if seen.count(tc.reason) == 0 {
				t.Errorf("wrong number of refusals with reason %q: got %v", tc.reason, seen)
			}
			_ = server
		})
	}
}

func TestNodeAtWrongAddressIsRefused(t *testing.T) {
	seen := &refusalRecorder{}
	network := newNetwork(t)
	c := network.config(3, 1)
	c.Events.Refused = seen.record
	network.start(c)
	third, _ := network.address(3)
	network.set(2, third)
	client := New(network.config(1, 1))
	network.set(1, "127.0.0.1:1")
	defer client.Close()
	peer := client.To(2)
	seen.await(t, ReasonAddressee)
	checkUnreachable(t, peer)
}

func TestAnswerOfEarlierIncarnationIsRefused(t *testing.T) {
	seen := &refusalRecorder{}
	network := newNetwork(t)
	c := network.config(1, 1)
	c.Events.Refused = seen.record
	client := network.start(c)
	server := network.start(network.config(2, 7))
	waitUp(t, client.To(2))
	server.kill(t)
	network.start(network.config(2, 6)) // its directory was restored from an older copy
	seen.await(t, ReasonStale)
	checkUnreachable(t, client.To(2))
}

func TestLaterIncarnationDisconnectsEarlierOne(t *testing.T) {
	network := newNetwork(t)
	server := network.start(network.config(2, 1))
	early := network.start(network.config(1, 1))
	errs := sendBlockedRequests(t, server, waitUp(t, early.To(2)), 10)
	late := New(network.config(1, 2)) // a second instance of node 1, while the first is still running
	defer late.Close()
	waitUp(t, late.To(2))
	checkLost(t, errs)
	poll.Until(t, testTimeout, func() error {
		if cause := early.To(2).link.Load().cause; cause == nil || !strings.Contains(cause.Error(), "start number 1") {
			return fmt.Errorf("the earlier instance got %v, want a refusal that names its incarnation number", cause)
		}
		return nil
	})
}

func TestStreamsWithInvalidHelloAreRefused(t *testing.T) {
	for _, tc := range []struct {
		name, reason string
		change       func(h *wire.Hello) *wire.Hello
	}{
		{"no Hello", ReasonMalformed, func(*wire.Hello) *wire.Hello { return nil }},
		{"empty Hello", ReasonMalformed, func(*wire.Hello) *wire.Hello { return &wire.Hello{} }},
		{"wrong protocol version", ReasonVersion, func(h *wire.Hello) *wire.Hello { h.Version++; return h }},
		{"addressed to another node", ReasonAddressee, func(h *wire.Hello) *wire.Hello { h.To = 3; return h }},
		{"addressed to another incarnation number", ReasonIncarnation, func(h *wire.Hello) *wire.Hello { h.ToStart = 9; return h }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			network, seen, handshake := startRecordingServer(t)
			client, ctx := rawClient(t, network, tc.change(handshake))
			for name, open := range map[string]func() error{
				"talk": func() error {
					s, err := client.Talk(ctx)
					if err == nil {
						_, err = s.Recv()
					}
					return err
				},
				"pulse": func() error {
					s, err := client.Pulse(ctx)
					if err == nil {
						_, err = s.Recv()
					}
					return err
				},
				"stage": func() error {
					s, err := client.Stage(ctx)
					if err == nil {
						_, err = s.Recv()
					}
					return err
				},
				"fetch": func() error {
					s, err := client.Fetch(ctx)
					if err == nil {
						_, err = s.Recv()
					}
					return err
				},
			} {
				if err := open(); status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "refused: ") {
					t.Errorf("%s: got %v, want a refusal with code FailedPrecondition", name, err)
				}
			}
			if seen.count(tc.reason) != 4 {
				t.Errorf("wrong number of refusals with reason %q: got %v", tc.reason, seen)
			}
		})
	}
}
