package retention

import (
	"maps"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/rules"
)

// Rules are those of -keep, by escaped prefix. An escaped key begins with its escaped prefixes.
type Rules map[string]time.Duration

// RulesOf returns a table's rules of -keep.
func RulesOf(t *rules.Table) Rules {
	keep := Rules{}
	for _, r := range t.Keep {
		keep[rules.Escape(r.Prefix)] = r.Value
	}
	return keep
}

// Gaps say which replaced values may be missing. The longest prefix of a key counts.
type Gaps map[string]gap

// A gap maps each earlier time of -keep to when it last applied, in Unix milliseconds.
type gap map[time.Duration]int64

// until returns the gaps that the rules leave if they end at a time.
func (r Rules) until(end time.Time) Gaps {
	g := Gaps{"": {0: end.UnixMilli()}}
	for prefix, keep := range r {
		g[prefix] = gap{keep: end.UnixMilli(), 0: end.Add(-keep).UnixMilli()} // the latter lets older gaps go
	}
	return g
}

// union returns the gaps of both. Neither order nor repetition matters, so the nodes need no consensus. A prefix that
// adds nothing to a shorter one is left out.
func (g Gaps) union(other Gaps) Gaps {
	both := Gaps{}
	for _, side := range []Gaps{g, other} {
		for prefix := range side {
			both[prefix] = g[longest(g, prefix)].union(other[longest(other, prefix)])
		}
	}
	maps.DeleteFunc(both, func(prefix string, own gap) bool {
		return prefix != "" && maps.Equal(own, both[longest(both, prefix[:len(prefix)-1])])
	})
	return both
}

// union leaves out each time of -keep that a shorter one has outlasted.
func (g gap) union(other gap) gap {
	both := gap{}
	maps.Copy(both, g)
	for keep, end := range other {
		both[keep] = max(both[keep], end)
	}
	for shorter, later := range both {
		maps.DeleteFunc(both, func(keep time.Duration, end int64) bool { return keep > shorter && end <= later })
	}
	return both
}

// longest returns the longest prefix of k that m has, or else the empty one.
func longest[V any](m map[string]V, k string) string {
	for ; k != ""; k = k[:len(k)-1] {
		if _, found := m[k]; found {
			break
		}
	}
	return k
}

// matching returns what m has for a key. With isPrefix, it does so for all keys that begin with k.
func matching[V any](m map[string]V, k string, isPrefix bool) []V {
	values := []V{m[longest(m, k)]}
	if isPrefix {
		for prefix, v := range m {
			if strings.HasPrefix(prefix, k) {
				values = append(values, v)
			}
		}
	}
	return values
}
