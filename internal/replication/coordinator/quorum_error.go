package coordinator

import (
	"errors"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// annotateQuorumError adds details to the operation's error if that error is a *register.QuorumError. The
// register.Operation itself does not know the partition, or why replicas gave no answer.
func (p *proposer) annotateQuorumError() {
	_, err := p.op.Outcome()
	quorumErr, ok := errors.AsType[*register.QuorumError](err)
	if !ok {
		return
	}
	p.fillQuorumError(p.k, p.set, quorumErr, p.exchanges())
	// A full disk is the cause that callers can work around, whichever replica has failed last.
	if i := slices.IndexFunc(p.exchanges(), func(ex exchange) bool { return errors.Is(ex.err, register.ErrFull) }); i >= 0 {
		quorumErr.Cause = p.exchanges()[i].err
	}
}

// exchanges returns the latest message to each replica, and what came of it.
func (p *proposer) exchanges() []exchange {
	if p.fanout == nil {
		return nil
	}
	return p.fanout.exchanges
}

// newQuorumError returns a *register.QuorumError with the given cause, for an operation that reached too few replicas.
func (c *Coordinator) newQuorumError(k key.Key, set ring.Set, cause error, exchanges []exchange) error {
	quorumErr := &register.QuorumError{Cause: cause}
	c.fillQuorumError(k, set, quorumErr, exchanges)
	return quorumErr
}

// fillQuorumError fills in a quorum error's partition, and lists the replicas that failed to answer. An operation gives
// up as soon as a quorum is impossible, without waiting for the remaining replicas. Those replicas may be healthy, and
// the error must not blame them. So a live replica that has not answered yet counts as having answered, unless the
// message to it has timed out.
func (c *Coordinator) fillQuorumError(k key.Key, set ring.Set, quorumErr *register.QuorumError, exchanges []exchange) {
	quorumErr.Partition, _ = c.locate(k)
	quorumErr.RetryAfter = retryAfter
	quorumErr.Answered, quorumErr.Replicas = 0, 0
	quorumErr.Damaged = 0
	var silent []string
	for node := range set.Members() {
		quorumErr.Replicas++
		if i := slices.IndexFunc(exchanges, func(ex exchange) bool { return ex.node == node }); i >= 0 {
			if _, damaged := errors.AsType[*register.DamageError](exchanges[i].err); damaged {
				quorumErr.Damaged++
			}
		}
		if reason := c.noAnswerReason(node, exchanges); reason != "" {
			silent = append(silent, c.name(node)+" "+reason)
			continue
		}
		quorumErr.Answered++
	}
	quorumErr.Detail = strings.Join(silent, ", ")
	if quorumErr.OnlyDamage() {
		quorumErr.Detail += "; " + overwriteAdvice
	}
}

// overwriteAdvice is added to a quorum error whose only cause is damage.
const overwriteAdvice = "a PUT, POST or DELETE without a condition makes the key usable again"

// noAnswerReason returns a human-readable reason why a replica gave no answer. It returns "" if the replica answered,
// or counts as having answered (see fillQuorumError).
func (c *Coordinator) noAnswerReason(node ring.NodeID, exchanges []exchange) string {
	reached := c.isUp(node)
	if i := slices.IndexFunc(exchanges, func(ex exchange) bool { return ex.node == node }); i >= 0 {
		switch ex := exchanges[i]; {
		case ex.late:
			return "gave no answer"
		case ex.waiting || ex.err == nil:
			return ""
		case !errors.Is(ex.err, register.ErrUnreachable):
			return shortReason(ex.err)
		}
		reached = false
	}
	if reached {
		return ""
	}
	if w, ok := c.peer(node).(interface{ Why() string }); ok {
		if reason := w.Why(); reason != "" {
			return reason
		}
	}
	return "not reached"
}

// shortReason describes a replica's error in a few words, without file names.
func shortReason(err error) string {
	for _, known := range []struct {
		match error
		text  string
	}{
		{ErrLate, "gave no answer"},
		{register.ErrFull, "has a full disk"},
		{register.ErrFailed, "has a failed disk"},
		{register.ErrOverload, "is overloaded"},
		{register.ErrStopped, "is shutting down"},
		{register.ErrNoBytes, "does not have the value's bytes"},
	} {
		if errors.Is(err, known.match) {
			return known.text
		}
	}
	if damage, match := errors.AsType[*register.DamageError](err); match {
		return "has a damaged copy: " + damage.What
	}
	return "failed: " + err.Error()
}
