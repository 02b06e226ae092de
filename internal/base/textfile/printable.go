package textfile

import (
	"strings"
	"unicode"
)

// Printable replaces non-printable characters with spaces, so that text stays on one line and cannot control a
// terminal.
func Printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, text)
}
