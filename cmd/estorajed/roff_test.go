//go:build system

package main

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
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
	text := renderManPage(t, manPage(flagGroups()))
	for _, f := range allFlags() {
		if !strings.Contains(text, f.helpLine()) {
			t.Errorf("-%s is not described as %q", f.name, f.helpLine())
		}
	}
}

func TestRoffEscapingRoundTrip(t *testing.T) {
	normalize := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	text := normalize(renderManPage(t, manPage(specialCharFlags())))
	for _, f := range specialCharFlags()[0].flags {
		if want := normalize(fmt.Sprintf("-%s %s %s", f.name, f.placeholder, f.helpLine())); !strings.Contains(text, want) {
			t.Errorf("%q is missing from the rendered page", want)
		}
	}
}
