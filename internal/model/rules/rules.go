// Package rules holds the rules for prefixes of keys: -expire, -quota, -keep, -audit and -public. It does no I/O.
//
// All rules have one grammar: PREFIX=VALUE, perhaps followed by an option such as renew. White space or commas separate
// them. A prefix is percent-encoded as in a URL. Among the rules of one flag, the longest prefix of a key wins.
package rules

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"sort"
	"strings"
	"time"
	"unicode"

	"github.com/cespare/xxhash/v2"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// A Table has all rules of a node. It is not modified once it is in use; a reload replaces it.
type Table struct {
	Expire List[register.Lifetime] // for the writes that name no ttl
	Quota  List[Quota]
	Keep   List[time.Duration] // how long a value stays after it was replaced; 0 exempts a prefix
	Audit  List[struct{}]      // whose changes are logged
	Public List[struct{}]      // what everybody may read
}

// A Quota limits the room that the keys of a prefix take.
type Quota struct {
	Bytes int64 // 0 means no limit
	Evict bool  // old entries make room for new ones
}

// A List has the rules of one flag, in the order of LongestFirst.
type List[T any] []Rule[T]

// A Rule gives the keys with a prefix a setting.
type Rule[T any] struct {
	Prefix string
	Value  T
}

// For returns the rule with the longest prefix that k has. found is false if k has none of the prefixes.
func (l List[T]) For(k key.Key) (r Rule[T], found bool) {
	for len(l) > scanMax { // one binary search for each length of prefixes
		start := string(k[:min(len(k), len(l[0].Prefix))])
		i, found := slices.BinarySearchFunc(l, start, func(r Rule[T], start string) int { return LongestFirst(r.Prefix, start) })
		if found {
			return l[i], true
		}
		l = l[sort.Search(len(l), func(i int) bool { return len(l[i].Prefix) < len(start) }):]
	}
	for _, r := range l {
		if strings.HasPrefix(string(k), r.Prefix) {
			return r, true
		}
	}
	return r, false
}

// scanMax is the number of rules up to which a scan is faster than a search.
const scanMax = 16

// LongestFirst orders prefixes by their length, and then by their bytes.
func LongestFirst(a, b string) int { return cmp.Or(len(b)-len(a), strings.Compare(a, b)) }

// Prefixes returns the prefix of each rule.
func (l List[T]) Prefixes() (prefixes []string) {
	for _, r := range l {
		prefixes = append(prefixes, r.Prefix)
	}
	return prefixes
}

// Prefixes returns the prefixes of all rules, sorted and without duplicates.
func (t *Table) Prefixes() []string {
	all := slices.Concat(t.Expire.Prefixes(), t.Quota.Prefixes(), t.Keep.Prefixes(), t.Audit.Prefixes(), t.Public.Prefixes())
	slices.Sort(all)
	return slices.Compact(all)
}

// Digest is equal for tables with the same rules, however they were spelled or ordered.
func (t *Table) Digest() string {
	d := xxhash.New()
	for _, r := range t.Expire {
		fmt.Fprintf(d, "expire %q %d %t\n", r.Prefix, r.Value.TTL, r.Value.Renew)
	}
	for _, r := range t.Quota {
		fmt.Fprintf(d, "quota %q %d %t\n", r.Prefix, r.Value.Bytes, r.Value.Evict)
	}
	for _, r := range t.Public {
		fmt.Fprintf(d, "public %q\n", r.Prefix)
	}
	for _, r := range t.Keep {
		fmt.Fprintf(d, "keep %q %d\n", r.Prefix, r.Value)
	}
	for _, r := range t.Audit {
		fmt.Fprintf(d, "audit %q\n", r.Prefix)
	}
	return fmt.Sprintf("%016x", d.Sum64())
}

// KeepFor returns how long the earlier values of k are kept, or 0.
func (t *Table) KeepFor(k key.Key) time.Duration {
	if r, _ := t.Keep.For(k); !k.IsHidden() {
		return r.Value
	}
	return 0
}

// Lifetimes returns the rules that give some keys with the prefix a deadline.
func (t *Table) Lifetimes(prefix string) List[register.Lifetime] {
	covering, _ := t.Expire.For(key.Key(prefix))
	return slices.DeleteFunc(slices.Clone(t.Expire), func(r Rule[register.Lifetime]) bool {
		return r.Value.TTL == 0 || r != covering && !strings.HasPrefix(r.Prefix, prefix)
	})
}

// Check finds a quota that could never evict, or whose evictions would make no room.
func (t *Table) Check() error {
	for _, r := range t.Quota {
		if r.Value.Evict && len(t.Lifetimes(r.Prefix)) == 0 {
			return fmt.Errorf("only keys under a rule of -expire are evicted: add one, such as -expire %s=30d,renew", Escape(r.Prefix))
		}
	}
	for _, prefix := range t.Prefixes() {
		quota, _ := t.Quota.For(key.Key(prefix))
		if expire, _ := t.Expire.For(key.Key(prefix)); quota.Value.Evict && expire.Value.TTL != 0 && t.KeepFor(key.Key(prefix)) != 0 {
			return fmt.Errorf("-keep would keep what is evicted, so no disk space would be freed: exempt the cache, as in -keep %s=none", Escape(prefix))
		}
	}
	return nil
}

