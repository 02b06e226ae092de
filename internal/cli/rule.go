package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/node/config"
)

const ruleExample = "rule -expire ci/=30d,renew -quota ci/=200GiB,evict"

// rule changes the cluster's rules. Its flags are a node's, but only those on the command line count.
func rule(ctx context.Context, in *invocation) (err error) {
	var given rules.Table
	for _, kind := range rules.Kinds {
		text, isGiven := in.args.Take(kind)
		if err := given.Set(kind, config.TrimValue(text)); err != nil {
			return usagef("-%s: %w", kind, err)
		} else if isGiven && len(given.Texts(kind)) == 0 {
			return usagef("-%s is empty; for example: estorajed %s", kind, ruleExample)
		}
		for _, doubt := range rules.DoubtRules(kind, text) {
			in.note(doubt)
		}
	}
	drops, err := parseDrops(in.args.Own["drop"])
	if err != nil {
		return err
	}
	if len(given.Prefixes())+len(drops) == 0 {
		return usagef("give a rule, as in 'estorajed %s'; 'estorajed rules' lists them", ruleExample)
	}
	if in.config, err = in.readConfig(); err != nil {
		return usageError{err}
	}
	t, err := findCoordinator(ctx, in)
	if err != nil {
		return err
	}
	checked := false // a later attempt may find its own change
	return editPolicy(ctx, in, t, func(p *policy.Policy) error {
		for _, d := range drops {
			if !checked && !slices.ContainsFunc(d.kinds, func(kind string) bool { return p.Rules.Texts(kind)[d.prefix] != "" }) {
				return fmt.Errorf("the prefix %q has no such rule ('estorajed rules' lists them); nothing was changed", d.prefix)
			}
			for _, kind := range d.kinds {
				if err := p.Rules.Edit(kind, []string{d.prefix}, &rules.Table{}); err != nil {
					return err
				}
			}
		}
		checked = true
		for _, kind := range rules.Kinds {
			if err := p.Rules.Edit(kind, nil, &given); err != nil {
				return err
			}
		}
		return nil
	})
}

// A drop names rules of a prefix that are to go.
type drop struct {
	prefix string
	kinds  []string
}

// parseDrops parses values such as docs/ and public=docs/.
func parseDrops(values []string) (drops []drop, err error) {
	for _, value := range values {
		kinds, text := rules.Kinds, value
		if kind, rest, _ := strings.Cut(value, "="); slices.Contains(kinds, kind) && rest != "" {
			kinds, text = []string{kind}, rest
		}
		prefixes, err := rules.ParsePrefixes(text)
		if err != nil || len(prefixes) == 0 {
			return nil, usagef("-drop %s: write a prefix such as docs/, or a kind of rule and a prefix, such as public=docs/; a lone = is all keys", config.Quote(value))
		}
		for _, prefix := range prefixes.Prefixes() {
			drops = append(drops, drop{prefix, kinds})
		}
	}
	return drops, nil
}

// listRules prints the rules that hold for each prefix, and what its keys use. It needs no admin token.
func listRules(ctx context.Context, in *invocation) error {
	t, err := findCoordinator(ctx, in)
	if err != nil {
		return err
	}
	o, err := fetchOverview(ctx, t, nil)
	if err != nil {
		return err
	}
	if len(o.Prefixes) == 0 {
		in.note("no prefix that this token may read has a rule")
		return nil
	}
	table := tabwriter.NewWriter(in.stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, prefixColumns+"\tEXPIRE\tKEEP\tAUDIT\tPUBLIC")
	for _, p := range o.Prefixes {
		expire := cmp.Or(rules.FormatTTL(time.Duration(p.ExpireSeconds*float64(time.Second))), "-")
		if p.Renew {
			expire += ",renew"
		}
		yes := map[bool]string{true: "yes", false: "-"}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", prefixCells(p), expire, cmp.Or(rules.FormatTTL(time.Duration(p.KeepSeconds*float64(time.Second))), "-"), yes[p.Audit], yes[p.Public])
	}
	if line := o.RulesDiffer(); line != "" {
		in.note(line)
	}
	return table.Flush()
}
