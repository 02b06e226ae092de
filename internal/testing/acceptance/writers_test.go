package acceptance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

// writers are clients that write to a daemon at the same time. Each is the only writer of its own keys, and tracks each
// key's expected state in a harness.KeyLedger. A response that contradicts that state is a violation.
type writers struct {
	writers         []*writer
	acks            [harness.OpCount]atomic.Int64 // acknowledged operations by kind
	ignoreResponses atomic.Bool                   // if set, responses are ignored and write outcomes stay unknown
}

// newWriters creates the given number of clients, each with the given number of keys. The seed determines their random
// choices.
func newWriters(client harness.Client, clients, keys int, seed uint64) *writers {
	load := &writers{}
	for i := range clients {
		w := &writer{client: client, acks: &load.acks, ignoreResponses: &load.ignoreResponses, rng: rand.New(rand.NewPCG(seed, uint64(i)))}
		for j := range keys {
			w.ledgers = append(w.ledgers, &harness.KeyLedger{Key: keyName(i*keys + j)})
		}
		load.writers = append(load.writers, w)
	}
	return load
}

// keyName returns the n-th key. Some keys are valid but unusual: very long, or with special characters.
func keyName(n int) string {
	switch n % 10 {
	case 7:
		return fmt.Sprintf("../höhle/ %d%%/", n)
	case 8:
		return fmt.Sprintf("a//b/./\x00\n%d", n)
	case 9:
		return strings.Repeat("long/", 200) + strconv.Itoa(n)
	}
	return fmt.Sprintf("load/%d", n)
}

// total returns how many operations were acknowledged so far.
func (ws *writers) total() int64 {
	var sum int64
	for i := range ws.acks {
		sum += ws.acks[i].Load()
	}
	return sum
}

// run lets all clients write until ctx ends or the daemon is gone. It returns any violations.
func (ws *writers) run(ctx context.Context) error {
	return ws.forEach(func(w *writer) error { return w.work(ctx) })
}

// keepRunning lets all clients try until ctx ends, whatever the answers are. It returns any violations.
func (ws *writers) keepRunning(ctx context.Context) error {
	return ws.forEach(func(w *writer) error {
		for ctx.Err() == nil {
			if err := w.work(ctx); err != nil {
				return err
			}
		}
		return nil
	})
}

// writesAcknowledged is like total, but excludes operations that changed nothing.
func (ws *writers) writesAcknowledged() int64 {
	return ws.total() - ws.acks[harness.OpGet].Load() - ws.acks[harness.OpNoChange].Load()
}

// audit reads every key after a restart and compares it with its expected state. No write may be under way.
func (ws *writers) audit(ctx context.Context) error {
	return ws.forEach(func(w *writer) error {
		var errs []error
		for _, ledger := range w.ledgers {
			got, err := w.client.Get(ctx, ledger.Key)
			if err == nil {
				err = ledger.Check(got)
			}
			errs = append(errs, err)
			ledger.DropOpenWrites()
		}
		return errors.Join(errs...)
	})
}

// check is like audit, for a daemon that has not restarted: writes with an unknown outcome may still take effect.
func (ws *writers) check(ctx context.Context) error {
	return ws.forEach(func(w *writer) error {
		var errs []error
		for _, ledger := range w.ledgers {
			errs = append(errs, w.read(ctx, ledger))
		}
		return errors.Join(errs...)
	})
}

// stopReason returns why the clients ended their last run. Call it only after they have stopped.
func (ws *writers) stopReason() error {
	var errs []error
	for _, w := range ws.writers {
		errs = append(errs, w.stopReason)
	}
	return errors.Join(errs...)
}

func (ws *writers) forEach(fn func(*writer) error) error {
	results := make([]error, len(ws.writers))
	var wg sync.WaitGroup
	for i, w := range ws.writers {
		wg.Go(func() { results[i] = fn(w) })
	}
	wg.Wait()
	return errors.Join(results...)
}

// A writer is a single client in a set of writers. It is not safe for concurrent use.
type writer struct {
	client          harness.Client
	rng             *rand.Rand
	ledgers         []*harness.KeyLedger
	acks            *[harness.OpCount]atomic.Int64
	ignoreResponses *atomic.Bool
	stopReason      error // why the work method returned, unless the cause was a violation
}

// work runs operations in a loop. It returns nil when a request fails (usually because the daemon is dead) or ctx is
// done. It returns an error only for a violation.
func (w *writer) work(ctx context.Context) error {
	for {
		err := w.step(ctx)
		if v := harness.Violation(""); errors.As(err, &v) {
			return err
		}
		if err != nil || ctx.Err() != nil {
			w.stopReason = err
			return nil
		}
	}
}

