package peer

import (
	"context"
	"errors"
	"net"
	"reflect"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestOutdatedDirectoryIsDetected(t *testing.T) {
	progress := KnownProgress{Node: 2, Progress: Progress{Start: 5, IncarnationID: "e", LSN: 100, Epoch: 7}}
	for _, tc := range []struct {
		name string
		past Progress
		want string // substring of the expected result, or "" if the directory is up to date
	}{
		{"the directory is unchanged", Progress{5, "e", 100, 7}, ""},
		{"the directory is ahead", Progress{6, "f", 200, 8}, ""},
		{"the directory is from a release that does not record IncarnationID", Progress{5, "", 100, 7}, ""},
		{"the incarnation number is lower", Progress{4, "d", 100, 7}, "start number 5 was already seen"},
		{"the incarnation number is the same, but IncarnationID differs", Progress{5, "x", 200, 7}, "another copy"},
		{"the journal is shorter", Progress{5, "e", 99, 7}, "its journal ends at 0x63"},
		{"the journal is shorter despite a higher incarnation number", Progress{6, "f", 99, 7}, "its journal ends at"},
		{"the ring table is older", Progress{5, "e", 100, 6}, "epoch 6"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if got := progress.RollbackReason(tc.past); (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
				t.Errorf("RollbackReason returned %q, want %q", got, tc.want)
			}
		})
	}
}

func TestCallTellsANodeThatItIsBehind(t *testing.T) {
	for name, tc := range map[string]struct {
		known Progress
		want  string
	}{
		"the directory is up to date":              {Progress{Start: 4, LSN: 100, Epoch: 1}, "a stranger"},
		"the directory is an older copy":           {Progress{Start: 4, LSN: 100, Epoch: 2}, "reported epoch 2"},
		"the process has gone on":                  {Progress{Start: 5, LSN: 200, Epoch: 2}, "a stranger"},
		"the process was set back with its memory": {Progress{Start: 5, LSN: 201}, "its journal ends at"},
	} {
		told := make(chan string, 1)
		own := newNetwork(t) // it does not know the caller
		c := own.config(2, 5)
		c.InitialProgress.LSN, c.LSN, c.WaitForBegin = 100, func() uint64 { return 200 }, true
		c.OnBehind, c.OnStranger = func(_, reason string) { told <- reason }, func(ring.NodeID, string) { told <- "a stranger" }
		own.start(c)
		address, _ := own.address(2)
		network := newNetwork(t)
		caller := network.config(1, 1)
		caller.Known = []KnownProgress{{Node: 2, Progress: tc.known}}
		if _, err := network.start(caller).Recall(t.Context(), 2, address); err == nil || len(told) != 1 {
			t.Fatalf("%s: the call gives %v, and tells %d things", name, err, len(told))
		}
		if got := <-told; !strings.Contains(got, tc.want) {
			t.Errorf("%s: the node is told %q, want %q", name, got, tc.want)
		}
	}
}

func TestKnownProgressIsMerged(t *testing.T) {
	incarnation := func(start, began, lsn uint64) KnownProgress {
		return KnownProgress{Node: 2, Progress: Progress{Start: start, IncarnationID: string(rune('a' + start)), LSN: lsn}, StartLSN: began}
	}
	for _, tc := range []struct {
		name       string
		a, b, want KnownProgress
	}{
		{"one side knows of more progress in the same run", incarnation(5, 10, 50), incarnation(5, 10, 60), incarnation(5, 10, 60)},
		{"one side knows of a restart", incarnation(5, 10, 50), incarnation(6, 50, 55), incarnation(6, 50, 55)},
		{"the node restarted from an older copy of its directory", incarnation(5, 10, 50), incarnation(6, 49, 90), incarnation(5, 10, 50)},
	} {
		t.Run(tc.name, func(t *testing.T) {
			for _, got := range []KnownProgress{tc.a.merge(tc.b), tc.b.merge(tc.a)} {
				if got != tc.want {
					t.Errorf("merged progress is %+v, want %+v", got, tc.want)
				}
			}
		})
	}
}

// configWithProgress returns the configuration of a node whose data directory records incarnation number prevStart and
// journal position lsn.
func (n *network) configWithProgress(id ring.NodeID, start, prevStart, lsn uint64) Config {
	c := n.config(id, start)
	c.IncarnationID, c.InitialProgress = "id", Progress{Start: prevStart, IncarnationID: "id", LSN: lsn, Epoch: 1}
	c.LSN = func() uint64 { return lsn }
	return c
}

func TestAnswersCarryProgress(t *testing.T) {
	network := newNetwork(t)
	c := network.configWithProgress(2, 1, 0, 10)
	network.start(c)
	client := network.start(network.configWithProgress(1, 1, 0, 20))
	peer := waitUp(t, client.To(2))
	if _, err := peer.Ask(t.Context(), "k", register.Message{Phase: register.Look}); err != nil {
		t.Fatal(err)
	}
	want := []KnownProgress{{Node: 2, Progress: Progress{Start: 1, IncarnationID: "id", LSN: 10, Epoch: 1}, StartLSN: 10}}
	got := client.Known()
	if len(got) == 1 {
		got[0].ReportedAt = 0
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("Known() = %+v, want %+v", got, want)
	}
}

