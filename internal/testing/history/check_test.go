package history

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/estorajed/estorajed/internal/testing/seeds"
)

// To find the order of two concurrent puts, the search must go back. It must not try each subset of the open writes.
func TestManyOpenWritesLeaveTheSearchShort(t *testing.T) {
	ops := []porcupine.Operation{
		{Input: Operation{Kind: Put, Value: 1, Result: Done}, Call: 1, Return: 1000},
		{Input: Operation{Kind: Put, Value: 2, Result: Done}, Call: 2, Return: 1000},
		{Input: Operation{Kind: Get, Got: 1, Result: Done}, Call: 1001, Return: 1002},
	}
	for i := range uint64(60) {
		open := Operation{Kind: []Kind{Put, PutIfMatch, PutIfAbsent}[i%3], Value: 10 + i, Expected: 9}
		ops = append(ops, porcupine.Operation{Input: open, Call: int64(3 + i), Return: never})
	}
	if err := Check(ops, time.Minute); err != nil {
		t.Error(err)
	}
}

func TestVerdictIsThatOfAnExhaustiveSearch(t *testing.T) {
	exhaustive := porcupine.Model{
		Init: func() any { return state{} },
		Step: func(current, input, during any) (bool, any) {
			o := input.(Operation)
			return o.step(current.(state), during.(span))
		},
	}
	verdicts := map[bool]int{}
	seeds.Run(t, 20_000, 20_000, func(seed uint64) {
		ops := randomHistory(rand.New(rand.NewPCG(seed, 0)))
		want := porcupine.CheckOperations(exhaustive, withSpans(ops))
		if err := Check(ops, time.Minute); (err == nil) != want {
			t.Errorf("Check returned %v, want linearizable: %v, for %v", err, want, ops)
		}
		verdicts[want]++
	}, func() []string {
		if min(verdicts[true], verdicts[false]) < 100 {
			return []string{"both verdicts"}
		}
		return nil
	})
}

// randomHistory returns a few operations with arbitrary answers. Half of the writes have none.
func randomHistory(rng *rand.Rand) (ops []porcupine.Operation) {
	for range 1 + rng.IntN(7) {
		o := Operation{Kind: Kind(rng.IntN(int(Renew) + 1)), Expected: rng.Uint64N(3), Result: Done}
		op := porcupine.Operation{Call: rng.Int64N(20)}
		op.Return = op.Call + rng.Int64N(5)
		if o.Kind.IsPut() {
			o.Value, o.TTL = 1+rng.Uint64N(2), time.Duration(rng.IntN(2)*8)
		}
		switch {
		case o.Kind == Get || o.Kind == List:
			o.Got = rng.Uint64N(3)
		case rng.IntN(2) == 0:
			o.Result, op.Return = Unknown, never
		default:
			o.Result, o.Replaced = Result(rng.IntN(int(Refused)+1)), rng.IntN(4) == 0
		}
		op.Input = o
		ops = append(ops, op)
	}
	return ops
}
