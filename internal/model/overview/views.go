package overview

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
)

// The views of the findings. None of them judges.

// checkOf returns the check that has made a finding. It is zero if a later release has made it.
func checkOf(f apitypes.Finding) Check {
	for _, c := range Checks() {
		if c.Code == f.Code {
			return c
		}
	}
	return Check{}
}

// Distinct returns one finding for each text. It dates from the first of those that share it.
func Distinct(findings []apitypes.Finding) (distinct []apitypes.Finding) {
	for _, f := range findings {
		if last := len(distinct) - 1; last < 0 || distinct[last].Text != f.Text {
			distinct = append(distinct, f)
		} else if f.Since.Before(distinct[last].Since) {
			distinct[last].Since = f.Since
		}
	}
	return distinct
}

// headline says in a few words which nodes are in trouble, and what clients notice.
func (o *Cluster) headline() string {
	nodes := o.sentences(cause, state)
	switch i := slices.IndexFunc(o.Findings, func(f apitypes.Finding) bool { return checkOf(f).place == effect }); {
	case i >= 0 && o.Findings[i].Code != copiesMissing:
		return nodes + o.sentence(o.Findings[i].Text)
	case o.has(requestsFailing):
		return strings.TrimSpace(nodes)
	case i >= 0 && nodes == "":
		return "All keys are served, but some lack a copy."
	}
	return nodes + "All keys are served."
}

// sentences returns the first findings that have one of these places, each followed by a space.
func (o *Cluster) sentences(places ...place) string {
	var sentences []string
	for _, f := range Distinct(o.Findings) {
		if slices.Contains(places, checkOf(f).place) {
			sentences = append(sentences, o.sentence(f.Text)+" ")
		}
	}
	if more := len(sentences) - namedNodesMax; more > 1 {
		sentences = append(sentences[:namedNodesMax], fmt.Sprintf("There are %d more findings. ", more))
	}
	return strings.Join(sentences, "")
}

// sentence begins a clause with a capital, unless its first word is a name.
func (o *Cluster) sentence(clause string) string {
	first, _, _ := strings.Cut(clause, " ")
	first = strings.TrimSuffix(strings.TrimSuffix(first, ","), "'s")
	if first != "" && first != "etcd" && first != o.Node && !slices.Contains(namesOf(o.Members), first) && 'a' <= first[0] && first[0] <= 'z' {
		clause = strings.ToUpper(clause[:1]) + clause[1:]
	}
	return clause + "."
}

// Summary returns the lead, followed by the findings that it does not tell of.
func (o *Cluster) Summary() []string {
	lines := o.Lead()
	for _, f := range Distinct(o.Findings) {
		if p := checkOf(f).place; p == nowhere || p == state && !checkOf(f).routine {
			lines = append(lines, o.sentence(f.Text))
		}
	}
	return lines
}

// advice returns all steps, each once.
func (o *Cluster) advice() []apitypes.Advice {
	all := []apitypes.Advice{}
	for _, f := range o.Findings {
		for _, step := range f.Steps() {
			if !slices.Contains(all, step) {
				all = append(all, step)
			}
		}
	}
	return all
}

// Age returns for how long a finding has been there, or 0 if that is unknown.
func (o *Cluster) Age(f apitypes.Finding) time.Duration {
	if f.Since.IsZero() {
		return 0
	}
	return max(o.Time.Sub(f.Since).Truncate(time.Second), time.Second)
}

func public(findings []apitypes.Finding) []apitypes.Finding {
	findings = slices.Clone(findings)
	for i, f := range findings {
		findings[i] = Public(f)
	}
	return findings
}

// Public returns a finding without the words that not every client may see.
func Public(f apitypes.Finding) apitypes.Finding {
	if c := checkOf(f); c.private {
		return apitypes.Finding{Code: f.Code, Severity: f.Severity, Node: f.Node, Since: f.Since, Text: c.Meaning, Step: c.Step}
	}
	return f
}

// trouble returns the warnings as one line, for the probe of a node that is ready. The probe adds its verdict, which
// tells of the effects.
func trouble(findings []apitypes.Finding, self string) string {
	var texts []string
	for _, f := range Distinct(findings) {
		c := checkOf(f)
		if isOver := c.Code == notReady && f.Node == self; f.Severity != notice && c.place != effect && !isOver {
			texts = append(texts, f.Text)
		}
	}
	return health.Join(texts...)
}

// RoutineDelay keeps a quick restart out of the log and the events.
const RoutineDelay = 10 * time.Second

// IsOfRequests reports whether a code tells how requests have fared.
func IsOfRequests(code string) bool { return code == requestsFailing || code == requestsSlow }

// IsOfSettings reports whether a code tells of settings and upkeep, which stay as they are until someone acts.
func IsOfSettings(code string) bool {
	return slices.ContainsFunc(settingChecks(), func(c Check) bool { return c.Code == code })
}

// IsRoutine reports whether a finding is no sign of a fault, unless it lasts.
func IsRoutine(f apitypes.Finding) bool { return f.Severity == notice || checkOf(f).routine }
