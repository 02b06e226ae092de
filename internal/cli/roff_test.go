//go:build system

package cli

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/node/config"
)

// renderManPage renders a manual page with groff, for a terminal so wide that no line wraps.
func renderManPage(t *testing.T, page string) string {
	t.Helper()
	groff := exec.Command("groff", "-man", "-Tutf8", "-ww", "-P-cbou", "-rLL=900n")
	groff.Stdin = strings.NewReader(page)
	var out, stderr strings.Builder
	groff.Stdout, groff.Stderr = &out, &stderr
	if err := groff.Run(); err != nil || stderr.Len() > 0 {
		t.Fatalf("groff: %v\n%s", err, stderr.String())
	}
	return strings.NewReplacer("−", "-", "‐", "-").Replace(out.String())
}

func TestRoffReadsTheManPage(t *testing.T) {
	text := renderManPage(t, manPage(config.FlagGroups()))
	for _, f := range config.AllFlags() {
		if !strings.Contains(text, helpLine(f)) {
			t.Errorf("-%s is not described as %q", f.Name, helpLine(f))
		}
	}
}

func TestRoffEscapingRoundTrip(t *testing.T) {
	normalize := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	text := normalize(renderManPage(t, manPage(specialCharFlags())))
	for _, f := range specialCharFlags()[0].Flags {
		if want := normalize(fmt.Sprintf("-%s %s %s", f.Name, f.Placeholder, helpLine(f))); !strings.Contains(text, want) {
			t.Errorf("%q is missing from the rendered page", want)
		}
	}
}
