package virtual

import (
	"context"
	"errors"
	"io"
	"math"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/estorajed/estorajed/internal/feature/cas"
	"github.com/estorajed/estorajed/internal/feature/versions"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/testing/history"
)

// TestVersions races writes and deletes of one key under -keep, while nodes fail. The key must stay linearizable, and
// each acknowledged value must end up current or as a version.
func TestVersions(t *testing.T) {
	runSeeds(t, 12, 100, []string{"versions found"}, func(seed uint64, counts *Counts) {
		p := leaseProfile(seed)
		p.maxTTL, p.maxSkew, p.initialSkew, p.clients, p.loadDuration, p.thinkTime = 0, time.Second, 0, 3, 8*time.Second, 200*ms
		runWorld(t, seed, p, counts, raceKeepers)
	})
}

func raceKeepers(w *world) {
	w.runScenario(func() {
		var clients sync.WaitGroup
		var acknowledged sync.Map // register.Stamp → the value's number
		k := "kept." + w.keyAt(0)
		clients.Go(w.injectFaults)
		for i := range w.profile.clients {
			rng := newRNG(w.seed, 4, uint64(i))
			clients.Go(func() {
				for time.Since(w.began) < w.profile.loadDuration {
					w.sleep(rng.duration(w.profile.thinkTime))
					w.changeKept(rng, k, &acknowledged)
					began := w.tick()
					if _, number, ok := w.readNumber(rng, k); ok {
						w.recordOp(porcupine.Operation{Input: history.Operation{Key: string(k), Kind: history.Get, Result: history.Done, Got: number}, Call: began, Return: w.tick()})
					}
				}
			})
		}
		clients.Wait()
		w.heal()
		rng := newRNG(w.seed, 7)
		read := func(k key.Key) (register.Stamp, uint64) {
			for range 100 {
				if version, number, ok := w.readNumber(rng, k); ok {
					return version, number
				}
				w.sleep(time.Second)
			}
			w.fail("%q cannot be read", k)
			return register.Stamp{}, 0
		}
		current, _ := read(k)
		for version, want := range acknowledged.Range {
			if version == current {
				continue
			}
			if _, got := read(versions.CopyOf(k, version.(register.Stamp))); got != want {
				w.fail("the version %v is the value %d, want %d", version, got, want)
			}
			w.counts.inc("versions found")
		}
	})
}

func (w *world) changeKept(rng *rng, k key.Key, acknowledged *sync.Map) {
	n := pick(rng, w.machines...).incarnation.Load()
	if n == nil {
		return
	}
	op := porcupine.Operation{Call: w.tick()}
	input, change := history.Operation{Key: string(k), Kind: history.Put, Value: uint64(op.Call)}, register.Change{Kind: register.Data}
	text := strconv.FormatInt(op.Call, 10) + strings.Repeat(" ", pick(rng, 0, 0, 0, 0, 0, register.InlineMax))
	body, size := io.Reader(strings.NewReader(text)), int64(len(text))
	if rng.chance(200) {
		input, change.Kind, body, size = history.Operation{Key: string(k), Kind: history.Delete}, register.Tombstone, nil, 0
	}
	keeper := versions.Keeper{Keys: n.coord, Now: n.median.Now, KeepFor: func(key.Key) time.Duration { return 24 * time.Hour }}
	if rng.chance(100) {
		keeper.Keys = failingCopies{n.coord, k}
	}
	outcome, answered, err := send(n, func() (register.Outcome, error) { return keeper.Write(n.ctx, k, change, body, size) })
	_, unknown := errors.AsType[*register.UnknownError](err)
	switch {
	case !answered || unknown || errors.Is(err, context.Canceled):
		w.unknownOutcomes[0].Add(1)
		op.Return = math.MaxInt64
	case errors.Is(err, register.ErrPrecondition):
		w.fail("a write without a condition has failed with %v", err)
	case err != nil:
		return // a read of this value now fails the check
	default:
		if input.Result, op.Return = history.Done, w.tick(); change.Kind == register.Data {
			acknowledged.Store(outcome.Version, input.Value)
		}
	}
	op.Input = input
	w.recordOp(op)
}

// failingCopies loses the writes of all keys but one. Other faults seldom hit a copy and spare the write that follows.
type failingCopies struct {
	cas.Keys
	spared key.Key
}

func (f failingCopies) Write(ctx context.Context, k key.Key, change register.Change, body io.Reader, size int64) (register.Outcome, error) {
	if k != f.spared {
		return register.Outcome{}, &register.UnknownError{Cause: register.ErrUnreachable}
	}
	return f.Keys.Write(ctx, k, change, body, size)
}

// readNumber reads a key at any node. The number is 0 if the key has no value.
func (w *world) readNumber(rng *rng, k key.Key) (version register.Stamp, number uint64, ok bool) {
	n := pick(rng, w.machines...).incarnation.Load()
	if n == nil {
		return version, 0, false
	}
	text := make(chan []byte, 1)
	outcome, answered, err := send(n, func() (register.Outcome, error) {
		rec, body, err := n.coord.Read(n.ctx, k, false)
		var value []byte
		if body != nil {
			defer body.Close()
			value, err = io.ReadAll(body)
		}
		text <- value
		return register.Outcome{Version: rec.Version}, err
	})
	if !answered || err != nil {
		return version, 0, false
	}
	number, _ = strconv.ParseUint(strings.TrimSpace(string(<-text)), 10, 64)
	return outcome.Version, number, true
}
