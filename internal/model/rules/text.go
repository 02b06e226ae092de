package rules

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Kinds are the kinds of rules, by the names of their flags.
var Kinds = []string{"expire", "quota", "keep", "audit", "public"}

// Texts returns the rules of one kind as its flag takes them, by their prefixes.
func (t *Table) Texts(kind string) map[string]string {
	texts := map[string]string{}
	set := func(prefix, value, option string, hasOption bool) {
		if texts[prefix] = Escape(prefix) + "=" + value; hasOption {
			texts[prefix] += "," + option
		}
	}
	switch kind {
	case "expire":
		for _, r := range t.Expire {
			set(r.Prefix, cmp.Or(FormatTTL(r.Value.TTL), "never"), "renew", r.Value.Renew)
		}
	case "quota":
		for _, r := range t.Quota {
			size := strings.Replace(FormatSize(r.Value.Bytes), " bytes", "B", 1)
			if r.Value.Bytes == 0 {
				size = "none"
			}
			set(r.Prefix, size, "evict", r.Value.Evict)
		}
	case "keep":
		for _, r := range t.Keep {
			set(r.Prefix, cmp.Or(FormatTTL(r.Value), "none"), "", false)
		}
	default:
		for _, r := range map[string]List[struct{}]{"audit": t.Audit, "public": t.Public}[kind] {
			texts[r.Prefix] = cmp.Or(Escape(r.Prefix), "=")
		}
	}
	return texts
}

// Sorted returns the values of Texts in the order of their prefixes.
func (t *Table) Sorted(kind string) (list []string) {
	texts := t.Texts(kind)
	for _, prefix := range slices.Sorted(maps.Keys(texts)) {
		list = append(list, texts[prefix])
	}
	return list
}

// Set replaces the rules of one kind. Unlike a node's flags, it refuses a time without a unit.
func (t *Table) Set(kind, text string) (err error) {
	switch kind {
	case "expire":
		t.Expire, err = ParseExpire(text)
	case "quota":
		t.Quota, err = ParseQuota(text)
	case "keep":
		t.Keep, err = ParseKeep(text)
	case "audit":
		t.Audit, err = ParsePrefixes(text)
	case "public":
		t.Public, err = ParsePrefixes(text)
	}
	if err == nil && (kind == "expire" || kind == "keep") {
		for _, rule := range splitRules(text, true) {
			if LacksUnit(valueOf(rule)) {
				return fmt.Errorf("%.64q: a time needs a unit, as in %.64[1]sd for days", rule)
			}
		}
	}
	return err
}

// Edit removes the rules of one kind for some prefixes, and then adds or replaces those that other has.
func (t *Table) Edit(kind string, remove []string, other *Table) error {
	texts := t.Texts(kind)
	for _, prefix := range remove {
		delete(texts, prefix)
	}
	maps.Copy(texts, other.Texts(kind))
	return t.Set(kind, strings.Join(slices.Collect(maps.Values(texts)), " "))
}

// Quote returns text as one word for a shell, or as a part of one. What cannot be printed is escaped, as bash reads it.
func Quote(text string) string {
	switch {
	case strings.Trim(text, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_./:,=%@+-") == "":
		return text
	case utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }):
		return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
	}
	escaped := strconv.Quote(text)
	return "$'" + strings.ReplaceAll(escaped[1:len(escaped)-1], "'", `\'`) + "'"
}
