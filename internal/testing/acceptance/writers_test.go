package acceptance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

// writers are clients that write to a daemon at the same time. Each is the only writer of its own keys, and tracks each
// key's expected state in a harness.Account. A response that contradicts that state is a violation.
type writers struct {
	writers       []*writer
	acks          [harness.OpCount]atomic.Int64 // acknowledged operations by kind
	ignoreAnswers atomic.Bool                   // if set, responses are ignored and write outcomes stay unknown
}

// newWriters creates the given number of clients, each with the given number of keys. The seed determines their random
// choices.
func newWriters(c harness.Client, clients, keys int, seed uint64) *writers {
	load := &writers{}
	for i := range clients {
		w := &writer{client: c, acks: &load.acks, ignoreAnswers: &load.ignoreAnswers, rng: rand.New(rand.NewPCG(seed, uint64(i)))}
		for j := range keys {
			w.accounts = append(w.accounts, &harness.Account{Key: keyName(i*keys + j)})
		}
		load.writers = append(load.writers, w)
	}
	return load
}

// keyName returns the n-th key. Some keys are allowed but awkward.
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
func (c *writers) total() int64 {
	var sum int64
	for i := range c.acks {
		sum += c.acks[i].Load()
	}
	return sum
}

// run lets all clients write until ctx ends or the daemon is gone. It returns any violations.
func (c *writers) run(ctx context.Context) error {
	return c.each(func(w *writer) error { return w.work(ctx) })
}

// keepRunning lets all clients try until ctx ends, whatever the answers are. It returns any violations.
func (c *writers) keepRunning(ctx context.Context) error {
	return c.each(func(w *writer) error {
		for ctx.Err() == nil {
			if err := w.work(ctx); err != nil {
				return err
			}
		}
		return nil
	})
}

// writesAcknowledged is like total, but excludes operations that changed nothing.
func (c *writers) writesAcknowledged() int64 {
	return c.total() - c.acks[harness.OpGet].Load() - c.acks[harness.OpNothing].Load()
}

// audit reads every key after a restart and compares it with its expected state. No write may be under way.
func (c *writers) audit(ctx context.Context) error {
	return c.each(func(w *writer) error {
		var broken []error
		for _, a := range w.accounts {
			got, err := w.client.Get(ctx, a.Key)
			if err == nil {
				err = a.Check(got)
			}
			broken = append(broken, err)
			a.Forget()
		}
		return errors.Join(broken...)
	})
}

// check is like audit, for a daemon that has not restarted: writes with an unknown outcome may still take effect.
func (c *writers) check(ctx context.Context) error {
	return c.each(func(w *writer) error {
		var broken []error
		for _, a := range w.accounts {
			broken = append(broken, w.read(ctx, a))
		}
		return errors.Join(broken...)
	})
}

// stopped returns why the clients ended their last run. Call it only after they have stopped.
func (c *writers) stopped() error {
	var errs []error
	for _, w := range c.writers {
		errs = append(errs, w.stopped)
	}
	return errors.Join(errs...)
}

func (c *writers) each(do func(*writer) error) error {
	results := make([]error, len(c.writers))
	var wg sync.WaitGroup
	for i, w := range c.writers {
		wg.Go(func() { results[i] = do(w) })
	}
	wg.Wait()
	return errors.Join(results...)
}

// A writer is a single client in a set of writers. It is not safe for concurrent use.
type writer struct {
	client        harness.Client
	rng           *rand.Rand
	accounts      []*harness.Account
	acks          *[harness.OpCount]atomic.Int64
	ignoreAnswers *atomic.Bool
	stopped       error // why the work method returned, unless the cause was a violation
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
			w.stopped = err
			return nil
		}
	}
}

