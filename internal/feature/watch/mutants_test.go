//go:build mutants

package watch

import (
	"path"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/mutation"
)

// A mutant is a deliberate bug in the code of waiting, and the test that must catch it. The test is in the package of
// the first change.
type mutant struct {
	name, caughtBy string
	changes        []mutation.Change
}

func change(file string, oldAndNew ...string) (changes []mutation.Change) {
	for i := 0; i < len(oldAndNew); i += 2 {
		changes = append(changes, mutation.Change{File: file, Old: oldAndNew[i], New: oldAndNew[i+1]})
	}
	return changes
}

var (
	ignoreConnections = change("feature/watch/subscription.go", "ConnectionEnded() { h.gap(GapConnection) }", "ConnectionEnded() {}")

	mutants = []mutant{
		{"notices come from the local store only", "TestWaiterHearsOfWritesAtOtherNodes", change("feature/watch/follow.go",
			"		default:\n			h.deliver", "		case node == h.config.Members()[0]:\n			h.deliver")},
		{"a poll reads, and then subscribes", "TestWriteDuringTheFirstReadIsNotMissed", change("feature/watch/poll.go",
			"	h.subscribeKey(s, p.Key)\n", "	signal(h.wanted)\n",
			"		if !h.awaitChange(", "		h.subscribeKey(s, p.Key)\n		if !h.awaitChange(")},
		{"a poll drops a notice during its read", "TestWriteDuringTheFirstReadIsNotMissed", change("feature/watch/poll.go",
			"		if !h.awaitChange(", "		h.take(s)\n		if !h.awaitChange(")},
		{"a stream drops a notice during its list", "TestWriteDuringTheFirstReadIsNotMissed", change("feature/watch/stream.go",
			"	return s.emit(append(events, Event{Kind: Synced}))", "	s.take(s.subscription)\n	return s.emit(append(events, Event{Kind: Synced}))")},
		{"only a version's first notice counts", "TestEveryNoticeOfAVersionCounts", change("feature/watch/subscription.go",
			"type subscription struct {", "type subscription struct {\n	last inventory.Notice",
			"	if s.noticed == nil {", "	if s.last == n {\n		return\n	}\n	s.last = n\n	if s.noticed == nil {")},
		{"only a key's last notice counts", "TestOldNoticeDoesNotHideANewOne", change("feature/watch/subscription.go",
			"several: exists && ", "several: false && exists && ")},
		{"nobody reads when a connection ends", "TestReplicaThatDiesBeforeItsNoticeIsMadeUpFor", ignoreConnections},
		{"a loss counts only if its feed ran", "TestReplicaThatDiesBeforeItsNoticeIsMadeUpFor", append(change("feature/watch/follow.go",
			"			page.Next, interval = at, retryInterval", "			if interval = retryInterval; at.Feed != 0 {\n				h.gap(GapConnection)\n			}"), ignoreConnections...)},
		{"nobody reads when a feed starts", "TestWriteBeforeAFeedStartsIsNotMissed", change("feature/watch/follow.go", "			h.gap(GapStart)\n", "")},
		{"nobody reads when a feed overflows", "TestNoticeLostInAnOverflowIsMadeUpFor", change("feature/watch/follow.go", "			h.gap(GapOverflow)\n", "")},
		{"nobody reads when a member leaves", "TestMemberThatLeavesBeforeItsNoticeIsMadeUpFor", change("feature/watch/follow.go", "				h.gap(GapConnection)\n", "")},
		{"a poll trusts the silence of a failing feed", "TestPollThatReadsThroughAnotherNodeLearnsOfALostMajority", change("feature/watch/follow.go", "setFailing(1)", "setFailing(0)")},
		{"a forgotten key counts as absent", "TestStreamDeletesAKeyThatItHasForgotten", change("feature/watch/stream.go", "(remembered || !s.forgotten)", "(remembered || true)")},
		{"a stream shows keys beyond its token", "TestStreamShowsWhatIsThereAndThenEachChangeOnce", change("feature/watch/stream.go", "q.Ranges()", "[]string{q.Prefix}")},
		{"a revoked token keeps waiting", "TestRevokedTokenLearnsNothingMore", change("api/authorize.go", `return x.unauthorized(invalidTokenChallenge, "this token has been revoked, or has expired")`, "return nil")},
	}
)

func TestMutants(t *testing.T) {
	for _, m := range mutation.Select(t, mutants, func(m mutant) []mutation.Change { return m.changes }) {
		t.Run(m.name, func(t *testing.T) {
			pkg := path.Dir(m.changes[0].File)
			out, _ := mutation.Run(t, pkg, mutation.Build(t, pkg, m.changes...), "^"+m.caughtBy+"$", time.Minute)
			if !strings.Contains(out, "--- FAIL: "+m.caughtBy) {
				t.Errorf("%s does not catch the bug:\n%s", m.caughtBy, out)
			}
		})
	}
}
