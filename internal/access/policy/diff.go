package policy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// Diff returns a line for each token and rule that goes ("-") or comes ("+").
func Diff(old, next *Policy) (lines []string) {
	ids, before, after := compare(old, next)
	for _, id := range ids {
		if before[id] != "" {
			lines = append(lines, "- "+before[id])
		}
		if after[id] != "" {
			lines = append(lines, "+ "+after[id])
		}
	}
	return lines
}

// Changes says in a few words what a Diff has, such as "token ci added". Prefixes stand in quotes.
func Changes(old, next *Policy) (changes []string) {
	ids, before, after := compare(old, next)
	for _, id := range ids {
		name := id
		if end := strings.LastIndexByte(id, 0); end >= 0 {
			name = fmt.Sprintf("rule -%s for %q", id[end+1:], id[len("rule "):end])
		} else if !strings.HasPrefix(id, "token ") {
			name = "'" + cmp.Or(before[id], after[id]) + "'"
		}
		switch {
		case before[id] == "":
			changes = append(changes, name+" added")
		case after[id] == "":
			changes = append(changes, name+" removed")
		default:
			changes = append(changes, name+" changed")
		}
	}
	return changes
}

// compare returns the lines of both policies, and the names of those that differ.
func compare(old, next *Policy) (ids []string, before, after map[string]string) {
	before, after = old.lines(), next.lines()
	all := maps.Clone(before)
	maps.Copy(all, after)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(id string) bool { return before[id] == after[id] }), before, after
}

// lines describes each part of the policy, under a name that its other versions have, too.
func (p *Policy) lines() map[string]string {
	lines := map[string]string{}
	if p.Open {
		lines["open"] = "open: true"
	}
	if p.Restoring {
		lines["restoring"] = "restoring: true"
	}
	for name, t := range p.Tokens {
		line := fmt.Sprintf("token %s (sha256 %.16s) %s", name, t.SHA256, strings.Join(Grants(t), " "))
		if !t.Expires.IsZero() {
			line += ", until " + t.Expires.Format(time.RFC3339)
		}
		lines["token "+name] = line
	}
	for _, kind := range rules.Kinds {
		for prefix, text := range p.Rules.Texts(kind) {
			lines["rule "+prefix+"\x00"+kind] = "rule -" + kind + " " + text
		}
	}
	return lines
}

// Grants returns what a token may do, as the flags of 'estorajed token'.
func Grants(t *token.Token) (flags []string) {
	for _, prefix := range t.Read {
		flags = append(flags, "-read="+rules.Quote(prefix))
	}
	for _, prefix := range t.Write {
		flags = append(flags, "-write="+rules.Quote(prefix))
	}
	if t.Metrics {
		flags = append(flags, "-metrics")
	}
	if t.Admin {
		flags = append(flags, "-admin")
	}
	return flags
}

// Risks says in what ways the change ends data sooner, or opens it.
func Risks(old, next *Policy) (risks []string) {
	if next.Open && !old.Open {
		risks = append(risks, "Everybody may then read, write and delete all keys without a token.")
	}
	if next.Restoring != old.Restoring {
		risks = append(risks, map[bool]string{
			false: "Clients are then let in, and get 404 for each key that is not loaded yet.",
			true:  "All clients then get 503. If the file was saved during a recovery, leave out its line 'restoring: true'.",
		}[next.Restoring])
	}
	for _, t := range next.Sorted() {
		was := cmp.Or(old.Tokens[t.Name], &token.Token{})
		if was.SHA256 != t.SHA256 {
			was = &token.Token{}
		}
		var gains []string
		for i, isGained := range []bool{t.Read.Match("") && !was.Read.Match(""), t.Write.Match("") && !was.Write.Match(""), t.Admin && !was.Admin} {
			if isGained {
				gains = append(gains, []string{"read all keys", "write and delete all keys", "make any token"}[i])
			}
		}
		if gains != nil {
			risks = append(risks, fmt.Sprintf("The token %s may then %s.", t.Name, strings.Join(gains, ", and ")))
		}
	}
	a, b := &old.Rules, &next.Rules
	for _, prefix := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(a.Prefixes(), b.Prefixes())))) {
		k, keys := key.Key(prefix), fmt.Sprintf("keys that begin with %q", prefix)
		if prefix == "" {
			keys = "keys without a rule of their own"
		}
		say := func(format string, args ...any) { risks = append(risks, fmt.Sprintf(format, args...)) }
		was, _ := a.Expire.For(k)
		is, _ := b.Expire.For(k)
		switch was, is := was.Value, is.Value; {
		case is.TTL == 0:
		case was.TTL == 0 || is.TTL < was.TTL:
			say("New %s then expire after %s.", keys, rules.SpellTime(is.TTL))
		case was.Renew && !is.Renew:
			say("New %s then expire even if they are read.", keys)
		}
		had, _ := a.Quota.For(k)
		if has, _ := b.Quota.For(k); has.Value.Evict && (!had.Value.Evict || has.Value.Bytes < had.Value.Bytes || has.Prefix != had.Prefix) {
			say("Old %s are then evicted beyond %s.", keys, rules.FormatQuota(has.Value.Bytes))
		}
		if keep := b.KeepFor(k); keep < a.KeepFor(k) {
			say("Replaced values of %s are then kept for %s, not %s.", keys, cmp.Or(rules.FormatTTL(keep), "no time"), rules.FormatTTL(a.KeepFor(k)))
		}
		_, wasPublic := a.Public.For(k)
		if _, isPublic := b.Public.For(k); isPublic && !wasPublic {
			say("Everybody may then read %s.", keys)
		}
	}
	return risks
}
