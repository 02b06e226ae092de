//go:build system

package main

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
)

// printed renders a manual page with groff, for a terminal so wide that no line wraps.
func printed(t *testing.T, page string) string {
	t.Helper()
	groff := exec.Command("groff", "-man", "-Tutf8", "-ww", "-P-cbou", "-rLL=900n")
	groff.Stdin = strings.NewReader(page)
	var out, complaints strings.Builder
	groff.Stdout, groff.Stderr = &out, &complaints
	if err := groff.Run(); err != nil || complaints.Len() > 0 {
		t.Fatalf("groff: %v\n%s", err, complaints.String())
	}
	return strings.NewReplacer("−", "-", "‐", "-").Replace(out.String())
}

func TestRoffReadsTheManPage(t *testing.T) {
	text := printed(t, manPage(table()))
	for _, f := range allFlags() {
		if !strings.Contains(text, f.described()) {
			t.Errorf("-%s is not described as %q", f.name, f.described())
		}
	}
}

func TestRoffEscapingRoundTrip(t *testing.T) {
	plain := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	text := plain(printed(t, manPage(awkward())))
	for _, f := range awkward()[0].flags {
		if want := plain(fmt.Sprintf("-%s %s %s", f.name, f.hint, f.described())); !strings.Contains(text, want) {
			t.Errorf("%q is missing from the rendered page", want)
		}
	}
}
