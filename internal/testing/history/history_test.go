package history

import (
	"math"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// never is the return time of an operation whose outcome is unknown.
const never = math.MaxInt64

// Check must accept linearizable histories and reject all others.
func TestCheck(t *testing.T) {
	op := func(call, ret int64, o Operation) porcupine.Operation {
		o.Key = "k"
		return porcupine.Operation{Input: o, Call: call, Return: ret}
	}
	put := func(call, ret int64, value uint64, created bool) porcupine.Operation {
		return op(call, ret, Operation{Kind: Put, Value: value, Result: Done, Created: created})
	}
	get := func(call, ret int64, value uint64) porcupine.Operation {
		return op(call, ret, Operation{Kind: Get, Got: value, Result: Done})
	}
	list := func(call, ret int64, value uint64) porcupine.Operation {
		return op(call, ret, Operation{Kind: List, Got: value, Result: Done})
	}
	del := func(call, ret int64, result Result) porcupine.Operation {
		return op(call, ret, Operation{Kind: Delete, Result: result})
	}
	unknown := func(call int64, o Operation) porcupine.Operation { return op(call, never, o) }
	for _, tc := range []struct {
		name         string
		ops          []porcupine.Operation
		linearizable bool
	}{
		{"sequential operations", []porcupine.Operation{put(1, 2, 7, true), get(3, 4, 7), put(5, 6, 8, false), get(7, 8, 8)}, true},
		{"lists show what reads would", []porcupine.Operation{list(1, 2, 0), put(3, 4, 7, true), list(5, 6, 7), list(7, 8, SomeValue)}, true},
		{"a list lacks a key", []porcupine.Operation{put(1, 2, 7, true), list(3, 4, 0)}, false},
		{"a list shows a deleted key", []porcupine.Operation{put(1, 2, 7, true), del(3, 4, Done), list(5, 6, SomeValue)}, false},
		{"an old value", []porcupine.Operation{put(1, 2, 7, true), put(3, 4, 8, false), get(5, 6, 7)}, false},
		{"a lost value", []porcupine.Operation{put(1, 2, 7, true), get(3, 4, 0)}, false},
		{"a value that was read and then disappeared", []porcupine.Operation{put(1, 9, 7, true), get(2, 3, 7), get(4, 5, 0)}, false},
		{"created twice", []porcupine.Operation{put(1, 2, 7, true), put(3, 4, 8, true)}, false},
		{"a put claims to replace a missing value", []porcupine.Operation{op(1, 2, Operation{Kind: Put, Value: 7, Result: Done, Replaced: true})}, false},
		{"a deleted value that is back", []porcupine.Operation{put(1, 2, 7, true), del(3, 4, Done), get(5, 6, 7)}, false},
		{"a delete reports a missing key as absent", []porcupine.Operation{del(1, 2, Absent), put(3, 4, 7, true), del(5, 6, Done), del(7, 8, Absent)}, true},
		{"a delete reports an existing key as absent", []porcupine.Operation{put(1, 2, 7, true), del(3, 4, Absent)}, false},
		{"a delete of a missing key succeeds", []porcupine.Operation{del(1, 2, Done), get(3, 4, 0)}, true},
		{"a write with unknown outcome becomes visible late", []porcupine.Operation{put(1, 2, 7, true), unknown(3, Operation{Kind: Put, Value: 8}), get(4, 5, 7), get(8, 9, 8)}, true},
		{"a write with unknown outcome appears and disappears", []porcupine.Operation{put(1, 2, 7, true), unknown(3, Operation{Kind: Put, Value: 8}), get(4, 5, 8), get(8, 9, 7)}, false},
		{"a write with unknown outcome has no effect", []porcupine.Operation{put(1, 2, 7, true), unknown(3, Operation{Kind: PutIfMatch, Value: 8, Expected: 6}), get(4, 5, 7)}, true},
		{"a write with unknown outcome is applied despite a false condition", []porcupine.Operation{put(1, 2, 7, true), unknown(3, Operation{Kind: PutIfMatch, Value: 8, Expected: 6}), get(4, 5, 8)}, false},
		{
			"a put is refused although its condition held",
			[]porcupine.Operation{put(1, 2, 7, true), op(3, 4, Operation{Kind: PutIfMatch, Value: 8, Expected: 7, Result: Refused})},
			false,
		},
		{
			"a delete succeeds although its condition did not hold",
			[]porcupine.Operation{put(1, 2, 7, true), op(3, 4, Operation{Kind: DeleteIfMatch, Expected: 6, Result: Done})},
			false,
		},
		{
			"two concurrent put-if-absent operations both succeed",
			[]porcupine.Operation{
				op(1, 5, Operation{Kind: PutIfAbsent, Value: 7, Result: Done, Created: true}),
				op(2, 6, Operation{Kind: PutIfAbsent, Value: 8, Result: Done, Created: true}),
			},
			false,
		},
	} {
		if err := Check(tc.ops, time.Minute); (err == nil) != tc.linearizable {
			t.Errorf("%s: Check returned %v; want linearizable: %v", tc.name, err, tc.linearizable)
		}
	}
}

// Each key's history is checked independently.
func TestCheckTreatsKeysSeparately(t *testing.T) {
	ops := []porcupine.Operation{
		{Input: Operation{Key: "a", Kind: Put, Value: 1, Result: Done}, Call: 1, Return: 2},
		{Input: Operation{Key: "b", Kind: Get, Result: Done}, Call: 3, Return: 4},
	}
	if err := Check(ops, time.Minute); err != nil {
		t.Errorf("Check returned %v; want nil, because a write of one key does not affect another", err)
	}
}
