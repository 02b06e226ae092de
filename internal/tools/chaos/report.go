package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

// A clientRequest is a request that a client sent during a step.
type clientRequest struct {
	harness.Request
	unaffected bool // sent to a server (a node or the balancer) that the fault did not affect
}

// longestPause returns the longest time within [from, to] that any one key went without a successful request. Only
// requests to unaffected servers count. The clients request all keys continuously, so a long gap means that the key was
// unavailable.
func longestPause(seen []clientRequest, from, to time.Time) time.Duration {
	last := map[string]time.Time{} // time of each key's last success, indexed by path.Dir(key); see below
	var longest time.Duration
	pause := func(place string, until time.Time) {
		began := from
		if t := last[place]; t.After(from) {
			began = t
		}
		if until.After(to) {
			until = to
		}
		longest = max(longest, until.Sub(began))
	}
	inOrder := slices.SortedFunc(slices.Values(seen), func(a, b clientRequest) int { return a.Ended.Compare(b.Ended) })
	for _, s := range inOrder {
		// When too many writes to a key have an unknown outcome, the clients switch to a new key. The two keys differ
		// only after the last slash, and count as one key here.
		place := path.Dir(s.Key)
		if _, known := last[place]; !known {
			last[place] = time.Time{}
		}
		if !s.unaffected || s.Result != harness.OK && s.Result != harness.Refused || s.Ended.Before(from) {
			continue
		}
		pause(place, s.Ended)
		last[place] = s.Ended
	}
	for place := range last {
		pause(place, to)
	}
	return longest
}

// A tally summarizes all steps that injected the same kinds of fault.
type tally struct {
	count      int
	safetyOnly bool
	during     time.Duration // the longest time without success during the fault
	after      time.Duration // the longest time without success from the end of the fault to the end of the step
	recovery   time.Duration // the longest time from the end of the fault until every node reported a healthy cluster
}

// A report is what a campaign has found so far.
type report struct {
	seed     uint64
	nodes    int
	lasted   time.Duration
	requests map[string]*[harness.NumResults]int // by kind
	causes   map[string]int                      // failed requests by cause
	faults   map[string]*tally                   // by name of the fault
	notes    []string                            // results of the final checks
	broken   []error                             // guarantees that the product violated
}

func newReport(seed uint64, nodes int) *report {
	return &report{seed: seed, nodes: nodes, requests: map[string]*[harness.NumResults]int{}, causes: map[string]int{}, faults: map[string]*tally{}}
}

// count adds a request.
func (r *report) count(q harness.Request) {
	row := r.requests[q.Kind]
	if row == nil {
		row = &[harness.NumResults]int{}
		r.requests[q.Kind] = row
	}
	row[q.Result]++
	if q.Cause != "" {
		r.causes[q.Cause]++
	}
}

// addStep adds a finished step.
func (r *report) addStep(s step, during, after, recovery time.Duration) {
	t := r.faults[s.name()]
	if t == nil {
		t = &tally{safetyOnly: s.safetyOnly}
		r.faults[s.name()] = t
	}
	t.count++
	t.during, t.after, t.recovery = max(t.during, during), max(t.after, after), max(t.recovery, recovery)
}

func (r *report) total() (all [harness.NumResults]int, requests int) {
	for _, row := range r.requests {
		for i, n := range row {
			all[i] += n
			requests += n
		}
	}
	return all, requests
}

// write prints the report as Markdown.
func (r *report) write(w io.Writer) {
	all, requests := r.total()
	fmt.Fprintf(w, "## Chaos: %d nodes, seed %d, %v\n\n", r.nodes, r.seed, r.lasted.Round(time.Second))
	fmt.Fprint(w, "| operation | succeeded | precondition failed | failed without effect | outcome unknown |\n| --- | ---: | ---: | ---: | ---: |\n")
	row := func(name string, n [harness.NumResults]int) {
		fmt.Fprintf(w, "| %s | %d | %d | %d | %d |\n", name, n[harness.OK], n[harness.Refused], n[harness.Failed], n[harness.Unknown])
	}
	for _, kind := range slices.Sorted(maps.Keys(r.requests)) {
		row(kind, *r.requests[kind])
	}
	row("**all**", all)
	fmt.Fprintf(w, "\n%.2f %% of all outcomes are unknown.\n\n", 100*float64(all[harness.Unknown])/float64(max(requests, 1)))

	fmt.Fprint(w, "| fault | times | longest time without success, during the fault | after the fault | longest recovery |\n| --- | ---: | ---: | ---: | ---: |\n")
	names := slices.SortedFunc(maps.Keys(r.faults), func(a, b string) int {
		if x, y := r.faults[a].safetyOnly, r.faults[b].safetyOnly; x != y {
			if y {
				return -1
			}
			return 1
		}
		return cmp.Compare(a, b)
	})
	for _, name := range names {
		t := r.faults[name]
		if t.safetyOnly {
			name += " (beyond)"
		}
		fmt.Fprintf(w, "| %s | %d | %s | %s | %s |\n", name, t.count, seconds(t.during), seconds(t.after), seconds(t.recovery))
	}
	fmt.Fprint(w, "\nWithout success: the longest time that any one key went without a successful request, counting only servers that the fault did not affect. "+
		"Recovery: from the end of the fault until every node reports a healthy cluster. Beyond: the fault exceeds what the cluster must tolerate; the cluster may refuse requests, but must not give wrong answers.\n")

	if len(r.causes) > 0 {
		fmt.Fprint(w, "\n| requests failed because | times |\n| --- | ---: |\n")
		for _, cause := range slices.SortedFunc(maps.Keys(r.causes), func(a, b string) int { return cmp.Or(r.causes[b]-r.causes[a], cmp.Compare(a, b)) }) {
			fmt.Fprintf(w, "| %s | %d |\n", cause, r.causes[cause])
		}
	}
	fmt.Fprintln(w)
	for _, note := range r.notes {
		fmt.Fprintf(w, "- %s\n", note)
	}
	if len(r.broken) == 0 {
		fmt.Fprintln(w, "- **no guarantee was violated**")
	}
	for _, err := range r.broken {
		fmt.Fprintf(w, "- **BROKEN**: %v\n", err)
	}
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.1f s", d.Seconds()) }
