package overview

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
)

// An unsteady node is one finding. So its absences, and what follows from them, get none of their own unless they last
// for briefAbsence.
const briefAbsence = 30 * time.Second

func (o *Cluster) isUnsteady(node string) bool {
	return slices.ContainsFunc(o.Faults, func(f health.Fault) bool {
		return f.Cause == health.Unsteady && (f.Node == node || slices.Contains(f.Peers, node))
	})
}

func (j *judge) faults() {
	for _, f := range j.Faults {
		isBrief := f.Cuts(f.Node) && j.isUnsteady(f.Node) && j.Time.Sub(f.Since) < briefAbsence
		if string(f.Cause) != j.check.Code || isBrief && (f.Cause == health.Cut || f.Cause == health.SlowLink) {
			continue
		}
		found := j.find([]string{f.Node}, f.Text, apitypes.Advice{Text: f.Step})
		found[0].Peers, found[0].Since, found[0].Size, found[0].Past = f.Peers, f.Since, f.Size, f.Past
	}
}

func (j *judge) fallingBehind() {
	for _, m := range j.Members {
		isExplained := slices.ContainsFunc(j.Faults, func(f health.Fault) bool { return f.Node == m.Name || slices.Contains(f.Peers, m.Name) })
		if m.FallsBehind && !isExplained {
			j.find([]string{m.Name}, fmt.Sprintf("%s takes writes more slowly than they come, and lacks %d keys so far", m.Name, m.Missed))[0].Size = float64(m.Missed)
		}
	}
}

func (j *judge) failedDisks() {
	for _, m := range j.Members {
		if m.State != health.ReadOnly || j.hasFault(m.Name, health.NoDescriptors) {
			continue
		}
		text, advice := "the disk of "+m.Name+" has failed", j.usualStep([]string{m.Name})
		if m.DiskError != "" {
			text += " (" + m.DiskError + ")"
		}
		j.find([]string{m.Name}, text, advice, step(healthCommand(m), "This command has the whole error."))
	}
}

// unreadyNodes finds those for which no earlier check has a reason.
func (j *judge) unreadyNodes() {
	unready := j.members(func(m Member) bool {
		isNamed := slices.ContainsFunc(j.Findings, func(f apitypes.Finding) bool { return f.Node == m.Name && checkOf(f).place == state })
		return !m.Ready && m.State != health.Down && !isNamed && (m.State != health.Starting || !j.isUnsteady(m.Name))
	})
	if len(unready) > 0 {
		j.find(namesOf(unready), j.areIn(namesOf(unready), "not ready"))
	}
}

func (j *judge) buildingIndexes() {
	for _, m := range j.Members {
		if s := m.Storage; s != nil && s.Index != nil && !s.Index.Ready {
			j.find([]string{m.Name}, fmt.Sprintf("%s takes no part in lists until its index of keys is built: %d %% done (%s)", m.Name, int(100*s.Index.Progress), s.Index.Reason))
		}
	}
}

// reportedProblems passes on what nodes say of themselves. Those that say the same share a text.
func (j *judge) reportedProblems() {
	nodesByText := map[string][]string{}
	for node, problems := range j.problems {
		for _, p := range problems {
			if p.Code == j.check.Code {
				nodesByText[p.Text] = append(nodesByText[p.Text], node)
			}
		}
	}
	for _, text := range slices.Sorted(maps.Keys(nodesByText)) {
		nodes := nodesByText[text]
		if !slices.Contains(nodes, j.Node) {
			text = "at " + health.And(nodes) + ": " + text
		}
		j.find(nodes, text)
	}
}

// olderProblem passes on the one line in which a release before 0.7 has all its problems.
func (j *judge) olderProblem() {
	if !j.isOlder || j.Verdict == "" || j.Waiting != "" { // the lead then has the line
		return
	}
	problem := j.Etcd.Problem
	if outage, ok := strings.CutPrefix(j.Verdict, health.NotAllServed); ok { // the line then begins with the same text
		problem = strings.TrimPrefix(strings.TrimPrefix(problem, outage), "; ")
	}
	if problem != "" {
		j.find([]string{j.Node}, problem)
	}
}

func (j *judge) otherClusters() {
	for _, sentences := range j.Warnings {
		j.find(nil, strings.TrimSuffix(sentences, "."))
	}
}

func (j *judge) differentTokens() {
	if open := j.nodesByTokenDigest[""]; len(j.nodesByTokenDigest) > 1 && len(open) > 0 {
		j.find(open, fmt.Sprintf("clients can use %s without a token, but the other nodes require one", sortedNames(open)))
	} else if len(j.nodesByTokenDigest) > 1 {
		j.find(nil, j.check.Meaning)
	}
}
