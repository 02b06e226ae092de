package coordinator

import (
	"errors"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
)

// annotateQuorumError adds details to the operation's error if that error is a *register.QuorumError. The
// register.Operation itself does not know the partition, or why replicas gave no answer.
func (r *proposer) annotateQuorumError() {
	_, err := r.op.Outcome()
	quorum, is := errors.AsType[*register.QuorumError](err)
	if !is {
		return
	}
	r.explain(r.k, r.set, quorum, r.exchanges())
}

// exchanges returns the latest message to each replica, and what came of it.
func (r *proposer) exchanges() []exchange {
	if r.fan == nil {
		return nil
	}
	return r.fan.exchanges
}

// newQuorumError returns a *register.QuorumError with the given cause, for an operation that reached too few replicas.
func (c *Coordinator) newQuorumError(k key.Key, set ring.Set, cause error, exchanges []exchange) error {
	quorum := &register.QuorumError{Cause: cause}
	c.explain(k, set, quorum, exchanges)
	return quorum
}

// explain fills in a quorum error's partition, and lists the replicas that failed to answer. An operation stops asking
// and waiting as soon as a quorum is impossible. Live replicas that it skipped for this reason are counted as having
// answered.
func (c *Coordinator) explain(k key.Key, set ring.Set, quorum *register.QuorumError, exchanges []exchange) {
	quorum.Partition, _ = c.place(k)
	quorum.RetryAfter = retryAfter
	quorum.Answered, quorum.Replicas = 0, 0
	quorum.Damaged = 0
	var silent []string
	for node := range set.Members() {
		quorum.Replicas++
		if i := slices.IndexFunc(exchanges, func(h exchange) bool { return h.node == node }); i >= 0 {
			if _, damaged := errors.AsType[*register.DamageError](exchanges[i].err); damaged {
				quorum.Damaged++
			}
		}
		if why := c.noAnswerReason(node, exchanges); why != "" {
			silent = append(silent, c.name(node)+" "+why)
			continue
		}
		quorum.Answered++
	}
	quorum.Detail = strings.Join(silent, ", ")
	if quorum.Damaged > 0 && quorum.Answered+quorum.Damaged > quorum.Replicas/2 {
		quorum.Detail += "; " + overwriteAdvice
	}
}

// overwriteAdvice is added to the error if damaged copies prevent a quorum.
const overwriteAdvice = "a PUT or POST without a condition, or a DELETE, makes the key usable again"

// noAnswerReason returns a human-readable reason why a replica gave no answer. It returns "" if the replica answered.
func (c *Coordinator) noAnswerReason(node ring.NodeID, exchanges []exchange) string {
	reached := c.up(node)
	if i := slices.IndexFunc(exchanges, func(h exchange) bool { return h.node == node }); i >= 0 {
		switch h := exchanges[i]; {
		case h.late:
			return "gave no answer"
		case h.waiting || h.err == nil:
			return ""
		case !errors.Is(h.err, register.ErrUnreachable):
			return shortReason(h.err)
		}
		reached = false
	}
	if reached {
		return ""
	}
	if w, can := c.peer(node).(interface{ Why() string }); can {
		if why := w.Why(); why != "" {
			return why
		}
	}
	return "not reached"
}

// shortReason describes a replica's error in a few words, without file names.
func shortReason(err error) string {
	for _, known := range []struct {
		is   error
		text string
	}{
		{ErrLate, "gave no answer"},
		{register.ErrFull, "has a full disk"},
		{register.ErrFailed, "has a failed disk"},
		{register.ErrOverload, "is overloaded"},
		{register.ErrStopped, "is shutting down"},
		{register.ErrNoBytes, "does not have the value's bytes"},
	} {
		if errors.Is(err, known.is) {
			return known.text
		}
	}
	if damage, is := errors.AsType[*register.DamageError](err); is {
		return "has a damaged copy: " + damage.What
	}
	return "failed: " + err.Error()
}
