package main

import (
	"fmt"
	"io"
	"strings"
)

// write prints one line for drill number n, and below it the text of each finding that counts against the product.
func (s score) write(w io.Writer, n int) {
	named := "not named"
	if s.drill.isHarmless() {
		named = "harmless"
	} else if s.namedAfter > 0 {
		named = "named after " + formatSeconds(s.namedAfter)
	}
	var seen []string
	var notes strings.Builder
	for _, f := range s.sightings {
		seen = append(seen, fmt.Sprintf("%s(%s)@%.0fs", f.Code, f.Node, f.after.Seconds()))
		if label := f.label(); label != "" {
			fmt.Fprintf(&notes, "    %s: %s: %s\n", label, seen[len(seen)-1], f.Text)
		}
	}
	fmt.Fprintf(w, "%2d. %v | %d requests, %d failed, %d slow | %s | %d of %d looks wrongly healthy | %d changes | %v\n%s",
		n, s.drill, s.all, s.failed, s.slow, named, s.wronglyHealthy, len(s.looks), s.changes, seen, &notes)
	if s.before.Severity != "ok" {
		fmt.Fprintf(w, "    note: the severity was %q before the drill\n", s.before.Severity)
	}
	if s.unanswered > 0 {
		fmt.Fprintf(w, "    note: %d looks got no readable answer\n", s.unanswered)
	}
	if s.unfinished != nil {
		fmt.Fprintf(w, "    note: the operation did not finish: %v\n", s.unfinished)
	}
}

func (r ruling) label() string {
	switch {
	case r.isWarning:
		return "WARNING"
	case r.isFalse:
		return "FALSE"
	case r.isApart:
		return "apart"
	}
	return ""
}

// writeScores prints the figures of all drills as Markdown.
func writeScores(w io.Writer, seed uint64, scores []score) {
	var healthy, wrong, felt, named, warnings, apart, changes, mostChanges int
	count := func(n *int, counts bool) {
		if counts {
			*n++
		}
	}
	for _, s := range scores {
		healthy, changes, mostChanges = healthy+s.wronglyHealthy, changes+s.changes, max(mostChanges, s.changes)
		wasFelt := !s.drill.isHarmless() && s.failed+s.slow > 0
		count(&felt, wasFelt)
		count(&named, wasFelt && s.namedAfter > 0 && s.namedAfter <= patience)
		for _, f := range s.sightings {
			count(&wrong, f.isFalse)
			count(&warnings, f.isWarning)
			count(&apart, f.isApart)
		}
	}
	fmt.Fprintf(w, "\n## Drills: seed %d, %d drills\n\n| figure | measured | goal |\n| --- | ---: | ---: |\n", seed, len(scores))
	fmt.Fprintf(w, "| verdicts of healthy after %v of failing requests | %d | 0 |\n", patience, healthy)
	fmt.Fprintf(w, "| false causes | %d | 0 |\n", wrong)
	fmt.Fprintf(w, "| felt faults whose node was named within %v | %d of %d | 95 %% |\n", patience, named, felt)
	fmt.Fprintf(w, "| warnings of a fault in harmless drills | %d | 0 |\n", warnings)
	fmt.Fprintf(w, "| changes of the verdict | %d, at most %d in a drill | |\n", changes, mostChanges)
	fmt.Fprintf(w, "| findings counted apart, because the machine is shared | %d | |\n", apart)
}
