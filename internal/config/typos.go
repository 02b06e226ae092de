package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// This file handles typos, and the stray characters that editors, web pages and env-files add.

// trimValue strips surrounding white space, invisible characters and one pair of quotes from a value. Stray spaces come
// from pasting. Quotes come from env-files, whose values Docker passes on unchanged. Stripping is safe, because valid
// values do not start or end with such characters. The one exception is -dataPath, which withDataPath handles
// separately.
func trimValue(text string) string {
	isBlank := func(r rune) bool { return unicode.IsSpace(r) || unicode.In(r, unicode.Zs, unicode.Cf) }
	text = strings.TrimFunc(text, isBlank)
	for _, pair := range []string{`""`, "''", "``", "“”", "‘’", "„“", "„”", "””", "’’", "«»"} {
		quotes := []rune(pair)
		rest, opened := strings.CutPrefix(text, string(quotes[0]))
		if inner, closed := strings.CutSuffix(rest, string(quotes[1])); opened && closed {
			return strings.TrimFunc(inner, isBlank)
		}
	}
	return text
}

// normalizeDashes replaces typographic dashes at the start of an argument by a hyphen. Word processors turn two hyphens
// into a dash.
func normalizeDashes(arg string) string {
	rest := strings.TrimLeft(arg, "‐‑‒–—―−")
	if rest == arg {
		return arg
	}
	return "-" + strings.TrimLeft(rest, "-")
}

// describeConfusable returns a description of r, such as "a tab", if r is invisible or easily mistaken for another
// character. It returns "" for any other character.
func describeConfusable(r rune) string {
	switch {
	case r == '\t':
		return "a tab"
	case strings.ContainsRune("\u00a0\u202f\u2007", r):
		return "a no-break space"
	case r == '\ufeff':
		return "a byte-order mark"
	case strings.ContainsRune("“”„‟‘’‚‛«»", r):
		return "a typographic quote"
	case strings.ContainsRune("‐‑‒–—―−", r):
		return "a typographic dash"
	case r == '…':
		return "an ellipsis"
	case r != ' ' && unicode.Is(unicode.Zs, r):
		return "an unusual space"
	case unicode.In(r, unicode.Cf, unicode.Cc) && r != '\n':
		return "a character that cannot be seen"
	}
	return ""
}

// confusableHint describes the first look-alike or invisible character in text, as a suffix for an error message. It
// returns "" if there is no such character.
func confusableHint(text string) string {
	for _, r := range text {
		if description := describeConfusable(r); description != "" {
			return fmt.Sprintf("; there is %s in it (U+%04X): retype it", description, r)
		}
	}
	return ""
}

// suggestion returns a "did you mean" hint with the flag that is closest to an unknown name, or "" if no flag is close.
// formatName formats the flag's name for the hint.
func suggestion(name string, formatName func(Flag) string) string {
	normalize := func(s string) string {
		return strings.ToLower(strings.Map(func(r rune) rune {
			if r == '-' || r == '_' || describeConfusable(r) != "" {
				return -1
			}
			return r
		}, s))
	}
	if len(name) > 2*len("etcd-client-port") { // more than twice as long as the longest flag
		return ""
	}
	distanceTo := func(f Flag) int { return editDistance(normalize(name), normalize(f.Name)) }
	nearest := slices.MinFunc(AllFlags(), func(a, b Flag) int { return cmp.Compare(distanceTo(a), distanceTo(b)) })
	if distanceTo(nearest) > len(normalize(nearest.Name))/2 {
		return "" // less than half of the name is right
	}
	return "; did you mean " + formatName(nearest) + "?"
}

// editDistance returns the Levenshtein distance between a and b.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			substitution := diagonal
			if a[i] != b[j] {
				substitution++
			}
			diagonal = row[j+1]
			row[j+1] = min(substitution, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
