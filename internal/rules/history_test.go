package rules

import (
	"testing"
	"time"
)

func TestKeepHistoryKnowsHowFarVersionsReach(t *testing.T) {
	const never = -1
	hour := func(n int) time.Time { return time.Unix(int64(n)*3600, 0) }
	for _, tc := range []struct {
		name, key string
		changes   []string // at the hours 0, 90, 95
		want      int      // at the hour 100
	}{
		{"one rule", "a/", []string{"a/=24h"}, 76},
		{"no rule", "b/", []string{"a/=24h"}, never},
		{"a prefix that is wider than its rule", "a", []string{"a/=24h"}, never},
		{"a shorter rule below", "a/", []string{"a/=24h a/b/=2h"}, 98},
		{"an exemption below", "a/", []string{"=24h a/b/=none"}, never},
		{"an exemption beside", "a/c", []string{"=24h a/b/=none"}, 76},
		{"the rule was added", "a/", []string{"", "a/=24h"}, 90},
		{"it was lengthened", "a/", []string{"a/=1h", "a/=24h"}, 90},
		{"it was lengthened in time", "a/", []string{"a/=20h", "a/=24h"}, 80},
		{"it was shortened", "a/", []string{"a/=24h", "a/=2h"}, 98},
		{"it was missing for a while", "a/", []string{"a/=24h", "", "a/=24h"}, 95},
		{"it was removed", "a/", []string{"a/=24h", ""}, never},
		{"another rule has changed", "a/ \xff", []string{"a/%20=24h", "a/%20=24h b/=1h"}, 76},
	} {
		var h KeepHistory
		for i, text := range tc.changes {
			keep, err := ParseKeep(text)
			if err != nil {
				t.Fatal(err)
			}
			h, _ = h.With(&Table{Keep: keep}, hour([]int{0, 90, 95}[i]))
		}
		if since, ok := h.Since(tc.key, true, hour(100)); ok != (tc.want != never) || ok && !since.Equal(hour(tc.want)) {
			t.Errorf("%s: since the hour %d, %v; want %d", tc.name, since.Unix()/3600, ok, tc.want)
		}
	}
}