// A status request may ask for a peer while this node still checks its directory. A handshake at that time would make
// the peer recall the new start number, and the node would take its own directory for an old copy.
func TestWaitingNodeDoesNotAnnounceItsStart(t *testing.T) {
	network := newNetwork(t)
	network.start(network.config(2, 1))
	c := network.configWithProgress(1, 9, 8, 80)
	c.WaitForBegin = true
	waitingNode := network.start(c)
	peer := waitingNode.To(2)
	address, _ := network.address(2)
	const recalls = 20 // each takes about as long as a handshake
	for range recalls {
		if got, err := waitingNode.Recall(t.Context(), 2, address); err != nil || len(got) > 0 {
			t.Fatalf("Recall = %+v, %v; want nothing", got, err)
		}
	}
	waitingNode.Begin()
	waitUp(t, peer)
}

func TestWaitingNodeAnswersOnlyRecall(t *testing.T) {
	network := newNetwork(t)
	c := network.configWithProgress(2, 3, 2, 10)
	c.WaitForBegin = true
	c.Known = []KnownProgress{{Node: 1, Progress: Progress{Start: 8, IncarnationID: "id", LSN: 70, Epoch: 1}, StartLSN: 60, ReportedAt: 1000}}
	waitingNode := network.start(c)
	c = network.configWithProgress(1, 9, 8, 80)
	client := network.start(c)
	address, _ := network.address(2)
	got, err := client.Recall(t.Context(), 2, address)
	if err != nil || !reflect.DeepEqual(got, waitingNode.config.Known) {
		t.Errorf("Recall = %+v, %v; want the waiting node's Config.Known", got, err)
	}
	peer := client.To(2)
	poll.Until(t, testTimeout, func() error {
		if cause := peer.link.Load().cause; !strings.Contains(cause.Error(), "it is starting") {
			return cause
		}
		return nil
	})
	if got := waitingNode.Known(); !reflect.DeepEqual(got, waitingNode.config.Known) {
		t.Errorf("the waiting node's Known() changed to %+v; want it to ignore its callers' progress", got)
	}
	waitingNode.Begin()
	waitUp(t, peer)

	stranger := network.config(1, 1)
	stranger.Cluster = strings.Repeat("f", 32)
	other := New(stranger)
	defer other.Close()
	if _, err := other.Recall(t.Context(), 2, address); !errors.Is(err, ErrForeign) {
		t.Errorf("Recall from another cluster returned %v, want ErrForeign", err)
	}
	if _, err := client.Recall(t.Context(), 3, address); err == nil || errors.Is(err, ErrForeign) {
		t.Errorf("Recall addressed to the wrong node returned %v, want an error other than ErrForeign", err)
	}
}

func TestPeersReportOutdatedDirectory(t *testing.T) {
	for _, tc := range []struct {
		name string
		past Progress
		want string
	}{
		{"an earlier start", Progress{Start: 6, IncarnationID: "six", LSN: 70, Epoch: 1}, "start number 7 was already seen"},
		{"a shorter journal", Progress{Start: 7, IncarnationID: "seven", LSN: 60, Epoch: 1}, "its journal ends at 0x3c"},
		{"another copy", Progress{Start: 7, IncarnationID: "other", LSN: 90, Epoch: 1}, "another copy"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			seen := &refusalRecorder{}
			network := newNetwork(t)
			c := network.configWithProgress(2, 1, 0, 0)
			c.Events.Refused = seen.record
			c.Known = []KnownProgress{{Node: 1, Progress: Progress{Start: 7, IncarnationID: "seven", LSN: 70, Epoch: 1}}}
			network.start(c)
			c = network.configWithProgress(1, 8, 0, 0)
			c.InitialProgress = tc.past
			outdated := make(chan error, 100)
			c.OnOutdated = func(sender ring.NodeID, reason error) {
				if sender != 2 {
					t.Errorf("%v reported the outdated directory, want n2", sender)
				}
				select {
				case outdated <- reason:
				default:
				}
			}
			client := network.start(c)
			checkUnreachable(t, client.To(2))
			if reason := <-outdated; !strings.Contains(reason.Error(), tc.want) {
				t.Errorf("OnOutdated was called with %v, want an error containing %q", reason, tc.want)
			}
			seen.await(t, ReasonStale)
		})
	}
}

// An old instance of a node may still answer after a new instance has connected from another address. The old
// instance's answers must not count.
func TestLaterIncarnationEndsSessionWithEarlierOne(t *testing.T) {
	network := newNetwork(t)
	client := network.start(network.configWithProgress(1, 1, 0, 0))
	network.start(network.configWithProgress(2, 1, 0, 10))
	peer := waitUp(t, client.To(2))
	first := peer.link.Load().session
	later := New(network.configWithProgress(2, 2, 1, 10)) // the new instance does not listen at the known address
	defer later.Close()
	waitUp(t, later.To(1))
	poll.Until(t, testTimeout, func() error {
		if !first.ended() {
			return errors.New("the session with the old instance is still open")
		}
		return nil
	})
}

func TestPeerWithoutRecallCountsAsAnswered(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	old := grpc.NewServer() // a server that implements none of this package's RPCs
	served := make(chan error, 1)
	go func() { served <- old.Serve(l) }()
	defer func() {
		old.Stop()
		<-served
	}()
	network := newNetwork(t)
	network.set(2, l.Addr().String())
	client := New(network.config(1, 1))
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	if got, err := client.Recall(ctx, 2, l.Addr().String()); err != nil || got != nil {
		t.Errorf("Recall = %v, %v; want nil, nil", got, err)
	}
}
