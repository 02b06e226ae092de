package dashboards

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/node/observe"
)

const readmePath = "../../../dashboards/README.md"

func TestReadmeTablesMatchTheCode(t *testing.T) {
	file, err := os.ReadFile(readmePath)
	if err != nil {
		t.Fatal(err)
	}
	text := string(file)
	for _, part := range []struct{ name, want string }{
		{"dashboards", dashboardTable()},
		{"metrics", observe.Markdown()},
	} {
		begin, end := "<!-- "+part.name+": written by 'make rewrite' -->\n", "<!-- end of "+part.name+" -->\n"
		before, rest, found := strings.Cut(text, begin)
		got, after, closed := strings.Cut(rest, end)
		if !found || !closed {
			t.Fatalf("%s lacks the markers %s%s", readmePath, begin, end)
		}
		if got != part.want && !*rewrite {
			t.Errorf("the table of %s in %s is out of date; run 'make rewrite'", part.name, readmePath)
		}
		text = before + begin + part.want + end + after
	}
	if *rewrite {
		if err := os.WriteFile(readmePath, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// dashboardTable returns a table of what each dashboard is for.
func dashboardTable() string {
	var b strings.Builder
	b.WriteString("| dashboard | file in `grafana/` | what it answers |\n| --- | --- | --- |\n")
	for _, d := range All() {
		_, title, _ := strings.Cut(*d.Title, " / ")
		fmt.Fprintf(&b, "| %s | `%s` | %s |\n", title, FileName(d), *d.Description)
	}
	return b.String()
}
