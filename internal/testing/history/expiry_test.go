package history

import (
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

func TestValueVanishesOnlyAfterItsTTLAndForGood(t *testing.T) {
	type ops = []porcupine.Operation
	at := func(call int64, o Operation) porcupine.Operation {
		end := call + 1
		if o.Result == Unknown {
			end = 1000
		}
		return porcupine.Operation{Input: o, Call: call, Return: end}
	}
	got := func(call int64, value uint64) porcupine.Operation {
		return at(call, Operation{Kind: Get, Result: Done, Got: value})
	}
	renewed := at(50, Operation{Kind: Renew, TTL: 100, Result: Done, ETag: "b"})
	maybeRenewed := at(50, Operation{Kind: Renew, TTL: 100})
	replace := func(tag string, r Result) porcupine.Operation {
		return at(60, Operation{Kind: PutIfMatch, Value: 2, Expected: 1, IfMatch: tag, Result: r})
	}
	for _, tc := range []struct {
		name  string
		later ops // after a put of 1 at time 0, for 100
		legal bool
	}{
		{"gone after the ttl", ops{got(90, 1), got(110, 0)}, true},
		{"gone late", ops{got(500, 1), got(510, 0)}, true},
		{"gone early", ops{got(90, 0)}, false},
		{"gone and back", ops{got(110, 0), got(120, 1)}, false},
		{"gone and renewed", ops{got(110, 0), at(120, Operation{Kind: Renew, TTL: 100, Result: Done})}, false},
		{"taken over after the ttl", ops{at(110, Operation{Kind: PutIfAbsent, Value: 2, Result: Done})}, true},
		{"taken over early", ops{at(90, Operation{Kind: PutIfAbsent, Value: 2, Result: Done})}, false},
		{"taken over without an answer", ops{at(110, Operation{Kind: PutIfAbsent, Value: 2}), got(120, 2)}, true},
		{"a put without ttl stays", ops{at(10, Operation{Kind: Put, Value: 2, Result: Done}), got(500, 0)}, false},
		{"gone at the old deadline", ops{renewed, got(110, 0)}, false},
		{"gone at the new deadline", ops{renewed, got(110, 1), got(160, 0)}, true},
		{"a renewal without an answer may be lost", ops{maybeRenewed, got(110, 0)}, true},
		{"a renewal finds nothing early", ops{at(50, Operation{Kind: Renew, Expected: 1, Result: Absent})}, false},
		{"a renewal finds nothing late", ops{at(110, Operation{Kind: Renew, Expected: 1, Result: Absent})}, true},
		{"the old tag is refused", ops{renewed, replace("a", Refused)}, true},
		{"the old tag matches", ops{renewed, replace("a", Done)}, false},
		{"the new tag is refused", ops{renewed, replace("b", Refused)}, false},
		{"an unknown tag is refused", ops{maybeRenewed, replace("a", Refused)}, true},
	} {
		err := Check(append(ops{at(0, Operation{Kind: Put, Value: 1, TTL: 100, Result: Done})}, tc.later...), time.Minute)
		if (err == nil) != tc.legal {
			t.Errorf("%s: %v, want legal = %v", tc.name, err, tc.legal)
		}
	}
}
