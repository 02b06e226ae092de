//go:build mutants

package quota

import (
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/mutation"
)

// TestMutants checks that the tests of this package catch each deliberate bug.
func TestMutants(t *testing.T) {
	type mutant struct{ name, file, old, new string }
	changes := func(m mutant) []mutation.Change { return []mutation.Change{{File: m.file, Old: m.old, New: m.new}} }
	for _, m := range mutation.Select(t, []mutant{
		{"a lease is evicted", "quota/evict.go", "case !rec.RuleLifetime().ByRule:", "case false:"},
		{"an eviction has no condition", "expiry/expiry.go", ", Condition: register.IfVersion(version)}", "}"},
		{"a read saves nothing from eviction", "quota/evict.go", "if c.renewFrom == 0 ||", "if true ||"},
		{"a key is evicted for the quota of a shorter prefix", "quota/count.go", "b.quotas.For(owner); r.Value != a", "b.quotas.For(owner); r.Value == nil"},
		{"an upload holds no room", "quota/admit.go", "others := a.used() + a.reserved - u.reserved", "others := a.used()"},
		{"a new write takes the room of one that waits", "quota/admit.go", "others += a.queued", ""},
		{"writes that wait race for room", "quota/quota.go", "newWrites: semaphore.NewWeighted(1)", "newWrites: semaphore.NewWeighted(1 << 20)"},
		{"an upload under way waits behind new writes", "quota/admit.go", "queue = a.underWay", "queue = a.newWrites"},
		{"an upload under way yields to new writes", "quota/admit.go", "!hasTurn && u.reserved == 0", "!hasTurn"},
		{"a write that ends after a count is not counted", "quota/quota.go", "change > 0 && time.Since(", "false && time.Since("},
		{"a node forgets what it has admitted", "quota/quota.go", "if a.admitted > 0 {", "if false {"},
		{"a node without copies trusts an old count", "quota/unseen.go", "isOld && a.askedAt.IsZero()", "isOld && false"},
		{"one copy counts for all partitions", "quota/quota.go", "min(max(change/a.last.share-change, -limit), limit)", "change/a.last.share - change"},
		{"a drained node believes that it sees each write", "quota/unseen.go", "a.last.began != 0 && a.last.share != share", "share < 0"},
	}, changes) {
		t.Run(m.name, func(t *testing.T) {
			if out, failed := mutation.Run(t, "quota", mutation.Build(t, "quota", changes(m)...), "^Test", time.Minute); !failed || !strings.Contains(out, "--- FAIL") {
				t.Error("not caught")
			}
		})
	}
}
