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
		{"a lease is evicted", "feature/quota/evict.go", "case !rec.RuleLifetime().ByRule:", "case false:"},
		{"an eviction has no condition", "feature/expiry/expiry.go", ", Condition: register.IfVersion(version)}", "}"},
		{"a read saves nothing from eviction", "feature/quota/evict.go", "if c.renewFrom == 0 ||", "if true ||"},
		{"a key is evicted for the quota of a shorter prefix", "feature/quota/count.go", "b.quotas.For(owner); r.Value != a", "b.quotas.For(owner); r.Value == nil"},
		{"an upload holds no room", "feature/quota/admit.go", "others := a.used() + a.reserved - u.reserved", "others := a.used()"},
		{"a new write takes the room of one that waits", "feature/quota/admit.go", "others += a.queued", ""},
		{"writes that wait race for room", "feature/quota/quota.go", "newWrites: semaphore.NewWeighted(1)", "newWrites: semaphore.NewWeighted(1 << 20)"},
		{"an upload under way waits behind new writes", "feature/quota/admit.go", "queue = a.underWay", "queue = a.newWrites"},
		{"an upload under way yields to new writes", "feature/quota/admit.go", "!hasTurn && u.reserved == 0", "!hasTurn"},
		{"a write that ends after a count is not counted", "feature/quota/quota.go", "change > 0 && time.Since(", "false && time.Since("},
		{"a node forgets what it has admitted", "feature/quota/quota.go", "if a.admitted > 0 {", "if false {"},
		{"a node without copies trusts an old count", "feature/quota/unseen.go", "isOld && a.askedAt.IsZero()", "isOld && false"},
		{"one copy counts for all partitions", "feature/quota/quota.go", "min(max(change/a.last.share-change, -limit), limit)", "change/a.last.share - change"},
		{"a drained node believes that it sees each write", "feature/quota/unseen.go", "a.last.began != 0 && a.last.share != share", "share < 0"},
	}, changes) {
		t.Run(m.name, func(t *testing.T) {
			if out, failed := mutation.Run(t, "feature/quota", mutation.Build(t, "feature/quota", changes(m)...), "^Test", time.Minute); !failed || !strings.Contains(out, "--- FAIL") {
				t.Error("not caught")
			}
		})
	}
}
