package rotation

import (
	"slices"
	"testing"
)

func TestPartsCoverAllElementsOnce(t *testing.T) {
	all := []int{0, 1, 2, 3, 4, 5, 6, 7, 8}
	for _, parts := range [][]string{{""}, {"1/1"}, {"1/2", "2/2"}, {"1/4", "2/4", "3/4", "4/4"}} {
		var shares []int
		for _, text := range parts {
			var p Part
			if err := p.Set(text); err != nil || p.String() != text {
				t.Errorf("Set(%q) gave %q, %v; want the same text and no error", text, p.String(), err)
			}
			shares = append(shares, Select(p, all)...)
		}
		slices.Sort(shares)
		if !slices.Equal(shares, all) {
			t.Errorf("the parts %v hold %v; want each element exactly once", parts, shares)
		}
	}
}

func TestInvalidPartsAreRefused(t *testing.T) {
	for _, text := range []string{"0/3", "4/3", "-1/3", "3", "a/b", "1/0", "1/3x", "1/3/4", "01/3", " 1/3", "/"} {
		p := Part{2, 5}
		if err := p.Set(text); err == nil || p != (Part{2, 5}) {
			t.Errorf("Set(%q) was accepted or changed the part, which is now %v; want an error and no change", text, p)
		}
	}
}
