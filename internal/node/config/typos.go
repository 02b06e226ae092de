package config

import (
	"fmt"
	"strings"
	"unicode"
)

// This file handles typos, and the stray characters that editors, web pages and env-files add.

// TrimValue strips surrounding white space, invisible characters and one pair of quotes from a value. Stray spaces come
// from pasting. Quotes come from env-files, whose values Docker passes on unchanged. Stripping is safe, because valid
// values do not start or end with such characters. The one exception is -dataPath, which withDataPath handles
// separately.
func TrimValue(text string) string {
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

// suggestFlag returns a "did you mean" hint with the flag that is closest to an unknown name, or "" if no flag is
// close. formatName formats the flag's name for the hint.
func suggestFlag(name string, flags []Flag, formatName func(Flag) string) string {
	var names []string
	for _, f := range flags {
		names = append(names, f.Name)
	}
	f, found := findFlag(flags, Nearest(name, names))
	if !found {
		return ""
	}
	return "; did you mean " + formatName(f) + "?"
}

// Nearest returns the name that the user most likely meant by typed, or "" if none is close. A name is close if typed
// is its beginning, or if at most a third of it is wrong. Of two equally close names, the first wins.
func Nearest(typed string, names []string) (nearest string) {
	const minPrefix, maxLength = 3, 64 // bytes
	normalize := func(s string) string {
		return strings.ToLower(strings.Map(func(r rune) rune {
			if r == '-' || r == '_' || describeConfusable(r) != "" {
				return -1
			}
			return r
		}, s))
	}
	typed = normalize(typed[:min(len(typed), maxLength)])
	best := maxLength
	for _, name := range names {
		plain := normalize(name)
		distance := editDistance(typed, plain)
		if distance < best && (distance <= len(plain)/3 || len(typed) >= minPrefix && strings.HasPrefix(plain, typed)) {
			nearest, best = name, distance
		}
	}
	return nearest
}

// editDistance counts the insertions, deletions, substitutions and swaps of neighbours that turn a into b. It is known
// as the optimal string alignment distance.
func editDistance(a, b string) int {
	d := make([][]int, len(a)+1)
	for i := range d {
		d[i] = make([]int, len(b)+1)
		for j := range d[i] {
			switch {
			case i == 0 || j == 0:
				d[i][j] = i + j
			case a[i-1] == b[j-1]:
				d[i][j] = d[i-1][j-1]
			case i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1]:
				d[i][j] = 1 + min(d[i-1][j], d[i][j-1], d[i-2][j-2])
			default:
				d[i][j] = 1 + min(d[i-1][j], d[i][j-1], d[i-1][j-1])
			}
		}
	}
	return d[len(a)][len(b)]
}
