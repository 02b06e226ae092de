package usage

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/model/apitypes"
)

const listed = 10 // entries in each list

// A Viewer is the client that asks.
type Viewer struct {
	Admin   bool   // may see all tokens, and addresses
	Token   string // its name
	MayRead func(key string) bool
}

// Top merges the nodes' samples into what a viewer may see. Its keys are not encoded yet.
func Top(samples []Sample, v Viewer) apitypes.Top {
	var all Sample
	for _, s := range samples {
		all = Sample{append(all.Tokens, s.Tokens...), append(all.Clients, s.Clients...), append(all.Keys, s.Keys...)}
	}
	return apitypes.Top{
		All: v.Admin, Tokens: v.busiest(all.Tokens, func(string) bool { return true }),
		Clients: v.busiest(all.Clients, func(string) bool { return v.Admin }), Keys: v.busiest(all.Keys, v.MayRead),
	}
}

// busiest sums up the entries by their name, or by their token if they have none.
func (v Viewer) busiest(entries []Entry, maySee func(name string) bool) []apitypes.Load {
	byName := map[string]apitypes.Load{}
	for _, e := range entries {
		if !v.Admin && e.Token != v.Token {
			continue
		}
		name := cmp.Or(string(e.Name), e.Token)
		l := byName[name]
		if l.Name, l.Rates = name, sum(l.Rates, e.Rates); len(e.Name) > 0 && e.Token != "" {
			l.Tokens = append(l.Tokens, e.Token)
		}
		byName[name] = l
	}
	loads := []apitypes.Load{}
	for _, l := range slices.SortedFunc(maps.Values(byName), func(a, b apitypes.Load) int {
		return cmp.Or(cmp.Compare(weight(b.Rates), weight(a.Rates)), strings.Compare(a.Name, b.Name))
	}) {
		if len(loads) < listed && maySee(l.Name) {
			l.Tokens = slices.Compact(slices.Sorted(slices.Values(l.Tokens)))
			loads = append(loads, l)
		}
	}
	return loads
}
