package archive

import (
	"fmt"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/api/apitypes"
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
		{"created since, or its earlier versions are gone", history{v(60, 0, nothing, false)}, "unknown"},
		{"overwritten without the rule", history{v(60, 0, "", false)}, "unknown"},
		{"its value of that time was destroyed", history{v(10, 20, "", true), v(60, 0, "30", false)}, "unknown"},
		{"that value was destroyed, and the key written again", history{v(10, 20, "", false), v(60, 0, nothing, false)}, "unknown"},
		{"that value was destroyed, and was its last", history{v(10, 20, "", false)}, "unknown"},
	} {
		step, needed, err := StepTo(tc.history, time.Unix(at, 0))
		got := fmt.Sprint(step, " ", step.Wanted.ETag)
		if err != nil {
			got = "unknown"
		} else if !needed {
			got = "stays"
		}
		if got != tc.want {
			t.Errorf("%s: %s, want %s", tc.name, got, tc.want)
		}
	}
}
