package overview

import (
	"fmt"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// quotaWarning is the share of a quota from which a finding names it. A quota that evicts is named once it is exceeded.
const quotaWarning = 0.9

// mergePrefixes adds up the nodes' counters, and notes which nodes have other rules.
func (o *Cluster) mergePrefixes(statuses []apitypes.Status) {
	o.Prefixes = slices.Clone(o.Prefixes)
	for _, s := range statuses {
		switch {
		case s.Node == "" || s.Node == o.Node || o.Rules == "":
			continue
		case s.Rules == "":
			o.withoutQuotas = append(o.withoutQuotas, s.Node)
		case s.Rules != o.Rules && s.Policy == o.Policy && !s.Stale:
			o.otherRules = append(o.otherRules, s.Node)
		}
		for _, theirs := range s.Prefixes {
			if i := slices.IndexFunc(o.Prefixes, func(p apitypes.Prefix) bool { return p.Path == theirs.Path }); i >= 0 {
				p := &o.Prefixes[i]
				p.Hits, p.Misses, p.Refused, p.Evictions = p.Hits+theirs.Hits, p.Misses+theirs.Misses, p.Refused+theirs.Refused, p.Evictions+theirs.Evictions
			}
		}
	}
}

// RulesDiffer returns a sentence that names the nodes with other rules, or "" if there are none.
func (o *Cluster) RulesDiffer() string {
	if len(o.otherRules) == 0 {
		return ""
	}
	return fmt.Sprintf("The rules for prefixes differ between %s and %s: give all nodes the same rules, and reload them.", o.Node, sortedNames(o.otherRules))
}

func sortedNames(nodes []string) string {
	return strings.Join(slices.Sorted(slices.Values(nodes)), ", ")
}

func (j *judge) differentRules() {
	if len(j.otherRules) > 0 {
		j.find(j.otherRules, fmt.Sprintf("the rules for prefixes differ between %s and %s", j.Node, sortedNames(j.otherRules)))
	}
	if len(j.withoutQuotas) > 0 && slices.ContainsFunc(j.Prefixes, func(p apitypes.Prefix) bool { return p.Quota != 0 || p.Public || p.KeepSeconds != 0 }) {
		names := sortedNames(j.withoutQuotas)
		j.find(j.withoutQuotas, "the rules for prefixes differ: the release of "+names+" knows none of -quota, -public and -keep", step("", "Upgrade %s.", names))
	}
}

func (j *judge) usedQuotas() {
	for _, p := range j.Prefixes {
		if isNearlyFull(p) {
			j.find(nil, fmt.Sprintf("the prefix %q uses %s of its quota of %s; writes beyond that get 413", p.Prefix, rules.FormatBytes(p.QuotaUsed), rules.FormatQuota(p.Quota)),
				step(duCommand(p.Prefix), "Delete keys with the prefix %q, or raise its -quota.", p.Prefix))[0].Size = float64(p.QuotaUsed) / float64(p.Quota)
		}
	}
}

func isNearlyFull(p apitypes.Prefix) bool {
	return p.Quota != 0 && (p.QuotaUsed > p.Quota || !p.Evict && float64(p.QuotaUsed) >= quotaWarning*float64(p.Quota))
}