// step does one operation on one key. It returns a violation, or the error that kept the request from being answered.
func (w *writer) step(ctx context.Context) error {
	ledger := w.ledgers[w.rng.IntN(len(w.ledgers))]
	op := w.pickOp()
	if !ledger.IsCertain() && (op == harness.OpIfMatch || op == harness.OpIfStale || op == harness.OpIfNoneMatch) {
		op = harness.OpGet // an earlier write's outcome is unknown, so the condition may or may not hold
	}
	switch op {
	case harness.OpPutLarge:
		return w.write(ctx, op, ledger, harness.LargeMin+w.rng.IntN(harness.LargeMax-harness.LargeMin), true)
	case harness.OpDelete:
		return w.delete(ctx, ledger)
	case harness.OpIfMatch:
		if ledger.ETag == "" {
			return nil
		}
		return w.write(ctx, op, ledger, w.rng.IntN(harness.SmallMax), true, "If-Match", ledger.ETag)
	case harness.OpIfStale:
		return w.write(ctx, op, ledger, w.rng.IntN(harness.SmallMax), false, "If-Match", `"1-1"`)
	case harness.OpIfNoneMatch:
		return w.write(ctx, op, ledger, w.rng.IntN(harness.SmallMax), !ledger.Acked.Present, "If-None-Match", "*")
	case harness.OpGet:
		return w.read(ctx, ledger)
	}
	return w.write(ctx, op, ledger, w.rng.IntN(harness.SmallMax), true)
}

func (w *writer) pickOp() int {
	n := w.rng.IntN(100)
	for op, percent := range harness.Mix {
		if n -= percent; n < 0 {
			return op
		}
	}
	return harness.OpPutSmall
}

// read gets a key and checks it.
func (w *writer) read(ctx context.Context, ledger *harness.KeyLedger) error {
	got, err := w.client.Get(ctx, ledger.Key)
	if err != nil {
		return err
	}
	stateUnknown := !ledger.IsCertain() && got.Status == http.StatusServiceUnavailable && strings.Contains(string(got.Body), "after the node restarts")
	if w.ignoreResponses.Load() || stateUnknown { // this 503 is correct if a disk failure interrupted a write
		return nil
	}
	w.acks[harness.OpGet].Add(1)
	return ledger.Check(got)
}

// write puts a new value. conditionMet says whether the precondition in header is expected to hold.
func (w *writer) write(ctx context.Context, op int, ledger *harness.KeyLedger, size int, conditionMet bool, header ...string) error {
	want := []int{http.StatusCreated, http.StatusOK}
	switch {
	case !conditionMet:
		want = []int{http.StatusPreconditionFailed}
	case ledger.IsCertain() && ledger.Acked.Present:
		want = want[1:]
	case ledger.IsCertain():
		want = want[:1]
	}
	s := ledger.BeginWrite(true)
	value := harness.MakeValue(ledger.Key, s.Seq, size)
	got, err := w.client.Do(ctx, http.MethodPut, ledger.Key, bytes.NewReader(value), header...)
	if err != nil {
		return err
	}
	return w.recordResponse(op, ledger, got, want...)
}

func (w *writer) delete(ctx context.Context, ledger *harness.KeyLedger) error {
	op := harness.OpDelete
	if ledger.MayBeAbsent() {
		op = harness.OpNoChange // deleting an absent key succeeds without a write, even at a store that has failed
	}
	ledger.BeginWrite(false)
	got, err := w.client.Delete(ctx, ledger.Key)
	if err != nil {
		return err
	}
	return w.recordResponse(op, ledger, got, http.StatusNoContent)
}

// recordResponse checks the response to a write and records it in the key's ledger.
func (w *writer) recordResponse(op int, ledger *harness.KeyLedger, got harness.Response, want ...int) error {
	ledger.Note("answer %d", got.Status)
	if w.ignoreResponses.Load() {
		return nil
	}
	expected := slices.Contains(want, got.Status)
	switch {
	case expected && got.Status == http.StatusPreconditionFailed:
		ledger.RejectWrite()
		op = harness.OpNoChange
	case expected:
		ledger.AckWrite(got.ETag())
	case got.NothingChanged():
		ledger.RejectWrite()
		return fmt.Errorf("write %.60q: %s", ledger.Key, got)
	case got.Status >= http.StatusInternalServerError: // outcome unknown
		return fmt.Errorf("write %.60q: %s", ledger.Key, got)
	default:
		return harness.Violation(fmt.Sprintf("write %d of key %.60q with previous state %s: %s, want %v", ledger.Tried, ledger.Key, ledger.Acked, got, want))
	}
	w.acks[op].Add(1)
	return nil
}
