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

// A clientRequest is a request that a client sent during a step (one injection of faults, and the recovery).
type clientRequest struct {
	harness.Request
	unaffected bool // sent to a server (a node or the balancer) that the fault did not affect
}

// longestOutage returns the longest time within [from, to] for which some key had no successful request. A failed
// precondition (412) counts as a success. Requests to servers that the fault affected are ignored. The clients keep
// sending requests for every key, so a long gap means that the key was unavailable.
func longestOutage(requests []clientRequest, from, to time.Time) time.Duration {
	lastSuccess := map[string]time.Time{} // by path.Dir(key); see below
	var longest time.Duration
	recordGap := func(keyDir string, until time.Time) {
		began := from
		if t := lastSuccess[keyDir]; t.After(from) {
			began = t
		}
		if until.After(to) {
			until = to
		}
		longest = max(longest, until.Sub(began))
	}
	sorted := slices.SortedFunc(slices.Values(requests), func(a, b clientRequest) int { return a.Ended.Compare(b.Ended) })
	for _, req := range sorted {
		if req.Kind == harness.ListKind {
			continue
		}
		// When too many writes to a key have an unknown outcome, the clients replace it with a new key. The two keys
		// differ only after the last slash, and count as one key here.
		keyDir := path.Dir(req.Key)
		if _, known := lastSuccess[keyDir]; !known {
			lastSuccess[keyDir] = time.Time{}
		}
		if !req.unaffected || req.Result != harness.OK && req.Result != harness.Refused || req.Ended.Before(from) {
			continue
		}
		recordGap(keyDir, req.Ended)
		lastSuccess[keyDir] = req.Ended
	}
	for keyDir := range lastSuccess {
		recordGap(keyDir, to)
	}
	return longest
}

// A faultStats summarizes all steps that injected the same kinds of fault.
type faultStats struct {
	count        int
	safetyOnly   bool          // the cluster may refuse requests during this fault, but must not give wrong answers
	outageDuring time.Duration // the longest time without success during the fault
	outageAfter  time.Duration // the longest time without success from the end of the fault to the end of the step
	recovery     time.Duration // the longest time from the end of the fault until every node reported a healthy cluster
	requestCounts
}

// slowRequest is the time from which a request counts as slow.
const slowRequest = 500 * time.Millisecond

// requestCounts counts the requests that began during a fault, at servers that it did not affect.
type requestCounts struct{ all, failed, slow int }

func (c *requestCounts) add(requests []harness.Request, from, to time.Time) {
	for _, req := range requests {
		if req.Began.Before(from) || req.Began.After(to) {
			continue
		}
		if c.all++; req.Result == harness.Failed || req.Result == harness.Unknown {
			c.failed++
		} else if req.Ended.Sub(req.Began) > slowRequest {
			c.slow++
		}
	}
}

// A report is what a campaign has found so far.
type report struct {
	seed       uint64
	nodes      int
	duration   time.Duration
	requests   map[string]*[harness.NumResults]int // number of requests, by kind of request and by result
	causes     map[string]int                      // failed requests by cause
	faults     map[string]*faultStats              // by name of the fault
	verdicts   [harness.NumFindings]int            // comparisons of a node's status with requests, by finding
	living     livingCounts
	notes      []string // results of the final checks
	violations []error  // guarantees that the product violated
}

func newReport(seed uint64, nodes int) *report {
	return &report{seed: seed, nodes: nodes, requests: map[string]*[harness.NumResults]int{}, causes: map[string]int{}, faults: map[string]*faultStats{}}
}

// addRequest counts a request by its result and, if it failed, by the cause.
func (r *report) addRequest(req harness.Request) {
	row := r.requests[req.Kind]
	if row == nil {
		row = &[harness.NumResults]int{}
		r.requests[req.Kind] = row
	}
	row[req.Result]++
	if req.Cause != "" {
		r.causes[req.Cause]++
	}
}

