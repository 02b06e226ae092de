package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestWaitingRequestsShareFrames(t *testing.T) {
	var frames, messages atomic.Int64
	_, peer := startPair(t, func(c *Config) {
		c.Events.Frame = func(out bool, _ int) {
			if !out {
				frames.Add(1)
			}
		}
		c.Events.Message = func(k Kind, out bool) {
			if !out && k == KindAsk {
				messages.Add(1)
			}
		}
	})
	const callers, callsPerCaller = 64, 200
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			for range callsPerCaller {
				if _, err := peer.Ask(t.Context(), "k", register.Message{Phase: register.Look}); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	if n := messages.Load(); n != callers*callsPerCaller {
		t.Errorf("the server received %d operations, want %d", n, callers*callsPerCaller)
	}
	if n := frames.Load(); n > callers*callsPerCaller/4 {
		t.Errorf("%d frames for %d operations, want at least 4 operations per frame", n, callers*callsPerCaller)
	}
}

// blockAsks makes every Ask at the server block until its context ends, except for the key "free". Each request's
// context is sent on the first channel when the request starts, and on the second when it ends.
func blockAsks(server *node) (began, ended chan context.Context) {
	began, ended = make(chan context.Context, 2*handlersMax), make(chan context.Context, 2*handlersMax)
	server.local.ask = func(ctx context.Context, k key.Key, _ register.Message) (register.Answer, error) {
		if k == "free" {
			return register.Answer{Reply: register.Shown}, nil
		}
		began <- ctx
		<-ctx.Done()
		ended <- ctx
		return register.Answer{}, ctx.Err()
	}
	return began, ended
}

func TestUnsuitableAnswerIsAnError(t *testing.T) {
	server, peer := startPair(t, nil)
	var reply register.Reply
	server.local.ask = func(context.Context, key.Key, register.Message) (register.Answer, error) {
		return register.Answer{Reply: reply}, nil
	}
	for _, tc := range []struct {
		phase register.Phase
		reply register.Reply
		fits  bool
	}{
		{register.Look, register.Shown, true},
		{register.Look, register.Stale, true},
		{register.Look, register.Promised, false},
		{register.Look, register.Accepted, false},
		{register.Prepare, register.Refused, true},
		{register.Prepare, register.Shown, false},
		{register.Purge, register.Accepted, true},
	} {
		reply = tc.reply
		if _, err := peer.Ask(t.Context(), "k", register.Message{Phase: tc.phase}); errors.Is(err, errMalformed) == tc.fits {
			t.Errorf("reply %v to %v: got %v; want errMalformed exactly if the reply does not fit the phase", tc.reply, tc.phase, err)
		}
	}
}

func TestCancelledRequestEndsWorkAtPeer(t *testing.T) {
	server, peer := startPair(t, nil)
	began, ended := blockAsks(server)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		_, err := peer.Ask(ctx, "k", register.Message{Phase: register.Prepare})
		done <- err
	}()
	<-began
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) || errors.Is(err, register.ErrUnreachable) {
		t.Errorf("Ask returned %v, want the context's error", err)
	}
	if cause := (<-ended).Err(); cause != context.Canceled {
		t.Errorf("the handler's context ended with %v, want context.Canceled", cause)
	}
	if _, err := peer.Ask(t.Context(), "free", register.Message{Phase: register.Look}); err != nil {
		t.Errorf("Ask after the cancelled request failed: %v", err)
	}
}

func TestTimedDeadlinesArePassedToPeer(t *testing.T) {
	server, peer := startPair(t, nil)
	began, _ := blockAsks(server)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second) // long enough for the request to be sent
	defer cancel()
	done := make(chan error, 1)
	go func() {
		_, err := peer.Ask(ctx, "k", register.Message{Phase: register.Prepare})
		done <- err
	}()
	var serverCtx context.Context
	select {
	case serverCtx = <-began:
	case err := <-done:
		t.Fatalf("Ask returned before the handler started: %v", err)
	}
	if _, ok := serverCtx.Deadline(); !ok {
		t.Error("the handler's context has no deadline, want one")
	}
	if err := <-done; !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Ask returned %v, want the context's error", err)
	}
	<-serverCtx.Done()
}