// ParseExpire parses rules of the form PREFIX=TIME or PREFIX=TIME,renew.
func ParseExpire(text string) (List[register.Lifetime], error) {
	return grammar[register.Lifetime]{
		form: "PREFIX=TIME or PREFIX=TIME,renew, such as cache/=30d",
		value: func(text string) (l register.Lifetime, err error) {
			l.TTL, err = ParseTTL(text)
			l.ByRule = l.TTL != 0
			return l, err
		},
		option: "renew", optionNeeds: "a rule with a TTL, as in cache/=30d,renew",
		setOption: func(r *Rule[register.Lifetime]) bool { r.Value.Renew = true; return r.Value.TTL != 0 },
	}.parse(text)
}

// ParseQuota parses rules of the form PREFIX=SIZE, PREFIX=SIZE,evict or PREFIX=none.
func ParseQuota(text string) (List[Quota], error) {
	return grammar[Quota]{
		form: "PREFIX=SIZE or PREFIX=SIZE,evict, such as cache/=200GiB", value: parseQuota,
		option: "evict", optionNeeds: "a rule with a prefix and a size, as in cache/=200GiB,evict",
		setOption: func(r *Rule[Quota]) bool { r.Value.Evict = true; return r.Value.Bytes != 0 && r.Prefix != "" },
	}.parse(text)
}

// ParseKeep parses rules of the form PREFIX=TIME or PREFIX=none.
func ParseKeep(text string) (List[time.Duration], error) {
	return grammar[time.Duration]{form: "PREFIX=TIME or PREFIX=none, such as terraform/=90d", value: parseKeep}.parse(text)
}

// ParsePrefixes parses rules that have no value. A lone = is the empty prefix, so that an unset variable covers nothing.
func ParsePrefixes(text string) (List[struct{}], error) {
	return grammar[struct{}]{form: "a prefix such as docs/, or a lone = for all keys; an = in a prefix is %3D"}.parse(text)
}

// A grammar has what differs between the flags.
type grammar[T any] struct {
	form                string
	value               func(text string) (T, error) // nil if the rules have no value
	option, optionNeeds string
	setOption           func(*Rule[T]) (allowed bool)
}

func (g grammar[T]) parse(text string) (List[T], error) {
	var list List[T]
	seen := map[string]bool{}
	for _, word := range splitRules(text, g.value != nil) {
		if word == g.option {
			if len(list) == 0 || !g.setOption(&list[len(list)-1]) {
				return nil, fmt.Errorf("%s must follow %s", g.option, g.optionNeeds)
			}
			continue
		}
		r, err := g.parseRule(word)
		if err == nil && seen[r.Prefix] {
			err = errors.New("this prefix has a rule already")
		}
		if err != nil {
			return nil, fmt.Errorf("%.64q: %w", word, err)
		}
		list, seen[r.Prefix] = append(list, r), true
	}
	slices.SortFunc(list, func(a, b Rule[T]) int { return LongestFirst(a.Prefix, b.Prefix) })
	return list, nil
}

// splitRules splits a flag's text into rules and options. If rules have values, a unit may stand apart, as in "10 GiB".
func splitRules(text string, haveValues bool) (words []string) {
	for _, word := range strings.FieldsFunc(text, func(r rune) bool { return r == ',' || unicode.IsSpace(r) }) {
		if last := len(words) - 1; haveValues && last >= 0 && isUnit(word) && LacksUnit(valueOf(words[last])) {
			words[last] += " " + word
		} else {
			words = append(words, word)
		}
	}
	return words
}

func isUnit(word string) bool {
	_, timeErr := ParseDuration("1 " + word)
	_, sizeErr := ParseSize("1 " + word)
	return timeErr == nil || sizeErr == nil
}

func valueOf(rule string) string { return rule[strings.LastIndexByte(rule, '=')+1:] }

func (g grammar[T]) parseRule(word string) (r Rule[T], err error) {
	i := strings.LastIndexByte(word, '=')
	switch {
	case g.value == nil && i < 0:
		i = len(word)
	case g.value == nil && word != "=", i < 0:
		return r, errors.New("write a rule as " + g.form)
	}
	if err := CheckPrefix(word[:i]); err != nil {
		return r, fmt.Errorf("%w; a key's own slash there is %%2F, and its star is %%2A", err)
	}
	if r.Prefix, err = url.PathUnescape(word[:i]); err != nil {
		return r, errors.New("the prefix is percent-encoded as in a URL: write %25 for a percent sign")
	}
	if g.value != nil {
		r.Value, err = g.value(word[i+1:])
	}
	return r, err
}

// Escape returns a prefix as a rule spells it.
func Escape(prefix string) string {
	escaped := strings.NewReplacer("%2F", "/", "=", "%3D").Replace(url.PathEscape(prefix))
	if rest, found := strings.CutPrefix(escaped, "/"); found {
		return "%2F" + rest
	}
	return escaped
}
