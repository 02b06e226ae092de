package archive

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
)

func TestStepToDeletesOnlyWhatHistoryProvesAbsent(t *testing.T) {
	const at, nothing = 50, apitypes.FollowsNothing
	moment := func(second int) string { return time.Unix(int64(second), 0).UTC().Format(time.RFC3339) }
	// A version is named after the second in which it was written. Without a time of replacement, it is current.
	v := func(written, replaced int, follows string, deleted bool) apitypes.Version {
		version := apitypes.Version{Key: "k", ETag: fmt.Sprint(written), Written: moment(written), Follows: follows, Deleted: deleted, Current: replaced == 0}
		if replaced != 0 {
			version.Replaced = moment(replaced)
		}
		return version
	}
	with := func(v apitypes.Version, change func(*apitypes.Version)) apitypes.Version { change(&v); return v }
	destroyed, lease := func(v *apitypes.Version) { v.Destroyed = true }, func(v *apitypes.Version) { v.Lease, v.Expires = true, moment(99) }
	type history = []apitypes.Version
	for _, tc := range []struct {
		name string
		history
		want string
	}{
		{"unchanged since", history{v(10, 20, "", false), v(20, 0, "10", false)}, "stays"},
		{"overwritten twice", history{v(10, 60, "", false), v(60, 70, "10", false), v(70, 0, "60", false)}, "roll back 10"},
		{"overwritten by an upload that began before", history{v(10, 40, "", false), v(60, 0, "10", false)}, "roll back 10"},
		{"deleted since", history{v(10, 60, "", true)}, "undelete 10"},
		{"deleted before", history{v(10, 40, "", true)}, "stays"},
		{"deleted before, and written again", history{v(10, 40, "", true), v(60, 0, nothing, false)}, "delete "},
		{"created and deleted since", history{v(60, 70, nothing, true)}, "stays"},
		{"created since", history{v(60, 0, nothing, false)}, "created later"},
		{"restored before", history{v(10, 60, "", false), v(60, 70, "10", false), with(v(70, 0, "60", false), func(v *apitypes.Version) { v.Restores = "10" })}, "stays"},
		{"destroyed between two deletes", history{v(10, 20, "", true), with(v(30, 60, nothing, true), destroyed), v(70, 0, nothing, false)}, "destroyed"},
		{"a later version was destroyed", history{v(10, 60, "", false), with(v(60, 70, "10", true), destroyed)}, "undelete 10"},
		{"expired, but not yet deleted", history{with(v(10, 60, "", false), func(v *apitypes.Version) { v.Expires = moment(40) }), v(60, 0, "10", false)}, "delete "},
		{"a lease then", history{with(v(10, 60, "", true), lease)}, "like a lease"},
		{"a lease now", history{v(10, 60, "", true), with(v(70, 0, nothing, false), lease)}, "a lease now"},
		{"overwritten without the rule", history{v(60, 0, "", false)}, "does not say"},
		{"its value of that time was destroyed", history{v(10, 20, "", true), v(60, 0, "30", false)}, "does not say"},
		{"that value was destroyed, and the key written again", history{v(10, 20, "", false), v(60, 0, nothing, false)}, "does not say"},
		{"that value was destroyed, and was its last", history{v(10, 20, "", false)}, "does not say"},
	} {
		outcome := func(since int64, deleteNewer bool) string {
			step, err := StepTo(client.History{Versions: tc.history, Reach: client.Reach{Since: time.Unix(since, 0)}}, time.Unix(at, 0), deleteNewer)
			if err != nil {
				return err.Error()
			} else if step.Key == "" {
				return "stays"
			}
			return fmt.Sprint(step, " ", step.Wanted.ETag)
		}
		if got := outcome(1, false); !strings.Contains(got, tc.want) {
			t.Errorf("%s: %s, want %s", tc.name, got, tc.want)
		}
		if got := outcome(1, true); tc.want == "created later" && got != "delete " {
			t.Errorf("%s, with -delete-newer: %s", tc.name, got)
		}
		if got := outcome(at+1, true); strings.HasPrefix(got, "delete") && tc.history[0].Expires == "" {
			t.Errorf("%s, beyond -keep: %s", tc.name, got)
		}
	}
}

func TestApproximateDateNearTheTimeIsInDoubt(t *testing.T) {
	at := time.Unix(1000, 0)
	for after, want := range map[time.Duration][2]bool{-time.Second: {false, false}, 5 * time.Second: {true, true}, time.Minute: {true, false}} {
		history := []apitypes.Version{{Written: at.Add(after).Format(time.RFC3339), WrittenApproximate: true, Current: true}}
		if relies, matters := doubtOf(history, at); [2]bool{relies, matters} != want {
			t.Errorf("dated %v after the time: relies %v, matters %v", after, relies, matters)
		}
	}
}

func TestUndeleteWhoseAnswerIsLostIsNotRepeated(t *testing.T) {
	c, requests := newFakeCluster(t, nil), 0
	c.fault = func(*http.Request, int) int { requests++; return 0 }
	j := c.job(t)
	j.expect(t, j.Apply(t.Context(), Step{Key: "k", Wanted: apitypes.Version{ETag: "1"}}), "k", "the answer was lost")
	c.change(func() {
		if requests != 1 {
			t.Errorf("it was sent %d times", requests)
		}
	})
}
