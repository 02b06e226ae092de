//go:build mutants

package expiry

import (
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/mutation"
)

// A mutant is a deliberate bug, and the test that must catch it.
type mutant struct {
	name      string
	change    mutation.Change
	pkg, test string
}

func mutants() []mutant {
	const (
		keys, clock     = "feature/expiry/expiry.go", "feature/expiry/clock.go"
		virtual, leases = "testing/virtual", "TestLeases"
		medians         = "TestNoKeyEndsEarlyWhileHalfOfTheClocksAreRight"
	)
	change := func(file, before, after string) mutation.Change {
		return mutation.Change{File: file, Old: before, New: after}
	}
	return []mutant{
		{"a due key is hidden, not deleted", change(keys, "		if eventual {", "		if true {"), virtual, leases},
		{"a read answers 404 after its delete got 412", change(keys, "		case err == nil:\n			return register", "		case err == nil || errors.Is(err, register.ErrPrecondition):\n			return register"), virtual, leases},
		{"the delete has no condition", change(keys, ", Condition: register.IfVersion(version)}", "}"), virtual, leases},
		{"a renewal keeps the version", change("model/register/write.go", "		r.Metadata, r.Value = ", "		if newest.Present() && newest.Value.Sum == o.task.value.Sum {\n			r.Version, version = newest.Version, newest.Version\n		}\n		r.Metadata, r.Value = "), virtual, leases},
		{"keys are judged by the hybrid clock", change("replication/replica/ceiling.go", "	return r.wall.now()\n", "	return r.clock.Time(r.wall.now()).Wall()\n"), virtual, leases},
		{"keys are judged by the own clock", change(clock, "lower: earliest[(n-1)/2]", "lower: own"), "feature/expiry", medians},
		{"the deadline is set by the own clock", change(clock, "return now.upper, nil", "return now.own, nil"), "feature/expiry", medians},
		{"keys are judged by the upper median", change(clock, "earliest[(n-1)/2]", "earliest[n/2]"), "feature/expiry", medians},
		{"keys are judged with one clock", change(clock, "n > 1 || c.Standalone()", "true"), "feature/expiry", "TestMemberWithOneClockDecidesNothing"},
		{"any step of the clock is followed", change("replication/replica/wallclock.go", "if setting <= w.highest+register.MaxAhead {", "if register.MaxAhead > 0 {"), "replication/replica", "TestWallClockIgnoresOnlyFarStepsAhead"},
	}
}

// TestMutants checks that every mutant is caught.
func TestMutants(t *testing.T) {
	for _, m := range mutation.Select(t, mutants(), func(m mutant) []mutation.Change { return []mutation.Change{m.change} }) {
		t.Run(m.name, func(t *testing.T) {
			var args []string
			if m.pkg == "testing/virtual" {
				args = []string{"-base=1", "-seconds=400"}
			}
			out, failed := mutation.Run(t, m.pkg, mutation.Build(t, m.pkg, m.change), "^"+m.test+"$", 5*time.Minute, args...)
			if !failed || !strings.Contains(out, "--- FAIL: "+m.test) {
				t.Error("not caught")
			}
			t.Log(out[max(0, len(out)-400):])
		})
	}
}
