package listing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// An UnavailableError says that too few replicas answered, so that the list cannot be finished now.
type UnavailableError struct {
	Partition int
	Detail    string   // which replicas have no vote, and why
	Upgrade   []string // names of all nodes whose release cannot list
}

func (e *UnavailableError) Error() string {
	text := fmt.Sprintf("the keys cannot be listed: no quorum for partition %d (%s)", e.Partition, e.Detail)
	if len(e.Upgrade) > 0 {
		text += "; upgrade " + strings.Join(e.Upgrade, ", ")
	}
	return text
}

// Failure returns the *UnavailableError of a round that is not Covered.
func (r *Round) Failure(name func(ring.NodeID) string) error {
	gap, _, _ := r.findGap()
	var reasons []string
	for node := range r.table.Sets[gap.Partition].Members() {
		if reason := r.whyNoVote(node, gap); reason != "" {
			reasons = append(reasons, name(node)+": "+reason)
		}
	}
	failure := &UnavailableError{Partition: gap.Partition, Detail: strings.Join(reasons, "; ")}
	for _, node := range r.Nodes() {
		if errors.Is(r.refused[node], inventory.ErrScanUnsupported) {
			failure.Upgrade = append(failure.Upgrade, name(node))
		}
	}
	slices.Sort(failure.Upgrade) // the nodes' numbers depend on the order in which they joined
	return failure
}

// whyNoVote returns why a replica has no vote in a leaf, or "" if it has one.
func (r *Round) whyNoVote(node ring.NodeID, leaf inventory.LeafID) string {
	switch a := r.answerOf(node); {
	case a == nil:
		return shortReason(r.refused[node])
	case a.abstains[leaf.Partition]:
		return "it is discarding its old copies of the partition"
	case a.suspect[leaf]:
		return "it has lost files, which are not repaired yet"
	}
	return ""
}

// shortReason describes a node's error to a client, without addresses or file names. A nil error means no answer.
func shortReason(err error) string {
	if damage, ok := errors.AsType[*register.DamageError](err); ok {
		return "damaged: " + damage.What
	}
	switch {
	case err == nil || errors.Is(err, context.DeadlineExceeded):
		return "no answer in time"
	case errors.Is(err, register.ErrUnreachable):
		return "not reached"
	}
	return err.Error()
}

// readFailure returns the error of a list for a read that failed. The text of a *register.QuorumError speaks of writes.
func readFailure(err error) error {
	q, ok := errors.AsType[*register.QuorumError](err)
	if !ok {
		return err
	}
	detail := q.Detail
	if detail == "" {
		detail = shortReason(q.Cause)
	}
	return &UnavailableError{Partition: q.Partition, Detail: "a key had to be read: " + detail}
}
