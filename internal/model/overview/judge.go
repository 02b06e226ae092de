package overview

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
)

// A judge runs the checks, and collects their findings.
type judge struct {
	*Cluster
	adminPort int
	check     Check // the one that runs
}

// judge replaces o.Findings. Those that the node has sent tell since when each is there.
func (o *Cluster) judge(adminPort int) {
	j, remembered := &judge{Cluster: o, adminPort: adminPort}, o.Findings
	o.Findings = []apitypes.Finding{}
	for _, j.check = range Checks() {
		if o.Waiting == "" || j.check.place == nowhere || j.check.Code == notServing { // a waiting node hardly knows the others
			j.check.run(j)
		}
	}
	for _, f := range remembered {
		if checkOf(f).Code == "" {
			o.Findings = append(o.Findings, f)
		}
	}
	o.Severity = apitypes.SeverityOK
	for i, f := range o.Findings {
		if earlier := slices.IndexFunc(remembered, f.Matches); earlier >= 0 {
			f.Since = remembered[earlier].Since
		} else if f.Since.IsZero() && !o.isOlder {
			f.Since = o.Time
		}
		o.Findings[i].Since = f.Since.UTC().Truncate(time.Second)
		if f.Severity == outage || f.Severity == warning && o.Severity != outage {
			o.Severity = f.Severity
		}
	}
}

// find adds a finding for each of the nodes, or one for the whole cluster if there are none. Without steps, it gets the
// check's own. It returns what it has added.
func (j *judge) find(nodes []string, text string, steps ...apitypes.Advice) []apitypes.Finding {
	if len(steps) == 0 {
		steps = []apitypes.Advice{j.usualStep(nodes)}
	}
	if nodes = slices.Sorted(slices.Values(nodes)); len(nodes) == 0 {
		nodes = []string{""}
	}
	for _, node := range nodes {
		j.Findings = append(j.Findings, apitypes.Finding{
			Code: j.check.Code, Severity: j.check.Severity, Node: node, Text: text, Step: steps[0].Text, Command: steps[0].Command, Further: steps[1:],
		})
	}
	return j.Findings[len(j.Findings)-len(nodes):]
}

func (j *judge) usualStep(nodes []string) apitypes.Advice {
	return apitypes.Advice{Text: strings.ReplaceAll(j.check.Step, "NODE", health.And(nodes))}
}

// when makes a check of the whole cluster.
func when(holds func(*Cluster) bool, text string) func(*judge) {
	return func(j *judge) {
		if holds(j.Cluster) {
			j.find(nil, text)
		}
	}
}

// at makes a check with one text for a group of nodes. In it, NODE stands for them, and ASKED for the node that answers.
func at(nodes func(*Cluster) []string, text string) func(*judge) {
	return func(j *judge) {
		if names := nodes(j.Cluster); len(names) > 0 {
			j.find(names, strings.NewReplacer("NODE", sortedNames(names), "ASKED", j.Node).Replace(text))
		}
	}
}

// each makes a check with a text for each node.
func each(holds func(Member) bool, text string) func(*judge) {
	return func(j *judge) {
		for _, m := range j.members(holds) {
			j.find([]string{m.Name}, strings.ReplaceAll(text, "NODE", m.Name))
		}
	}
}

func inState(s health.State, text string) func(*judge) {
	return each(func(m Member) bool { return m.State == s }, text)
}

func (o *Cluster) members(holds func(Member) bool) []Member {
	return slices.DeleteFunc(slices.Clone(o.Members), func(m Member) bool { return !holds(m) })
}

func namesOf(members []Member) (names []string) {
	for _, m := range members {
		names = append(names, m.Name)
	}
	return names
}

const namedNodesMax = 3 // in a sentence of the headline; more are only counted

// areIn says that nodes are in a state.
func (o *Cluster) areIn(names []string, state string) string {
	switch {
	case len(names) > namedNodesMax:
		return fmt.Sprintf("%d of %d nodes are %s", len(names), len(o.Members), state)
	case len(names) > 1:
		return health.And(names) + " are " + state
	}
	return names[0] + " is " + state
}

func (o *Cluster) has(code string) bool {
	return slices.ContainsFunc(o.Findings, func(f apitypes.Finding) bool { return f.Code == code })
}

func (o *Cluster) hasFault(node string, cause health.Cause) bool {
	return slices.ContainsFunc(o.Faults, func(f health.Fault) bool { return f.Node == node && f.Cause == cause })
}
