package internal_test

import (
	"slices"
	"strings"
	"testing"
)

// wideChange concerns the three groups that guard data, and one more.
const wideChange = "change internal/api/a.go internal/cluster/a.go internal/store/journal/a.go; "

const nextTurn = ".ci/turn next >/dev/null; "

func TestTurnPicksTheGroupsOfTheChange(t *testing.T) {
	for _, tc := range []struct{ name, script, want string }{
		{"a narrow change gets its group", "change dashboards/prometheus/rules.yml;", "observe"},
		{"every commit of the change counts", "change packaging/deb/prerm; change README.md;", "package"},
		{"a wide change gets those that guard data", wideChange, "faults system formats"},
		{"a group that had no room runs next", wideChange + nextTurn + "change packaging/deb/prerm;", "package clients"},
		{"it waits while there is no room", wideChange + nextTurn + wideChange, "faults system formats"},
		{"no group that guards data yields its place", "echo observe 0 9 1 >>.ci/turn.txt;" + wideChange, "faults system formats"},
		{"a new file counts before it is added", "mkdir cmd; touch cmd/a.go;", "package"},
		{"without a concern, the longest wait wins", nextTurn + "change README.md internal/api/a_test.go;", "system"},
		{"a file that moves away counts", "change cmd/a.go;" + nextTurn + "git mv cmd/a.go a.go; change;", "package"},
	} {
		if got := newCheckout(t).must(tc.script + ".ci/turn picked"); got != tc.want {
			t.Errorf("%s: %q, want %q", tc.name, got, tc.want)
		}
	}
}

func TestTurnsReachEveryGroupDespiteWideChanges(t *testing.T) {
	c := newCheckout(t)
	waiting := strings.Fields(c.must(".ci/turn groups"))
	for range 10 {
		picked := strings.Fields(c.must("change internal/cluster/peer/a.go cmd/a.go; .ci/turn picked;" + nextTurn))
		if len(picked) != 3 || picked[0] != "faults" || picked[1] != "system" {
			t.Errorf("a wide change runs %q", picked)
		}
		waiting = slices.DeleteFunc(waiting, func(group string) bool { return slices.Contains(picked, group) })
	}
	if len(waiting) > 0 {
		t.Errorf("ten turns have left out %q", waiting)
	}
}

func TestTurnKeepsSeedsAndPartsUntilTheNextChange(t *testing.T) {
	c := newCheckout(t)
	for _, tc := range []struct{ name, script, want string }{
		{"the first commit", "change internal/store/a.go;", "SEED=7 PART=3/3"},
		{"a later commit", "GIT_COMMITTER_DATE=2099-01-01T00:00:00 change README.md;", "SEED=7 PART=3/3"},
		{"a fresh clone", "git clone -q . ../fresh; cd ../fresh;", "SEED=7 PART=3/3"},
		{"the next change", nextTurn + "change internal/store/a.go;", "SEED=8 PART=1/3"},
		{"a group that waits misses no part", nextTurn + "change cmd/a.go;" + nextTurn + "change internal/store/a.go;", "SEED=10 PART=2/3"},
	} {
		if out, calls, code := c.run(tc.script + ".ci/run"); code != 0 || !strings.Contains(calls, tc.want) {
			t.Errorf("%s: exit code %d, want chaos with %s:\n%s", tc.name, code, tc.want, out)
		}
	}
}

func TestTurnIsBegunOnceForEachChange(t *testing.T) {
	const clone = "git clone -q . ../clone; cd ../clone; "
	for _, tc := range []struct {
		name, script, says string
		code               int
	}{
		{"a forgotten turn stops the run", clone + "change cmd/a.go; .ci/run", "run '.ci/turn next'", 2},
		{"also without an origin", clone + "git remote remove origin; change cmd/a.go; .ci/run", "run '.ci/turn next'", 2},
		{"a resumed change keeps its turn", clone + "change cmd/a.go; .ci/turn resume; .ci/turn", "turn 7,", 0},
		{"a late turn covers the commits so far", clone + "change cmd/a.go; .ci/turn next", "it concerns: package", 0},
		{"a second call skips no turn", nextTurn + nextTurn, "turn 8 has begun", 2},
		{"an unknown base is refused", ".ci/turn next absent", "absent is no commit", 2},
		{"a shallow clone is told what it lacks", `git clone -q --depth=1 "file://$PWD" ../clone; ../clone/.ci/run`, "git fetch --unshallow", 2},
	} {
		if out, calls, code := newCheckout(t).run(tc.script); code != tc.code || calls != "" || !strings.Contains(out, tc.says) {
			t.Errorf("%s: exit code %d, want %d and %q:\n%s", tc.name, code, tc.code, tc.says, out)
		}
	}
}