// step does one operation on one key. It returns a violation, or the error that kept the request from being answered.
func (w *writer) step(ctx context.Context) error {
	a := w.accounts[w.rng.IntN(len(w.accounts))]
	op := w.pick()
	if !a.Certain() && (op == harness.OpIfMatch || op == harness.OpIfStale || op == harness.OpIfNoneMatch) {
		op = harness.OpGet // the result of the condition cannot be known
	}
	switch op {
	case harness.OpPutLarge:
		return w.write(ctx, op, a, harness.LargeMin+w.rng.IntN(harness.LargeMax-harness.LargeMin), true)
	case harness.OpDelete:
		return w.delete(ctx, a)
	case harness.OpIfMatch:
		if a.ETag == "" {
			return nil
		}
		return w.write(ctx, op, a, w.rng.IntN(harness.SmallMax), true, "If-Match", a.ETag)
	case harness.OpIfStale:
		return w.write(ctx, op, a, w.rng.IntN(harness.SmallMax), false, "If-Match", `"1-1"`)
	case harness.OpIfNoneMatch:
		return w.write(ctx, op, a, w.rng.IntN(harness.SmallMax), !a.Acked.Present, "If-None-Match", "*")
	case harness.OpGet:
		return w.read(ctx, a)
	}
	return w.write(ctx, op, a, w.rng.IntN(harness.SmallMax), true)
}

func (w *writer) pick() int {
	n := w.rng.IntN(100)
	for op, share := range harness.Mix {
		if n -= share; n < 0 {
			return op
		}
	}
	return harness.OpPutSmall
}

// read gets a key and checks it.
func (w *writer) read(ctx context.Context, a *harness.Account) error {
	got, err := w.client.Get(ctx, a.Key)
	if err != nil {
		return err
	}
	unsettled := !a.Certain() && got.Status == http.StatusServiceUnavailable && strings.Contains(string(got.Body), "after the node restarts")
	if w.ignoreAnswers.Load() || unsettled { // this 503 is correct if a disk failure interrupted a write
		return nil
	}
	w.acks[harness.OpGet].Add(1)
	return a.Check(got)
}

// write puts a new value. conditionMet says whether the precondition in header is expected to hold.
func (w *writer) write(ctx context.Context, op int, a *harness.Account, size int, conditionMet bool, header ...string) error {
	want := []int{http.StatusCreated, http.StatusOK}
	switch {
	case !conditionMet:
		want = []int{http.StatusPreconditionFailed}
	case a.Certain() && a.Acked.Present:
		want = want[1:]
	case a.Certain():
		want = want[:1]
	}
	s := a.Next(true)
	value := harness.MakeValue(a.Key, s.Seq, size)
	got, err := w.client.Do(ctx, http.MethodPut, a.Key, bytes.NewReader(value), header...)
	if err != nil {
		return err
	}
	return w.conclude(op, a, got, want...)
}

func (w *writer) delete(ctx context.Context, a *harness.Account) error {
	a.Next(false)
	got, err := w.client.Delete(ctx, a.Key)
	if err != nil {
		return err
	}
	return w.conclude(harness.OpDelete, a, got, http.StatusNoContent)
}

// conclude checks the response to a write and records it in the key's account.
func (w *writer) conclude(op int, a *harness.Account, got harness.Answer, want ...int) error {
	a.Note("answer %d", got.Status)
	if w.ignoreAnswers.Load() {
		return nil
	}
	expected := slices.Contains(want, got.Status)
	switch {
	case expected && got.Status == http.StatusPreconditionFailed:
		a.Refuse()
		op = harness.OpNothing
	case expected:
		if op == harness.OpDelete && !a.Acked.Present {
			op = harness.OpNothing
		}
		a.Settle(got.ETag())
	case got.Untouched():
		a.Refuse()
		return fmt.Errorf("write %.60q: %s", a.Key, got)
	case got.Status >= http.StatusInternalServerError: // outcome unknown
		return fmt.Errorf("write %.60q: %s", a.Key, got)
	default:
		return harness.Violation(fmt.Sprintf("write %d of key %.60q with previous state %s: %s, want %v", a.Tried, a.Key, a.Acked, got, want))
	}
	w.acks[op].Add(1)
	return nil
}

// newSeed logs and returns the test's random seed. Set ACCEPTANCE_SEED to use a fixed seed.
func newSeed(t testing.TB) uint64 {
	t.Helper()
	seed := rand.Uint64N(1 << 32)
	if text := os.Getenv("ACCEPTANCE_SEED"); text != "" {
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("ACCEPTANCE_SEED=%d", seed)
	return seed
}