// addStep adds a finished step, and returns the statistics of its faults.
func (r *report) addStep(s step, outageDuring, outageAfter, recovery time.Duration) *faultStats {
	stats := r.faults[s.name()]
	if stats == nil {
		stats = &faultStats{safetyOnly: s.safetyOnly}
		r.faults[s.name()] = stats
	}
	stats.count++
	stats.outageDuring, stats.outageAfter, stats.recovery = max(stats.outageDuring, outageDuring), max(stats.outageAfter, outageAfter), max(stats.recovery, recovery)
	return stats
}

func (r *report) total() (byResult [harness.NumResults]int, requests int) {
	for _, row := range r.requests {
		for i, n := range row {
			byResult[i] += n
			requests += n
		}
	}
	return byResult, requests
}

// write prints the report as Markdown.
func (r *report) write(w io.Writer) {
	byResult, requests := r.total()
	fmt.Fprintf(w, "## Chaos: %d nodes, seed %d, %v\n\n", r.nodes, r.seed, r.duration.Round(time.Second))
	fmt.Fprint(w, "| operation | succeeded | precondition failed | failed without effect | outcome unknown |\n| --- | ---: | ---: | ---: | ---: |\n")
	printRow := func(name string, n [harness.NumResults]int) {
		fmt.Fprintf(w, "| %s | %d | %d | %d | %d |\n", name, n[harness.OK], n[harness.Refused], n[harness.Failed], n[harness.Unknown])
	}
	for _, kind := range slices.Sorted(maps.Keys(r.requests)) {
		printRow(kind, *r.requests[kind])
	}
	printRow("**all**", byResult)
	fmt.Fprintf(w, "\n%.2f %% of all outcomes are unknown.\n\n", 100*float64(byResult[harness.Unknown])/float64(max(requests, 1)))

	fmt.Fprint(w, "| fault | times | longest time without success, during the fault | after the fault | longest recovery | requests | failed | slow |\n| --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: |\n")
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
		stats := r.faults[name]
		if stats.safetyOnly {
			name += " (beyond)"
		}
		fmt.Fprintf(w, "| %s | %d | %s | %s | %s | %d | %d | %d |\n", name, stats.count,
			formatSeconds(stats.outageDuring), formatSeconds(stats.outageAfter), formatSeconds(stats.recovery), stats.all, stats.failed, stats.slow)
	}
	fmt.Fprint(w, "\nWithout success: the longest time that any one key went without a successful request, counting only servers that the fault did not affect. "+
		"Requests: those that began at such servers during the fault; slow ones succeeded after more than "+slowRequest.String()+". "+
		"Recovery: from the end of the fault until every node reports a healthy cluster. A fault marked (beyond) exceeds what the cluster must tolerate; the cluster may refuse requests, but must not give wrong answers.\n")

	if len(r.causes) > 0 {
		fmt.Fprint(w, "\n| requests failed because | times |\n| --- | ---: |\n")
		for _, cause := range slices.SortedFunc(maps.Keys(r.causes), func(a, b string) int { return cmp.Or(r.causes[b]-r.causes[a], cmp.Compare(a, b)) }) {
			fmt.Fprintf(w, "| %s | %d |\n", cause, r.causes[cause])
		}
	}
	fmt.Fprintln(w)
	fmt.Fprintf(w, "- the nodes' verdicts were compared with reads and writes of every partition: %d rightly said that all keys can be served, "+
		"%d rightly reported an outage, %d were wrong; %d checks were undecided\n",
		r.verdicts[harness.ServedAgreed], r.verdicts[harness.OutageAgreed], r.verdicts[harness.Contradicted], r.verdicts[harness.Undecided])
	fmt.Fprintf(w, "- checked: %d holders of locks with leases, %d keys that must not end early, and %d changes that waiters heard of\n",
		r.living.holds, r.living.witnesses, r.living.changes)
	for _, note := range r.notes {
		fmt.Fprintf(w, "- %s\n", note)
	}
	if len(r.violations) == 0 {
		fmt.Fprintln(w, "- **no guarantee was violated**")
	}
	for _, err := range r.violations {
		fmt.Fprintf(w, "- **BROKEN**: %v\n", err)
	}
}

func formatSeconds(d time.Duration) string { return fmt.Sprintf("%.1f s", d.Seconds()) }
