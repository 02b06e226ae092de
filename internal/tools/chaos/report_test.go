package main

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

var baseTime = time.Unix(1_000_000, 0)

func timeAt(seconds float64) time.Time {
	return baseTime.Add(time.Duration(seconds * float64(time.Second)))
}

func TestLongestOutage(t *testing.T) {
	type seen struct {
		ended      float64
		key        string
		result     harness.Result
		unaffected bool
	}
	const from, to = 10, 20
	for _, tc := range []struct {
		name string
		seen []seen
		want float64
	}{
		{"no requests", nil, 0},
		{"nothing succeeded", []seen{{12, "e/0/0", harness.Failed, true}}, 10},
		{"the last success was before the interval", []seen{{9, "e/0/0", harness.OK, true}, {15, "e/0/0", harness.Unknown, true}}, 10},
		{"a refusal is an answer", []seen{{12, "e/0/0", harness.OK, true}, {16, "e/0/0", harness.Refused, true}, {19, "e/0/0", harness.OK, true}}, 4},
		{"unsorted requests", []seen{{19, "e/0/0", harness.OK, true}, {12, "e/0/0", harness.OK, true}}, 7},
		{"a pause at the end of the interval counts", []seen{{11, "e/0/0", harness.OK, true}, {14, "e/0/0", harness.OK, true}}, 6},
		{"a pause is cut off at the end of the interval", []seen{{11, "e/0/0", harness.OK, true}, {30, "e/0/0", harness.OK, true}}, 9},
		{"the longest pause of two keys counts", []seen{{11, "e/0/0", harness.OK, true}, {19, "e/0/0", harness.OK, true}, {19, "e/1/0", harness.OK, true}}, 9},
		{"a key and its successor count as one", []seen{{14, "e/0/0", harness.OK, true}, {18, "e/0/1", harness.OK, true}}, 4},
		{"requests to a faulty node are ignored", []seen{{12, "e/0/0", harness.OK, true}, {16, "e/0/0", harness.OK, false}}, 8},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var list []clientRequest
			for _, s := range tc.seen {
				list = append(list, clientRequest{harness.Request{Key: s.key, Ended: timeAt(s.ended), Result: s.result}, s.unaffected})
			}
			if got := longestOutage(list, timeAt(from), timeAt(to)); got != time.Duration(tc.want*float64(time.Second)) {
				t.Errorf("longestOutage = %v, want %v s", got, tc.want)
			}
		})
	}
}

func TestReport(t *testing.T) {
	r := newReport(42, 5)
	r.duration = 180 * time.Second
	for result := range harness.NumResults {
		r.addRequest(harness.Request{Kind: "put", Result: result})
	}
	r.addRequest(harness.Request{Kind: "get", Result: harness.Failed, Cause: "connection refused"})
	killStep := step{faults: []fault{{kind: killed, nodes: []int{1}}}}
	from, to := time.Unix(1, 0), time.Unix(2, 0)
	r.addStep(killStep, time.Second, 2*time.Second, 3*time.Second).add([]harness.Request{
		{Began: from, Ended: from}, {Began: from, Ended: to}, {Began: from, Ended: to, Result: harness.Unknown}, {Result: harness.Failed},
	}, from, to)
	r.addStep(killStep, 3*time.Second, time.Second, time.Second)
	r.addStep(step{faults: []fault{{kind: clusterPowerCut}}, safetyOnly: true}, 7*time.Second, 0, 0)
	r.verdicts[harness.ServedAgreed], r.verdicts[harness.OutageAgreed] = 9, 4
	r.notes = []string{"10 keys"}
	var b strings.Builder
	r.write(&b)
	for _, want := range []string{
		"## Chaos: 5 nodes, seed 42, 3m0s\n",
		"| get | 0 | 0 | 1 | 0 |\n| put | 1 | 1 | 1 | 1 |\n| **all** | 1 | 1 | 2 | 1 |\n",
		"\n20.00 % of all outcomes are unknown.\n",
		"| kill -9 | 2 | 3.0 s | 2.0 s | 3.0 s | 3 | 1 | 1 |\n| power cut on all nodes (beyond) | 1 | 7.0 s | 0.0 s | 0.0 s | 0 | 0 | 0 |\n",
		"| connection refused | 1 |\n",
		"9 rightly said that all keys can be served, 4 rightly reported an outage, 0 were wrong",
		"- 10 keys\n- **no guarantee was violated**\n",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("the report lacks %q:\n%s", want, b.String())
		}
	}
	r.violations = []error{errors.New("key k is lost")}
	b.Reset()
	r.write(&b)
	if !strings.Contains(b.String(), "- **BROKEN**: key k is lost\n") || strings.Contains(b.String(), "no guarantee was violated") {
		t.Errorf("the report does not show the violation, or still claims success:\n%s", b.String())
	}
}
