package peer

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// acceptAsync sends an accept with AskAsync, and sends its error to errs.
func acceptAsync(ctx context.Context, peer *Peer, timeout time.Duration, errs chan<- error) (cancel func()) {
	m := register.Message{Phase: register.Accept, Record: fullRecord(register.Value{})}
	return peer.AskAsync(ctx, "k", m, time.Now().Add(timeout), func(_ register.Answer, err error) { errs <- err })
}

func TestAsyncRequestIsAnsweredAlthoughItsContextHasEnded(t *testing.T) {
	server, peer := startPair(t, nil)
	server.local.ask = func(ctx context.Context, _ key.Key, _ register.Message) (register.Answer, error) {
		if _, ok := ctx.Deadline(); !ok {
			t.Error("the handler's context has no deadline, want one")
		}
		return register.Answer{Reply: register.Accepted}, nil
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	errs := make(chan error, 1)
	acceptAsync(ctx, peer, testTimeout, errs)
	if err := <-errs; err != nil {
		t.Error(err)
	}
}

func TestCancelledAsyncRequestEndsWorkAtPeer(t *testing.T) {
	server, peer := startPair(t, nil)
	began, ended := blockAsks(server)
	errs := make(chan error, 2)
	cancel := acceptAsync(t.Context(), peer, time.Minute, errs)
	<-began
	cancel()
	cancel() // has no further effect
	if n, err := len(errs), <-errs; n != 1 || !errors.Is(err, context.Canceled) {
		t.Errorf("got %d results, the first is %v; want only context.Canceled", n, err)
	}
	if cause := (<-ended).Err(); cause != context.Canceled {
		t.Errorf("the handler's context ended with %v, want context.Canceled", cause)
	}
}

// A replica whose disk hangs ignores the request's deadline, while its node still answers heartbeats.
func TestAsyncRequestExpiresIfThePeerHangs(t *testing.T) {
	server, peer := startPair(t, nil)
	began, release := make(chan struct{}), make(chan struct{})
	defer close(release)
	server.local.ask = func(context.Context, key.Key, register.Message) (register.Answer, error) {
		close(began)
		<-release
		return register.Answer{Reply: register.Accepted}, nil
	}
	errs := make(chan error, 1)
	acceptAsync(t.Context(), peer, time.Second, errs) // long enough for the request to be sent
	<-began
	select {
	case err := <-errs:
		if _, nothing := errors.AsType[*register.NotWrittenError](err); nothing || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want a timeout that leaves open whether the record was written", err)
		}
	case <-time.After(testTimeout):
		t.Fatal("the request is still waiting long after its deadline")
	}
	if calls, _ := peer.link.Load().session.countInFlight(); calls != 0 {
		t.Errorf("%d calls are still pending", calls)
	}
}

func TestAsyncRequestsFailWithTheirSession(t *testing.T) {
	server, peer, px, _ := startProxiedPair(t)
	began, _ := blockAsks(server)
	errs := make(chan error, 100)
	for range cap(errs) {
		acceptAsync(t.Context(), peer, time.Minute, errs)
		<-began
	}
	px.setSilent(true)
	checkLost(t, errs)
	acceptAsync(t.Context(), peer, time.Minute, errs)
	err := <-errs
	if _, nothing := errors.AsType[*register.NotWrittenError](err); !nothing || !errors.Is(err, register.ErrUnreachable) {
		t.Errorf("a request to a peer that is down got %v, want a NotWrittenError with ErrUnreachable", err)
	}
}

// Answers, deadlines and broken connections race to finish a call. A second result would count one replica's vote
// twice. An accept that is reported as not written must never reach the replica.
func TestAsyncRequestGetsExactlyOneTrueResult(t *testing.T) {
	server, peer, px, _ := startProxiedPair(t)
	const bursts, burstSize = 10, 300
	var arrived, notWritten, results [bursts * burstSize]atomic.Int32
	server.local.ask = func(ctx context.Context, _ key.Key, m register.Message) (register.Answer, error) {
		arrived[m.Round].Add(1)
		if m.Round%2 == 0 {
			<-ctx.Done()
		}
		return register.Answer{Reply: register.Accepted}, nil
	}
	for i := range results {
		switch i % burstSize {
		case 0:
			waitUp(t, peer)
		case burstSize / 2:
			if i/burstSize%2 == 0 {
				px.cut()
			} else if s := peer.link.Load().session; s != nil {
				s.expireCalls(time.Now().Add(time.Hour))
			}
		}
		m := register.Message{Round: uint32(i), Phase: register.Accept, Record: fullRecord(register.Value{})}
		peer.AskAsync(t.Context(), "k", m, time.Now().Add(time.Duration(i%50)*time.Millisecond), func(_ register.Answer, err error) {
			if _, nothing := errors.AsType[*register.NotWrittenError](err); nothing {
				notWritten[i].Add(1)
			}
			results[i].Add(1)
		})
	}
	poll.Until(t, testTimeout, func() error {
		for i := range results {
			if results[i].Load() == 0 {
				return fmt.Errorf("request %d has no result", i)
			}
		}
		return nil
	})
	server.stop(t)
	for i := range results {
		if n := results[i].Load(); n != 1 {
			t.Errorf("request %d got %d results", i, n)
		}
		if notWritten[i].Load() > 0 && arrived[i].Load() > 0 {
			t.Errorf("request %d reached the replica, but was reported as not written", i)
		}
	}
}
