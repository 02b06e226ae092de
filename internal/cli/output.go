package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/mattn/go-isatty"

	"github.com/estorajed/estorajed/internal/rules"
)

func (in *invocation) note(text string) { fmt.Fprintln(in.stderr, "estorajed: note: "+printable(text)) }

// advise prints a note if a prefix looks like a mistake. It is no error: a key may begin with a slash, or hold a star.
func (in *invocation) advise(prefix string) {
	if doubt := rules.DoubtPrefix(prefix); doubt != "" {
		in.note(doubt)
	}
}

func writeJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	e.SetEscapeHTML(false)
	return e.Encode(v)
}

// isTerminal reports whether a reader or a writer is a terminal.
func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && isatty.IsTerminal(f.Fd())
}

// showKey returns a key as it is, if that is unambiguous and cannot control a terminal. Otherwise it quotes the key, with
// backslash escapes.
func showKey(key string) string {
	hidden := strings.ContainsFunc(key, func(r rune) bool { return !unicode.IsPrint(r) })
	if hidden || !utf8.ValidString(key) || strings.HasPrefix(key, `"`) || strings.TrimSpace(key) != key {
		return strconv.Quote(key)
	}
	return key
}

// printable replaces non-printable characters with spaces, so that text stays on one line and cannot control a
// terminal.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, text)
}
