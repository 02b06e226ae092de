package rules

import (
	"cmp"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// What people type is accepted as earlier releases read it. The functions here say where they may have meant otherwise.

// CheckPrefix returns advice if a prefix, as somebody has typed it, is most likely a mistake.
func CheckPrefix(typed string) error {
	meant, _, hasStar := strings.Cut(strings.TrimLeft(typed, "/"), "*")
	switch {
	case strings.HasPrefix(typed, "/"):
		return fmt.Errorf("keys have no leading slash: write the prefix as %.64q", meant)
	case hasStar:
		return fmt.Errorf("a prefix has no wildcards: write it as %.64q", meant)
	}
	return nil
}

// DoubtPrefix says why a prefix may not be what was meant, or returns "". The prefix is literal, not percent-encoded.
func DoubtPrefix(prefix string) string {
	decoded, err := url.PathUnescape(prefix)
	switch advice := CheckPrefix(prefix); {
	case advice != nil:
		return advice.Error()
	case strings.ContainsAny(prefix, ",;") || strings.Contains(prefix, "/ "):
		return fmt.Sprintf("%.64q is one prefix, not a list: repeat the flag for each prefix", prefix)
	case strings.HasPrefix(prefix, "!"):
		return fmt.Sprintf("%.64q excludes nothing: the ! is a part of the prefix", prefix)
	case strings.Contains(prefix, "://"):
		return fmt.Sprintf("%.64q is a URL, but a prefix is only what follows the host and its slash", prefix)
	case strings.HasPrefix(prefix, "./"), strings.HasPrefix(prefix, "~/"), strings.Contains(prefix, `\`):
		return fmt.Sprintf("%.64q is taken as it is, and not as the path of a file", prefix)
	case strings.Trim(prefix, " \u00a0\"'“”") != prefix:
		return fmt.Sprintf("the space or quote is a part of the prefix %.64q", prefix)
	case err == nil && decoded != prefix:
		return fmt.Sprintf("%.64q is taken as it is, and not as %.64q", prefix, decoded)
	}
	return ""
}

// DoubtFolder is DoubtPrefix for a prefix that is most likely meant as a folder.
func DoubtFolder(prefix string) string {
	return cmp.Or(DoubtPrefix(prefix), doubtEnd(prefix))
}

func doubtEnd(prefix string) string {
	if last, _ := utf8.DecodeLastRuneInString(prefix); prefix == "" || strings.ContainsRune("/-_.:=@+#|", last) { // these separate the parts of names
		return ""
	}
	return fmt.Sprintf("%.64q has no closing slash, so it also covers keys such as %.70q; for the folder alone, write %.65q", prefix, prefix+"-old/a", prefix+"/")
}

// smallSize is the size below which a bare number more likely lacks its unit than counts bytes.
const smallSize = 1 << 20

var mayMeanBits = regexp.MustCompile(`[KMGT]b(/s)?$`)

// DoubtSize says why a valid size may not be what was meant, or returns "".
func DoubtSize(text string) string {
	if n, _ := ParseSize(strings.TrimSuffix(text, "/s")); mayMeanBits.MatchString(text) {
		return fmt.Sprintf("%s is read as bytes, not bits: %s", text, SpellSize(n))
	} else if LacksUnit(text) && 0 < n && n < smallSize {
		return fmt.Sprintf("%s has no unit, so it means %d bytes; add one, as in %[1]sMiB", text, n)
	}
	return ""
}

// mayMeanMonths matches minutes that follow no hours.
var mayMeanMonths = regexp.MustCompile(`^([\d.]+ ?y)? ?[\d.]+ ?m$`)

// DoubtRules says why the valid rules of a flag may not be what was meant.
func DoubtRules(flag, text string) (doubts []string) {
	haveValues := flag != "audit" && flag != "public"
	for _, rule := range splitRules(text, haveValues) {
		typed, value := rule, ""
		if i := strings.LastIndexByte(rule, '='); i >= 0 {
			typed, value = rule[:i], rule[i+1:]
		} else if haveValues {
			continue // an option
		}
		if prefix, _ := url.PathUnescape(typed); prefix == typed {
			doubts = append(doubts, DoubtFolder(prefix))
		} else { // who encodes a prefix knows what it holds
			doubts = append(doubts, doubtEnd(prefix))
		}
		ttl, _ := ParseTTL(value)
		switch {
		case flag == "quota":
			doubts = append(doubts, DoubtSize(value))
		case LacksUnit(value):
			doubts = append(doubts, fmt.Sprintf("%s has no unit, so it means seconds: %[1]ss; for days, write %[1]sd", rule))
		case mayMeanMonths.MatchString(value) && (flag == "keep" || ttl <= 12*time.Minute || ttl > day):
			doubts = append(doubts, fmt.Sprintf("%s means minutes, not months; write %[1]sin if that is meant, or else days, such as 90d", rule))
		}
	}
	return slices.DeleteFunc(doubts, func(doubt string) bool { return doubt == "" })
}

// Describe says in words what the rules of a flag mean.
func (t *Table) Describe(flag string) (meanings []string) {
	say := func(prefix, meaning string) {
		keys := fmt.Sprintf("keys that begin with %q", prefix)
		if prefix == "" {
			keys = "all keys"
		}
		meanings = append(meanings, keys+": "+meaning)
	}
	either := func(isSet bool, set, unset string) string {
		if isSet {
			return set
		}
		return unset
	}
	switch flag {
	case "expire":
		for _, r := range t.Expire {
			say(r.Prefix, either(r.Value.TTL != 0, "expire after "+SpellTime(r.Value.TTL)+either(r.Value.Renew, " unless they are read", ""), "never expire"))
		}
	case "quota":
		for _, r := range t.Quota {
			say(r.Prefix, either(r.Value.Bytes != 0, "at most "+SpellSize(r.Value.Bytes)+either(r.Value.Evict, ", by evicting old ones", ""), "no limit"))
		}
	case "keep":
		for _, r := range t.Keep {
			say(r.Prefix, either(r.Value != 0, "replaced values are kept for "+SpellTime(r.Value), "replaced values are not kept"))
		}
	case "audit":
		for _, r := range t.Audit {
			say(r.Prefix, "changes are logged")
		}
	case "public":
		for _, r := range t.Public {
			say(r.Prefix, "everybody may read them")
		}
	}
	slices.Sort(meanings)
	return meanings
}
