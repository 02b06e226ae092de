package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/estorajed/estorajed/internal/base/textfile"
	"github.com/estorajed/estorajed/internal/cli/archive"
	"github.com/estorajed/estorajed/internal/node/config"

	"github.com/mattn/go-isatty"

	"github.com/estorajed/estorajed/internal/model/rules"
)

func (in *invocation) note(text string) { fmt.Fprintln(in.stderr, "estorajed: note: "+printable(text)) }

// advise prints a note if a prefix looks like a mistake. It is no error: a key may begin with a slash, or hold a star.
func (in *invocation) advise(prefix string) {
	if doubt := rules.DoubtPrefix(prefix); doubt != "" {
		in.note(doubt)
	}
}

// withOutput runs a command whose standard output goes to the file of -to, if there is one. The file is replaced only if
// the command succeeds. A shell's > would empty it first.
func withOutput(mode fs.FileMode, run func(context.Context, *invocation) error) func(context.Context, *invocation) error {
	return func(ctx context.Context, in *invocation) error {
		if in.args.Own["to"] == nil {
			return run(ctx, in)
		}
		if in.args.Last("to") == "" {
			return usagef("-to needs the name of a file")
		}
		return archive.ReplaceFile(in.args.Last("to"), mode, func(w io.Writer) error {
			in.stdout = w
			return run(ctx, in)
		})
	}
}

var toFile = config.Flag{Name: "to", Placeholder: "FILE", Description: "write to this file; it is replaced only on success, and keeps its rights"}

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

func printable(text string) string { return textfile.Printable(text) }
