package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/estorajed/estorajed/internal/node/config"
)

// Layout of the help, in characters.
const (
	helpColumn = 29
	helpWidth  = 110
)

// The words that may follow help, besides the commands.
const (
	helpFlags = "flags"
	helpAll   = "all" // as -help
)

const helpIntro = `estorajed keeps each key in a file of its own and serves it over HTTP.

usage: estorajed COMMAND [flags]   run a command
       estorajed [flags]           run a node
`

// help prints the overview, the flags of a node, both in full, or the help of one command.
func help(_ context.Context, in *invocation) error {
	switch {
	case len(in.words) == 0 || in.words[0] == "":
		writeShortHelp(in.stdout)
		return nil
	case in.words[0] == helpAll:
		writeCommands(in.stdout)
		fmt.Fprintln(in.stdout)
		fallthrough
	case in.words[0] == helpFlags:
		writeNodeFlags(in.stdout)
		return nil
	}
	c, err := lookupCommand(in.words[0])
	if err != nil {
		return usageError{err}
	}
	c.writeHelp(in.stdout)
	return nil
}

// writeShortHelp fits a terminal of 80 by 24 characters. Only the first group has summaries.
func writeShortHelp(w io.Writer) {
	const column = 20
	groups := commandGroups()
	_, usage, _ := strings.Cut(helpIntro, "\n\n")
	fmt.Fprintln(w, usage)
	for _, c := range groups[0].commands {
		fmt.Fprintf(w, "  %-*s%s\n", column, c.name+" "+c.args, c.summary)
	}
	fmt.Fprintln(w)
	for _, g := range groups[1:] {
		var names []string
		for _, c := range g.commands {
			names = append(names, c.name)
		}
		fmt.Fprintf(w, "%-*s%s\n", column+2, g.title+":", wrapAt(strings.Join(names, " "), column+2, 79))
	}
	io.WriteString(w, `
estorajed help COMMAND   its flags and an example
estorajed help flags     the flags of a node; 'help all' has everything
`)
}

func writeCommands(w io.Writer) {
	io.WriteString(w, helpIntro+"\n'estorajed help COMMAND' shows a command's flags and an example.\n")
	for _, g := range commandGroups() {
		fmt.Fprintf(w, "\n%s:\n", g.title)
		for _, c := range g.commands {
			writeRow(w, c.name+" "+c.args, c.summary)
		}
	}
}

func writeNodeFlags(w io.Writer) {
	io.WriteString(w, `The flags of a node follow. A flag is written -name value, -name=value or --name value. It may also be an
environment variable (-dataPath is ESTORAJED_DATA_PATH; an empty one counts as not set), or a line of the YAML
file that -config names (dataPath: /srv/data). The command line overrides the environment, which overrides
the file. -dataPath and -initialCluster may also be written -data-path and -initial-cluster.
`)
	for _, g := range config.FlagGroups() {
		writeFlags(w, g.Title, g.Flags)
	}
}

func (c command) writeHelp(w io.Writer) {
	fmt.Fprintf(w, "usage: estorajed %s\n\n%s\n", c.synopsis(), wrap(c.description(), 0))
	writeFlags(w, "Flags", c.flags)
	writeFlags(w, "What it works on", c.target)
	if c.asksNode() {
		fmt.Fprintf(w, "\n%s\n", wrap(targetHelp, 0))
	}
	fmt.Fprintf(w, "\nExample:\n  estorajed %s\n", c.example)
}

// description returns the summary as a sentence, followed by the details.
func (c command) description() string {
	return strings.TrimSpace(strings.ToUpper(c.summary[:1]) + c.summary[1:] + ". " + c.details)
}

func writeFlags(w io.Writer, title string, flags []config.Flag) {
	if len(flags) > 0 {
		fmt.Fprintf(w, "\n%s:\n", title)
	}
	for _, f := range flags {
		text := f.Description
		if value := cmp.Or(f.DefaultHelp, f.Default); f.Placeholder != "" && value != "" {
			text += " (default:\u00a0" + strings.ReplaceAll(value, " ", "\u00a0") + ")" // not to be split by wrap
		}
		writeRow(w, flagSynopsis(f), text)
	}
}

func flagSynopsis(f config.Flag) string { return strings.TrimSpace("-" + f.Name + " " + f.Placeholder) }

func writeRow(w io.Writer, name, text string) {
	fmt.Fprintf(w, "  %-*s%s\n", helpColumn-2, name, wrap(text, helpColumn))
}

// wrap breaks text into lines that end by helpWidth. The text begins in the given column, and further lines are
// indented to it. A no-break space keeps words together, and is printed as a space.
func wrap(text string, column int) string { return wrapAt(text, column, helpWidth) }

func wrapAt(text string, column, width int) string {
	var b strings.Builder
	end := column
	for word := range strings.SplitSeq(text, " ") {
		word = strings.ReplaceAll(word, "\u00a0", " ")
		switch {
		case b.Len() == 0:
		case end+1+len(word) > width:
			b.WriteString("\n" + strings.Repeat(" ", column))
			end = column
		default:
			word = " " + word
		}
		b.WriteString(word)
		end += len(word)
	}
	return b.String()
}