func TestRequestWithoutDeadlineHasNoneAtPeer(t *testing.T) {
	server, peer := startPair(t, nil)
	server.local.ask = func(ctx context.Context, _ key.Key, _ register.Message) (register.Answer, error) {
		if _, ok := ctx.Deadline(); ok {
			t.Error("the handler's context has a deadline, want none")
		}
		return register.Answer{Reply: register.Shown}, nil
	}
	if _, err := peer.Ask(context.Background(), "k", register.Message{Phase: register.Look}); err != nil {
		t.Error(err)
	}
}

func TestTracesArePassedToPeer(t *testing.T) {
	type traceKey struct{}
	const traceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	network := newNetwork(t)
	c := network.config(2, 1)
	c.Extract = func(ctx context.Context, traceparent, tracestate string) context.Context {
		return context.WithValue(ctx, traceKey{}, [2]string{traceparent, tracestate})
	}
	server := network.start(c)
	c = network.config(1, 1)
	c.Inject = func(ctx context.Context) (string, string) {
		trace, _ := ctx.Value(traceKey{}).([2]string)
		return trace[0], trace[1]
	}
	peer := waitUp(t, network.start(c).To(2))
	traceOf := func(ctx context.Context) any { return ctx.Value(traceKey{}) }
	var asked, staged, fetched any
	server.local.ask = func(ctx context.Context, _ key.Key, _ register.Message) (register.Answer, error) {
		asked = traceOf(ctx)
		return register.Answer{Reply: register.Shown}, nil
	}
	server.local.stage = func(ctx context.Context, _ register.Stamp, body io.Reader, _ int64) (register.Value, error) {
		staged = traceOf(ctx)
		_, err := io.Copy(io.Discard, body)
		return register.Value{}, err
	}
	server.local.get = func(ctx context.Context, _ key.Key) (register.Record, io.ReadSeekCloser, error) {
		fetched = traceOf(ctx)
		return dataRecord(1 << 20), newFakeBody(make([]byte, 1<<20)), nil
	}
	for _, want := range []any{[2]string{traceparent, "vendor=x"}, [2]string{traceparent, ""}, nil} {
		ctx := t.Context()
		if want != nil {
			ctx = context.WithValue(ctx, traceKey{}, want)
		}
		if _, err := peer.Ask(ctx, "k", register.Message{Phase: register.Look}); err != nil {
			t.Fatal(err)
		}
		if _, err := peer.Stage(ctx, stampAt(1, 1), strings.NewReader("x"), 1); err != nil {
			t.Fatal(err)
		}
		_, body, err := peer.Get(ctx, "k")
		if err != nil {
			t.Fatal(err)
		}
		body.Close()
		if asked != want || staged != want || fetched != want {
			t.Errorf("Ask, Stage and Get received the traces %v, %v and %v, want %v", asked, staged, fetched, want)
		}
	}
}

func TestExcessRequestsAreRefused(t *testing.T) {
	var overloads atomic.Int64
	server, peer := startPair(t, func(c *Config) { c.Events.Overloaded = func(ring.NodeID) { overloads.Add(1) } })
	began, _ := blockAsks(server)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var wg sync.WaitGroup
	timeoutCtx, cancelTimeout := context.WithTimeout(ctx, testTimeout)
	defer cancelTimeout()
	ask := func(ctx context.Context) error {
		_, err := peer.Ask(ctx, "k", register.Message{Phase: register.Accept, Record: fullRecord(register.Value{})})
		return err
	}
	for range handlersMax {
		wg.Go(func() { _ = ask(ctx) })
	}
	poll.Until(t, testTimeout, func() error {
		if n := len(began); n < handlersMax {
			return fmt.Errorf("only %d handlers have started", n)
		}
		return nil
	})
	for range 10 {
		err := ask(timeoutCtx)
		if _, nothing := errors.AsType[*register.NotWrittenError](err); !nothing || !errors.Is(err, register.ErrOverload) {
			t.Errorf("a request over the limit returned %v, want a NotWrittenError with ErrOverload", err)
		}
	}
	if n := overloads.Load(); n != 10 {
		t.Errorf("got %d Overloaded events, want 10", n)
	}
	if r, err := peer.Execute(t.Context(), "k", register.Order{Change: register.Change{Kind: register.Tombstone}}); err != nil || r.Sent || !errors.Is(r.Err, register.ErrOverload) {
		t.Errorf("Execute = %v, %v; want a report with ErrOverload and nothing sent", r, err)
	}
	if !peer.Up() {
		t.Error("a busy peer counts as down")
	}
	cancel()
	wg.Wait()
}
