package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/overview"
	"github.com/estorajed/estorajed/internal/node/config"
)

func TestTablesOfTheManualMatchTheCode(t *testing.T) {
	for _, table := range []struct{ page, name, want string }{
		{"reference/settings.md", "flags", flagsMarkdown()},
		{"reference/commands.md", "commands", commandsMarkdown()},
		{"reference/errors.md", "codes", codesMarkdown()},
		{"reference/findings.md", "findings", findingsMarkdown()},
	} {
		path := "../../packaging/docs/" + table.page
		begin, end := "<!-- "+table.name+": written by 'make rewrite' -->\n", "<!-- end of "+table.name+" -->\n"
		page, err := os.ReadFile(path)
		before, rest, found := strings.Cut(string(page), begin)
		got, after, closed := strings.Cut(rest, end)
		switch {
		case !found || !closed:
			t.Errorf("%s lacks the markers %s%s (read error: %v)", path, begin, end, err)
		case *rewrite:
			if err := os.WriteFile(path, []byte(before+begin+table.want+end+after), 0o644); err != nil {
				t.Error(err)
			}
		case got != table.want:
			t.Errorf("the table of %s in %s is out of date; run 'make rewrite'", table.name, path)
		}
	}
}

// commandsMarkdown returns the table of all commands for the manual.
func commandsMarkdown() string {
	var b strings.Builder
	b.WriteString("| command | what it does |\n| --- | --- |\n")
	for _, c := range commands() {
		fmt.Fprintf(&b, "| `%s` | %s |\n", c.synopsis(), c.summary)
	}
	return b.String()
}

// flagsMarkdown returns the table of all flags for the manual.
func flagsMarkdown() string {
	var b strings.Builder
	b.WriteString("| flag | environment | default | meaning |\n| --- | --- | --- | --- |\n")
	for _, g := range config.FlagGroups() {
		for _, f := range g.Flags {
			fallback := f.DefaultHelp
			if fallback == "" {
				fallback = "`" + f.Default + "`"
			}
			fmt.Fprintf(&b, "| `-%s` | `%s` | %s | %s |\n", f.Name, f.EnvName(), fallback, f.Description)
		}
	}
	return b.String()
}

// codesMarkdown returns the table of all codes of errors for the manual.
func codesMarkdown() string {
	var b strings.Builder
	b.WriteString("| status | code | meaning |\n| --- | --- | --- |\n")
	for _, row := range errcode.Table {
		fmt.Fprintf(&b, "| %d | `%s` | %s |\n", row.Status, row.Code, row.Meaning)
	}
	return b.String()
}

// findingsMarkdown returns the table of all findings for the manual.
func findingsMarkdown() string {
	var b strings.Builder
	b.WriteString("| code | severity | meaning | next step |\n| --- | --- | --- | --- |\n")
	example := strings.NewReplacer("NODE", "h3", "ENDS", "h1 and h3")
	for _, c := range overview.Checks() {
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", c.Code, c.Severity, c.Meaning, example.Replace(c.Step))
	}
	return b.String()
}
