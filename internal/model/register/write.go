package register

import (
	"errors"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// NewWrite begins a write. The write applies the change if change.Condition holds. The value argument describes the
// bytes to store.
func NewWrite(change Change, value Value, assignment Assignment) *Operation {
	return &Operation{task: task{isWrite: true, change: change, value: value, assignment: assignment}}
}

// A Lineage remembers chosen states that are too old to appear in Record.History.
type Lineage interface {
	// Predecessor returns the state that the given one replaced.
	Predecessor(state HistoryEntry) (prev HistoryEntry, known bool)
}

// UseLineage lets a write search for its earlier attempts among states that are too old for Record.History.
func (o *Operation) UseLineage(l Lineage) { o.lineage = l }

// isUnconditional reports whether o is a write without a condition. Only such a write may replace damaged copies.
func (o *Operation) isUnconditional() bool {
	return o.task.isWrite && o.task.fold == nil && !o.task.change.Condition.IfMatch.Sent && !o.task.change.Condition.IfNoneMatch.Sent
}

// decide chooses the next step once a quorum has promised. It may finish, propose a new record, or settle the newest
// state. To settle a state is to propose it again at this round's ballot, so that it becomes chosen.
func (o *Operation) decide() {
	newest, floor := o.tally.newest()
	if !o.task.isWrite {
		o.settleRead(newest, floor)
		return
	}
	if o.task.fold != nil {
		o.task.fold.decide(newest, floor)
		return
	}
	if o.tally.votes.Verdict() != ring.Won && !o.tally.lostBound.Less(newest.Ballot) {
		o.overwrite(highest(floor, o.tally.lostBound))
		return
	}
	version, notApplied := o.resolveEarlierAttempts(newest, floor)
	if !notApplied {
		return
	}
	switch {
	case !o.task.change.Condition.Holds(newest):
		o.finishUnchanged(newest, ErrPrecondition)
	case o.nothingToDelete(newest):
		o.finishUnchanged(newest, nil) // deleting an absent key succeeds and changes nothing
	default:
		o.proposeChange(newest, floor, version, newest.Present())
	}
}

var errTooManyDamaged = errors.New("cannot tell whether the write was applied: too many copies are damaged")

// overwrite writes blindly: it proposes the change in place of whatever the damaged copies held. lostBound is an upper
// bound of the ballots that those copies had accepted.
//
// This write may have been proposed before. If minVersion is at or below lostBound, the damaged copies may have held
// that earlier attempt. Writing again could then apply the change twice, so the write ends with an unknown outcome
// instead.
func (o *Operation) overwrite(lostBound Stamp) {
	if o.anySent() && !lostBound.Less(o.minVersion()) {
		o.finishUndecidable(errTooManyDamaged)
		return
	}
	o.proposeChange(&o.tally.noRecord, lostBound, Stamp{}, true)
	o.proposal.blind = true
}

// nothingToDelete reports whether the write is a delete and the key certainly has no value. A retried delete cannot
// rely on the answer 'no record'. An earlier attempt may have left its tombstone at a replica outside this quorum, and
// that tombstone could still be chosen later. Settling the newest state would rule this out, but there is no record to
// settle. So such a delete writes a tombstone as usual.
func (o *Operation) nothingToDelete(newest *Record) bool {
	mayBeChosenLater := newest.Ballot.IsZero() && o.anySent()
	return o.task.change.Kind == Tombstone && !newest.Present() && !mayBeChosenLater
}

func (o *Operation) settleRead(newest *Record, floor Stamp) {
	if newest.Ballot.IsZero() {
		o.finish(result{record: newest, floor: floor.Time}) // a quorum has no record, so the key is absent
		return
	}
	o.settle(newest, result{})
}

var errHistoryTooShort = errors.New("cannot tell whether the write was applied: the key's history does not reach back far enough")

// finishUndecidable ends a write whose outcome can no longer be determined.
func (o *Operation) finishUndecidable(reason error) {
	o.finishUnknown(reason)
	o.result.undeterminable = true
}

// resolveEarlierAttempts runs before the change is evaluated. It looks for an earlier attempt of this write, made by
// any coordinator. This is necessary because an interrupted attempt may have reached a minority of the replicas, and
// another round may complete that attempt. There are three results:
//   - An attempt is the newest state, or in its history. The write succeeds, at once or after settling that state.
//   - The search cannot tell whether an attempt was applied. The write ends with an unknown outcome.
//   - No attempt was applied or ever will be. Only then is notApplied true, and the caller evaluates the change.
//
// The returned version is zero, unless the key is unchanged since the last attempt was made. In that case it is the
// last attempt's version, and the caller proposes that version again.
//
// The floor is the highest Answer.Floor in the quorum, an upper bound of all versions that those replicas have purged.
func (o *Operation) resolveEarlierAttempts(newest *Record, floor Stamp) (version Stamp, notApplied bool) {
	tried, noRecord := o.attempts.sent, newest.Ballot.IsZero()
	minVersion := o.minVersion()
	maxVersion := newest.Version
	if noRecord {
		maxVersion = floor // purged records lay at or below the floor
	}
	applied, searchedAll := o.searchHistory(newest.History, minVersion)
	switch {
	case !noRecord && newest.Operation == o.task.assignment.Operation:
		o.settle(o.withValue(newest), o.success(newest.Version, newest.Written())) // this write is the newest record: complete it
	case applied != nil && o.tally.isKnownChosen(newest):
		o.finish(o.success(applied.Version, 0)) // this write was applied, and replaced since
	case applied != nil:
		o.settle(newest, o.success(applied.Version, 0))
	case tried && newest.Version == o.attempts.baseVersion && (!noRecord || floor.Less(minVersion)):
		return o.attempts.lastVersion, true // the last attempt's base is still the newest state: repeat that proposal
	case maxVersion.Less(minVersion):
		return Stamp{}, true // even the newest version predates this write, so the history cannot contain it
	case !noRecord && searchedAll:
		return Stamp{}, true // the history starts before this write and does not contain it
	case !tried && !o.task.assignment.SentBefore:
		return Stamp{}, true // nobody has sent an accept
	default:
		o.finishUndecidable(errHistoryTooShort)
	}
	return Stamp{}, false
}

// searchHistory looks for this write in a history, and then among the older states that the Lineage remembers.
// minVersion is the lowest version that the write can have. If the write is not found, searchedAll reports whether the
// search covered all states since that version.
func (o *Operation) searchHistory(history []HistoryEntry, minVersion Stamp) (found *HistoryEntry, searchedAll bool) {
	for i := range history {
		if history[i].Operation == o.task.assignment.Operation {
			return &history[i], true
		}
	}
	if len(history) == 0 {
		return nil, false
	}
	oldest := history[len(history)-1]
	for o.anySent() && o.lineage != nil && !oldest.Version.Less(minVersion) {
		prev, known := o.lineage.Predecessor(oldest)
		if !known || !prev.Version.Less(oldest.Version) {
			return nil, false
		}
		if prev.Operation == o.task.assignment.Operation {
			return new(prev), true
		}
		oldest = prev
	}
	return nil, oldest.Version.Less(minVersion)
}

// minVersion returns a lower bound for the version of any attempt of this write. Attempts can have different versions.
// An attempt gets a new version if it builds on a different state, or if a new coordinator makes it.
func (o *Operation) minVersion() Stamp {
	if o.attempts.sent && !o.task.assignment.SentBefore {
		return o.attempts.firstVersion // no earlier coordinator has sent an accept
	}
	return o.task.assignment.Operation
}

// finishUnchanged ends the write without a change. err says why; it is nil if there was nothing to change. In two
// cases, finishUnchanged first settles the newest state:
//   - The state is not known to be chosen. A result must not be reported until the state behind it is chosen.
//   - An earlier attempt of this write may have reached a replica. Settling uses a higher ballot, which prevents that
//     attempt from ever being chosen. If there is no record to settle, the outcome is unknown.
func (o *Operation) finishUnchanged(newest *Record, err error) {
	res := result{outcome: Outcome{Version: newest.Version, Replaced: newest.Present()}, record: newest, err: err}
	sent, noRecord := o.anySent(), newest.Ballot.IsZero()
	switch {
	case !sent && (noRecord || o.tally.isKnownChosen(newest)):
		o.finish(res)
	case noRecord:
		o.finishUndecidable(errHistoryTooShort)
	default:
		o.settle(newest, res)
	}
}

// proposeChange proposes the change on top of the newest state. If an earlier attempt was based on the same state, the
// caller passes that attempt's version. Otherwise it passes a zero version. hasValue is true if the key has a value, or
// may have one.
func (o *Operation) proposeChange(newest *Record, floor, version Stamp, hasValue bool) {
	o.attempts.baseVersion = newest.Version
	if version.IsZero() {
		version = o.rounds.ballot
		o.attempts.add(version, hasValue)
	}
	r := Record{
		Ballot:    o.rounds.ballot,
		Version:   version,
		Operation: o.task.assignment.Operation,
		History:   newest.successorHistory(floor),
		Kind:      o.task.change.Kind,
	}
	if r.Kind == Data {
		r.Metadata, r.Value = o.task.change.Metadata, o.task.value
	}
	o.date(&r, newest)
	o.propose(r, nil, o.success(version, r.Written()))
}

// attempts tracks a write's attempts, which are the proposals of its new record. Settling an existing state does not
// count as an attempt.
type attempts struct {
	sent         bool      // an attempt was handed out by Operation.Outbox, so it may have reached a replica
	firstVersion Stamp     // version of the first attempt that was sent
	lastVersion  Stamp     // version of the latest attempt
	baseVersion  Stamp     // version that the latest attempt replaces; zero if there was no record
	list         []attempt // one for each version

	buf [1]attempt // backing array for list, to save an allocation
}

// An attempt records a proposal's version, and whether the proposal replaces an existing value.
type attempt struct {
	version  Stamp
	replaces bool
}

// add records a proposal with a new version.
func (a *attempts) add(version Stamp, replaces bool) {
	a.lastVersion = version
	if a.list == nil {
		a.list = a.buf[:0]
	}
	a.list = append(a.list, attempt{version, replaces})
	if !a.sent {
		a.firstVersion = version
	}
}

// success returns the result to report if the attempt with the given version was applied. That attempt need not be the
// latest, because another round may have completed an earlier attempt. If another coordinator made the attempt, this
// coordinator does not know whether the key had a value. It then sets Replaced, to avoid wrongly reporting the key as
// new.
func (o *Operation) success(version Stamp, written Date) result {
	res := result{outcome: Outcome{Version: version, Replaced: true, Written: written}, changed: true}
	for _, a := range o.attempts.list {
		if a.version == version {
			res.outcome.Replaced = a.replaces
		}
	}
	return res
}

// withValue returns a copy of r with the value's bytes attached, if this node has them. The replicas then need not
// fetch the bytes. r must be a record of this write.
func (o *Operation) withValue(r *Record) *Record {
	rec := *r
	if rec.Kind == Data {
		rec.Value.Inline, rec.Value.Stage = o.task.value.Inline, o.task.value.Stage
	}
	return &rec
}

// successorHistory returns the history of a record that replaces r. If r is the zero Record, earlier records may have
// been purged or lost. Their versions were all at or below floor, so the history gets a single entry whose Version is
// floor.
func (r *Record) successorHistory(floor Stamp) []HistoryEntry {
	if r.Ballot.IsZero() {
		return []HistoryEntry{{Version: floor}}
	}
	h := make([]HistoryEntry, 0, HistoryDepth)
	h = append(h, HistoryEntry{r.Version, r.Operation})
	return append(h, r.History[:min(len(r.History), HistoryDepth-1)]...)
}
