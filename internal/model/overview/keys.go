package overview

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
)

// This file finds what clients get, and what is wrong with the copies.

func (j *judge) failingRequests() {
	found := j.requests("failed", func(r health.Requests) uint64 { return r.Failed })
	now := j.members(func(m Member) bool { return m.Recent.Failed > 0 && !m.Recent.Past })
	for i := range found {
		if found[i].Past = len(now) == 0; 2*len(now) > len(j.Members) {
			found[i].Severity = outage
		}
	}
}

func (j *judge) slowRequests() {
	j.requests("took over a second", func(r health.Requests) uint64 { return r.Slow })
}

// requests says in one text at which nodes requests have gone wrong. It names no cause.
func (j *judge) requests(what string, wrong func(health.Requests) uint64) []apitypes.Finding {
	nodes := j.members(func(m Member) bool { return wrong(m.Recent) > 0 })
	if len(nodes) == 0 {
		return nil
	}
	var count, total uint64
	period := "minute"
	for _, m := range nodes {
		if count, total = count+wrong(m.Recent), total+m.Recent.Total; m.Recent.Minutes > 1 {
			period = fmt.Sprint(m.Recent.Minutes, " minutes")
		}
	}
	where := health.And(namesOf(nodes))
	if len(nodes) > namedNodesMax {
		where = fmt.Sprintf("%d nodes", len(nodes))
	}
	text := fmt.Sprintf("%d of %d requests at %s %s in the last %s", count, total, where, what, period)
	if worst := slices.MaxFunc(nodes, func(a, b Member) int { return cmp.Compare(wrong(a.Recent), wrong(b.Recent)) }); len(nodes) > 1 {
		text += fmt.Sprintf(", %d of them at %s", wrong(worst.Recent), worst.Name)
	}
	found := j.find(namesOf(nodes), text)
	for i := range found {
		found[i].Size = float64(count)
	}
	return found
}

func (j *judge) waitingNode() {
	if j.Waiting != "" {
		j.find([]string{j.Node}, j.Node+" does not serve yet")
	}
}

func (j *judge) unavailableKeys() {
	if j.Unavailable > 0 && j.Unavailable == j.Partitions {
		j.find(nil, "no keys are served")[0].Size = float64(j.Unavailable)
	} else if j.Unavailable > 0 {
		j.find(nil, "some keys are not served")[0].Size = float64(j.Unavailable)
	}
}

func (j *judge) heldMoves() {
	if r := j.Rebalance; r != nil && r.Hold != "" {
		j.find(nil, "moves are "+r.Hold+", so no partition gets a new owner", j.changeStep([]string{"resume"}, "Let them go on."))
	}
}

func (j *judge) missingCopies() {
	const text = "some keys lack a copy"
	switch r := j.Rebalance; {
	case len(j.Forgotten) > 0:
		j.find(nil, text, j.joinStep("Too few nodes are left for all copies.", "a"), j.changeStep([]string{"remove", j.Forgotten[0]}, "Or go on with fewer copies."))
	case j.Degraded == 0 || j.isOutOfCopies():
	case len(j.Faults) > 0 && !j.has(NodeDown): // the copies of a half-broken node come and go
	case len(j.Findings) > 0: // they have the cure
		j.find(nil, text)
	case r != nil && r.WaitReason != "" && len(j.Moves) == 0:
		j.find(nil, text, step("", "The missing copies are not being made: %s.", r.WaitReason))
	default:
		j.find(nil, text, step("", onlyWait))
	}
}

func (j *judge) vitalZones() {
	if j.ZoneRisk != "" {
		j.find(nil, "too few zones: "+j.ZoneRisk)
	}
}

// smallCluster is silent while there are more urgent things to do.
func (j *judge) smallCluster() {
	isUrgent := func(f apitypes.Finding) bool { return checkOf(f).place != nowhere }
	if len(j.Members) < j.WantedReplicas && !slices.ContainsFunc(j.Findings, isUrgent) {
		j.find(nil, "each key has only "+health.CountCopies(j.Replicas), j.joinStep(fmt.Sprintf("Each key gets %d copies once the cluster has %[1]d nodes.", j.WantedReplicas), "each"))
	}
}
