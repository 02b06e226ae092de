package usage

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func numbered(prefix string, n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint(prefix, i))
	}
	return names
}

func wantServed(t *testing.T, totals map[string]Total, label string, want uint64) {
	t.Helper()
	if total, exists := totals[label]; !exists || total.Requests[Served] != want {
		t.Errorf("%s has %d requests (it exists: %t), want %d", label, total.Requests[Served], exists, want)
	}
}

func TestNightlyTokenHasATotalBeforeAndBetweenItsJobs(t *testing.T) {
	var m Meter
	for night := range 3 {
		wantServed(t, m.Totals([]string{"nightly"}), "nightly", uint64(night))
		m.Count(time.Duration(night)*24*time.Hour, &Request{Token: "nightly"})
	}
}

func TestShortLivedTokensTakeNoPlace(t *testing.T) {
	m := Meter{LabelOf: func(token string) string {
		if strings.HasPrefix(token, "job") {
			return ShortLived
		}
		return token
	}}
	wantServed(t, m.Totals(nil), ShortLived, 0)
	for _, token := range append(numbered("job", 1000), "shop") {
		m.Count(0, &Request{Token: token})
	}
	wantServed(t, m.Totals(nil), ShortLived, 1000)
	wantServed(t, m.Totals(nil), "shop", 1)
}

func TestOnlyIdleTokensYieldTheirPlaces(t *testing.T) {
	var m Meter
	idle := numbered("idle", 2*placesMax)
	m.Totals(idle)
	for _, token := range numbered("busy", placesMax-1) {
		m.Count(0, &Request{Token: token})
	}
	wantServed(t, m.Totals(idle), "busy0", 1)
	wantServed(t, m.Totals(idle), OtherTokens, 1)
	m.Count(placeHeldFor, &Request{Token: "late"})
	wantServed(t, m.Totals(idle), "late", 1)
	if n := len(m.Totals(idle)); n != placesMax {
		t.Errorf("there are %d totals", n)
	}
}

func TestRemovedTokenLeavesItsLastRequestsButNoTotal(t *testing.T) {
	var m Meter
	m.Count(0, &Request{Token: "old"})
	m.Totals(nil)
	m.Count(0, &Request{Token: "old"})
	m.LabelOf = func(string) string { return OtherTokens }
	wantServed(t, m.Totals(nil), OtherTokens, 1)
	m.Count(0, &Request{Token: "old"})
	wantServed(t, m.Totals(nil), OtherTokens, 2)
	if _, exists := m.Totals(nil)["old"]; exists {
		t.Error("the token still has a total")
	}
}
