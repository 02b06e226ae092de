package register

import (
	"slices"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// FoldMax is how many writes may share one round. The record's history must name them all, and the state before them.
const FoldMax = HistoryDepth

// CanFold reports whether the write may share a round with other writes. A fold does not search for earlier attempts.
// It also takes no staged value, which would stay at the replicas unused if a later write of the fold replaced it.
func (o *Order) CanFold() bool {
	return o.Change.Kind != None && !o.Assignment.SentBefore && o.Value.Stage.IsZero()
}

// A Folded is one write of a Fold.
type Folded struct {
	Order Order
	// Version is the version that the write gets if it is applied. The runner draws it after the write's ID, after the
	// version of the previous write, and before the round's ballot.
	Version Stamp

	result   result // holds only once the round has succeeded
	replaces Stamp  // the version of the state before the write
}

// A Fold applies several queued writes of a key in a single round. It stores only the last state; the earlier ones
// appear in that record's history. See "Folded writes" in the package comment.
//
// The runner drives Fold.Operation like any other operation. Then it notes Fold.States in its Lineage, and calls
// Fold.Split.
type Fold struct {
	op     Operation
	writes []Folded
	base   Record // the state on which the proposal was built
}

// NewFold begins a fold of at most FoldMax writes, in the given order. Order.CanFold must hold for each.
func NewFold(writes []Folded) *Fold {
	f := &Fold{writes: writes}
	a := Assignment{Optimistic: true}
	for i := range writes {
		if limit := writes[i].Order.Assignment.MaxBallot; !limit.IsZero() && (a.MaxBallot.IsZero() || limit.Less(a.MaxBallot)) {
			a.MaxBallot = limit
		}
	}
	f.op.task = task{isWrite: true, assignment: a, fold: f}
	return f
}

// Operation returns the fold's round.
func (f *Fold) Operation() *Operation { return &f.op }

// decide judges each write on the state that the previous one leaves, and proposes the last state.
func (f *Fold) decide(newest *Record, floor Stamp) {
	o := &f.op
	if o.tally.votes.Verdict() != ring.Won || !f.versionsAscend(highest(newest.Ballot, floor)) || !writtenOnlyBy(o.rounds.ballot.Node, newest) {
		o.giveUp()
		return
	}
	f.base = *newest
	state := *newest
	for i := range f.writes {
		w := &f.writes[i]
		w.result, w.replaces = result{outcome: Outcome{Version: state.Version, Replaced: state.Present()}}, state.Version
		switch change := &w.Order.Change; {
		case !change.Condition.Holds(&state):
			w.result.err = ErrPrecondition
		case change.Kind == Tombstone && !state.Present(): // nothing to delete
		default:
			w.result.outcome.Version, w.result.changed = w.Version, true
			prev := state
			state = Record{Ballot: o.rounds.ballot, Version: w.Version, Operation: w.Order.Assignment.Operation, History: state.successorHistory(floor), Kind: change.Kind}
			if state.Kind == Data {
				state.Metadata, state.Value = change.Metadata, w.Order.Value
			}
			o.date(&state, &prev)
			w.result.outcome.Written = state.Written()
		}
	}
	if state.Version == newest.Version {
		o.finishUnchanged(newest, nil)
		return
	}
	o.propose(state, nil, result{changed: true})
}

// versionsAscend reports whether the versions rise from above prev to below the ballot, each above its write's ID.
// Searches of the history rely on this order.
func (f *Fold) versionsAscend(prev Stamp) bool {
	for i := range f.writes {
		w := &f.writes[i]
		if !highest(prev, w.Order.Assignment.Operation).Less(w.Version) {
			return false
		}
		prev = w.Version
	}
	return prev.Less(f.op.rounds.ballot)
}

// writtenOnlyBy reports whether node made r and a full history before it. Otherwise another coordinator may be at work.
// A fold would push its attempt out of the history at once, and its outcome would become unknown.
func writtenOnlyBy(node ring.NodeID, r *Record) bool {
	foreign := func(h HistoryEntry) bool { return h.Version.Node != node }
	return r.Version.Node == node && len(r.History) == HistoryDepth && !slices.ContainsFunc(r.History, foreign)
}

// States returns the records that the coordinator's Lineage must note, oldest first. A fold replaces the whole history,
// so only the Lineage links its states to the earlier ones. This holds for a failed round too, because another round
// may complete its proposal.
func (f *Fold) States() []*Record {
	if !f.op.Sent() {
		return nil
	}
	return []*Record{&f.base, f.op.proposal.record}
}

// Split ends the fold and returns an Operation for each write. If the round has succeeded, they are all decided.
// Otherwise none is, and the runner drives them one after the other. A write that was in the proposal then counts that
// proposal as its own first attempt.
func (f *Fold) Split() []*Operation {
	succeeded := f.op.Decided() && f.op.result.err == nil
	ops := make([]*Operation, len(f.writes))
	for i := range f.writes {
		w := &f.writes[i]
		o := NewWrite(w.Order.Change, w.Order.Value, w.Order.Assignment)
		if f.op.Sent() && w.result.changed {
			o.attempts.add(w.Version, w.result.outcome.Replaced)
			o.attempts.sent, o.attempts.baseVersion, o.proposal.count = true, w.replaces, 1
			o.tally.set = f.op.tally.set
		}
		if succeeded {
			o.finish(w.result)
		}
		ops[i] = o
	}
	return ops
}
