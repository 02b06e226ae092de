package overview

import (
	"fmt"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// quotaWarning is the share of a quota from which the summary names it. A quota that evicts is named once it is exceeded.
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
		case s.Rules != o.Rules && s.Policy == o.Policy:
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

// ruleProblems returns the summary's lines on rules and quotas.
func (o *Cluster) ruleProblems() (lines []string) {
	if line := o.RulesDiffer(); line != "" {
		lines = append(lines, line)
	}
	if len(o.withoutQuotas) > 0 && slices.ContainsFunc(o.Prefixes, func(p apitypes.Prefix) bool { return p.Quota != 0 || p.Public || p.KeepSeconds != 0 }) {
		lines = append(lines, fmt.Sprintf("The rules for prefixes differ: the release of %s knows none of -quota, -public and -keep.", sortedNames(o.withoutQuotas)))
	}
	for _, p := range o.Prefixes {
		if isNearlyFull(p) {
			lines = append(lines, fmt.Sprintf("The prefix %q uses %s of its quota of %s; writes beyond that get 413.", p.Prefix, rules.FormatBytes(p.QuotaUsed), rules.FormatQuota(p.Quota)))
		}
	}
	return lines
}

func isNearlyFull(p apitypes.Prefix) bool {
	return p.Quota != 0 && (p.QuotaUsed > p.Quota || !p.Evict && float64(p.QuotaUsed) >= quotaWarning*float64(p.Quota))
}
