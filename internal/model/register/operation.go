package register

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// Limits of one operation. Time limits are up to the caller, which calls Timeout and Expire.
const (
	roundsMax           = 64                   // rounds before the operation gives up
	staleTableRoundsMax = 16                   // rounds to wait for a replica to update its ring table; about 300 ms
	looksMax            = 2                    // times a read retries if replicas disagree; then it runs Paxos
	initialPause        = 2 * time.Millisecond // longest pause after the first round; doubles with each round
	pauseDoublingsMax   = 5                    // maximum number of times that the pause doubles
)

// An Operation is one client operation on one key, at its coordinator. It is a state machine: it holds no clock, starts
// no goroutine and sends nothing. Its caller, the runner, drives it with this loop:
//
//	for !op.Decided() {
//		if op.Idle() {
//			wait up to op.MaxPause()
//			if op.NeedsBallot(), generate a ballot above op.HighestRefusal()
//			op.Begin(set, ballot)
//		}
//		send op.Outbox()
//		op.Deliver(answer), or op.Fail(no answer), or op.Timeout() when the round takes too long, or op.Expire()
//	}
//	return op.Outcome()
//
// Each round uses one set of replicas. If the key's replicas change during an operation, the next round uses the new
// set. This file starts and ends rounds. tally.go evaluates the answers of a phase. write.go and read.go hold what is
// specific to writes and reads.
//
// To look is to ask the replicas for their states without requesting promises. To settle a state is to propose it again
// at a new ballot, so that it becomes chosen. A mend is an operation that repairs a damaged copy.
type Operation struct {
	task    task
	stage   stage
	phaseID uint32 // rises with each phase; sent as Message.Round, so that answers to earlier phases can be ignored

	rounds   rounds
	outbox   outbox   // messages of the current phase
	tally    tally    // answers of the current phase
	proposal proposal // of the latest accept phase

	attempts attempts // used by writes only
	lineage  Lineage  // used by writes only; may be nil
	calendar Calendar // likewise

	lookNext    bool // the next round sends Look instead of Prepare; set only for reads
	failedLooks int  // Look rounds in which the replicas disagreed; reset when the read tries to settle

	result result // set once the operation is decided
}

// A task is what an operation was asked to do. It never changes.
type task struct {
	isWrite       bool
	change        Change // only writes set change, value and assignment
	value         Value
	assignment    Assignment
	fold          *Fold       // set if the operation is the round of several writes; change and value are then unused
	damagedNode   ring.NodeID // the damaged replica, which a mend does not ask; 0 in other operations
	waitForRecord bool        // wait beyond a quorum until some replica shows a record; set by NewSettle
}

// rounds describes the current round, and what the operation has learned from earlier rounds.
type rounds struct {
	begun          int   // rounds begun so far
	ballot         Stamp // of the current round
	refused        bool  // a replica refused in the current round
	highestRefusal Stamp // highest ballot that a refusing replica reported; the next ballot must lie above it
	cause          error // the latest replica error, or errBallotLimit
	answered       int   // replicas that showed their state in the latest phase
	quorums        int   // phases that reached their quorum
}

// An outbox holds the messages of one phase.
type outbox struct {
	messages []Message
	taken    bool       // the runner has already fetched the messages by calling Outbox
	buf      [1]Message // backing array for messages; saves an allocation if there is one replica
}

// fill replaces the messages with a copy of m for each replica of set.
func (b *outbox) fill(set ring.Set, m Message) {
	if b.messages == nil {
		b.messages = b.buf[:0]
	}
	b.messages, b.taken = slices.Grow(b.messages[:0], len(set.Current)), false
	for node := range set.Members() {
		m.To = node
		b.messages = append(b.messages, m)
	}
}

// A proposal is the record that an accept phase sends, and the reason for sending it.
type proposal struct {
	record   *Record
	count    int    // proposals so far, including this one
	settling bool   // the record repeats a state found at the replicas, to make that state chosen
	blind    bool   // the record overwrites a state that is unknown because too many copies are damaged
	onAccept result // the outcome, once the record is accepted
	buf      Record // holds the first record, to save an allocation
}

// stage is what an operation waits for.
type stage uint8

const (
	idle      stage = iota // waits for the runner to begin a round
	looking                // waits for the replicas' states
	preparing              // waits for promises
	accepting              // waits for acknowledgements
	decided
)

// A result holds the final result of an operation.
type result struct {
	outcome Outcome
	record  *Record
	floor   Time // set by a mend that found no record; see NewMend
	err     error
	changed bool // whether the write was applied; if not, record holds the key's existing state
	// undeterminable means that the outcome is unknown, and that no further attempt could determine it.
	undeterminable bool
}

// Decided reports whether the operation is over.
func (o *Operation) Decided() bool { return o.stage == decided }

// Outcome returns a decided write's result for the client. With ErrPrecondition, Outcome.Version is the version that
// failed the condition. Other errors are *UnknownError and *QuorumError. The caller must fill in QuorumError.Partition.
// If the key has a single replica, Outcome may return that replica's error.
func (o *Operation) Outcome() (Outcome, error) { return o.result.outcome, o.result.err }

// State returns the chosen record that the result is based on. For a read, that record is the key's state. Call State
// only after the operation is decided. If the operation proposed nothing, the record comes from a replica's answer and
// may be incomplete (see Answer.Record). The errors are the same as for Outcome.
func (o *Operation) State() (Record, error) {
	if o.result.record == nil {
		return Record{}, o.result.err
	}
	return *o.result.record, o.result.err
}

// Report returns a decided write's result for the entry node, which received the client's request.
func (o *Operation) Report() Report {
	r := Report{Outcome: o.result.outcome, Changed: o.result.changed, Sent: o.attempts.sent, Undeterminable: o.result.undeterminable, Err: o.result.err}
	if o.task.assignment.Optimistic && o.attempts.sent {
		r.Outcome = o.proposal.onAccept.outcome
	}
	return r
}

// Sent reports whether an accept with the operation's own record may have reached a replica.
func (o *Operation) Sent() bool { return o.attempts.sent }

// anySent reports whether this coordinator, or an earlier one, may have sent an accept for the write.
func (o *Operation) anySent() bool { return o.attempts.sent || o.task.assignment.SentBefore }

// IsSettling reports whether the operation is settling a state that it found.
func (o *Operation) IsSettling() bool { return o.stage == accepting && o.proposal.settling }

// IsOverwriting reports whether the operation is replacing a state that is unknown because too many copies are damaged.
func (o *Operation) IsOverwriting() bool { return o.stage == accepting && o.proposal.blind }

// Quorums is how many phases have reached their quorum.
func (o *Operation) Quorums() int { return o.rounds.quorums }

// Awaits reports whether the operation still waits for answers with the given Message.Round. That number changes with
// each phase, not just with each Paxos round.
func (o *Operation) Awaits(round uint32) bool {
	return o.phaseID == round && o.stage != idle && o.stage != decided
}

// Phase is the current phase, or 0 if there is none.
func (o *Operation) Phase() Phase {
	return [...]Phase{looking: Look, preparing: Prepare, accepting: Accept, decided: 0}[o.stage]
}

// Rounds returns the number of rounds started.
func (o *Operation) Rounds() int { return o.rounds.begun }

// Idle reports whether a new round must begin, after a pause.
func (o *Operation) Idle() bool { return o.stage == idle }

// MaxPause is the longest pause before the next round. The runner waits for a random fraction of that time, so that
// competing proposers do not block each other forever.
func (o *Operation) MaxPause() time.Duration {
	if o.rounds.begun == 0 {
		return 0
	}
	return initialPause << min(o.rounds.begun-1, pauseDoublingsMax)
}

// NeedsBallot reports whether the next round proposes something. Its ballot must then lie above o.HighestRefusal().
func (o *Operation) NeedsBallot() bool { return !o.lookNext }

// HighestRefusal returns the highest ballot reported in any Refused answer.
func (o *Operation) HighestRefusal() Stamp { return o.rounds.highestRefusal }

// Begin starts a round with the replicas of set. The ballot must be newly generated; it is ignored if the round needs
// none.
func (o *Operation) Begin(set ring.Set, ballot Stamp) {
	if o.task.damagedNode != 0 {
		set = set.Without(o.task.damagedNode)
	}
	o.tally.set = set
	o.rounds.begun++
	o.rounds.refused = false
	switch {
	case len(set.Current) == 0:
		o.giveUp() // no other node holds a copy
	case o.rounds.begun > roundsMax:
		o.giveUp()
	case o.lookNext:
		o.beginPhase(looking, Message{Phase: Look})
	case !o.task.assignment.MaxBallot.IsZero() && o.task.assignment.MaxBallot.Less(ballot):
		o.rounds.cause = errBallotLimit // ballots above MaxBallot are reserved for a coordinator that takes over
		o.giveUp()
	default:
		o.rounds.ballot = ballot
		o.beginPhase(preparing, Message{Phase: Prepare, Ballot: ballot, Unconditional: o.isUnconditional()})
	}
}

var errOlderTable = errors.New("a replica's ring table is outdated")

var errBallotLimit = errors.New("the coordinator was too slow; another coordinator may have taken over")

// beginPhase begins a phase and addresses m to every replica.
func (o *Operation) beginPhase(s stage, m Message) {
	o.stage = s
	o.phaseID++
	o.tally.reset()
	m.Epoch, m.Round = o.tally.set.Epoch, o.phaseID
	o.outbox.fill(o.tally.set, m)
}

// Outbox returns the messages to send now. It returns each message only once. The slice is valid until the next call
// that advances the operation, such as Deliver or Begin.
func (o *Operation) Outbox() []Message {
	if o.outbox.taken {
		return nil
	}
	o.outbox.taken = true
	o.attempts.sent = o.attempts.sent || o.task.isWrite && o.stage == accepting && !o.proposal.settling
	return o.outbox.messages
}

// Deliver processes a replica's answer. The round argument is the Message.Round of the message being answered. Only a
// replica's first answer in the current phase counts.
func (o *Operation) Deliver(from ring.NodeID, round uint32, answer Answer) {
	if o.stage == decided || round != o.phaseID || o.tally.seen(from) {
		return
	}
	switch {
	case answer.Reply == Shown && (o.stage == looking || o.stage == idle):
		o.recordAnswer(from, answer)
		o.compareLooks()
	case o.stage == idle:
		// the round is over
	case answer.Reply == Promised && o.stage == preparing && answer.Damaged:
		o.tally.addDamaged(from, answer)
		o.exclude(from)
	case answer.Reply == Promised && o.stage == preparing:
		o.recordAnswer(from, answer)
		if o.checkQuorum() {
			o.decide()
		}
	case answer.Reply == Accepted && o.stage == accepting:
		o.tally.ack(from)
		if o.checkQuorum() {
			o.finish(o.proposal.onAccept)
		}
	case answer.Reply == Refused:
		o.rounds.highestRefusal = highest(o.rounds.highestRefusal, answer.Bound)
		o.rounds.refused = true
		o.exclude(from)
	case answer.Reply == Stale && answer.Epoch < o.tally.set.Epoch:
		// The replica's ring table is outdated. If the others cannot form a quorum, retry while this replica catches
		// up. After staleTableRoundsMax rounds, treat the replica as if it had not answered.
		o.rounds.cause = errOlderTable
		o.rounds.refused = o.rounds.refused || o.rounds.begun < staleTableRoundsMax
		o.exclude(from)
	case answer.Reply == Stale:
		o.rounds.refused = true
		o.failRound()
	}
}

// recordAnswer records the state that an undamaged copy showed.
func (o *Operation) recordAnswer(from ring.NodeID, answer Answer) {
	o.tally.add(from, answer)
	o.rounds.answered = len(o.tally.responses)
}

// Fail records that a replica gave no answer in the given round, and why.
func (o *Operation) Fail(from ring.NodeID, round uint32, cause error) {
	if o.stage == decided || o.stage == idle || round != o.phaseID || o.tally.seen(from) {
		return
	}
	o.rounds.cause = cause
	if _, notWritten := errors.AsType[*NotWrittenError](cause); notWritten && o.stage == accepting && o.hasSingleReplica() && o.proposal.count == 1 {
		o.attempts.sent = false // this is the first proposal, and the key's single replica will never write it
	}
	o.exclude(from)
}

// checkQuorum reports whether the phase has its quorum. If so, it counts the quorum.
func (o *Operation) checkQuorum() bool {
	if o.tally.verdict() != ring.Won || o.awaitsRecord() {
		return false
	}
	o.rounds.quorums++
	return true
}

// exclude removes a replica from this round's quorum, and decides how to continue.
func (o *Operation) exclude(from ring.NodeID) {
	o.tally.refuseVote(from)
	switch {
	case o.rounds.refused && o.tally.votes.Verdict() == ring.Lost:
		o.failRound() // a retry at a higher ballot may still get a quorum of undamaged copies
	case o.checkQuorum():
		o.decide()
	case o.tally.verdict() != ring.Lost:
		// others may still make up a quorum
	case o.attempts.sent && !o.hasSingleReplica():
		o.failRound()
	default:
		o.giveUp()
	}
}

// Timeout tells the operation that the round has taken too long.
func (o *Operation) Timeout() {
	switch {
	case o.stage == decided || o.stage == idle:
	case o.stage == preparing && !o.rounds.refused && o.tally.promises.Verdict() == ring.Won:
		// Damaged and undamaged copies together form a quorum of promises. Stop waiting for more undamaged ones.
		o.rounds.quorums++
		o.decide()
	default:
		o.failRound()
	}
}

// failRound ends the round without a result. Another round will follow, unless the write is limited to one round
// (Assignment.Optimistic).
func (o *Operation) failRound() {
	if o.task.assignment.Optimistic {
		o.giveUp()
		return
	}
	o.stage = idle
	o.phaseID++ // late answers are ignored
	o.outbox.taken = true
	// A read's next round is a Look: the write that it conflicted with may be complete by now.
	o.lookNext = !o.task.isWrite && o.task.damagedNode == 0
}

// Expire ends the operation, since its time is up.
func (o *Operation) Expire() {
	if o.stage != decided {
		o.giveUp()
	}
}

// giveUp ends the operation without a result. If a replica may have accepted the write, its outcome is unknown.
func (o *Operation) giveUp() {
	replicas := o.tally.replicaCount()
	switch {
	case o.task.isWrite && o.attempts.sent && o.hasSingleReplica() && o.rounds.cause != nil:
		o.finish(result{err: &UnknownError{o.rounds.cause}})
	case o.task.isWrite && o.anySent():
		o.finishUnknown(fmt.Errorf("too few of the %d replicas confirmed the write", replicas))
	case o.hasSingleReplica() && o.rounds.cause != nil:
		o.finish(result{err: o.rounds.cause})
	default:
		o.finish(result{err: &QuorumError{Answered: o.rounds.answered, Replicas: replicas, Cause: o.rounds.cause}})
	}
}

func (o *Operation) finishUnknown(reason error) {
	if o.rounds.cause != nil {
		reason = fmt.Errorf("%w: %w", reason, o.rounds.cause)
	}
	o.finish(result{err: &UnknownError{reason}})
}

func (o *Operation) finish(res result) {
	o.result, o.stage, o.outbox.taken = res, decided, true
}

func (o *Operation) hasSingleReplica() bool { return HasSingleReplica(o.tally.set) }

// HasSingleReplica reports whether set has a single replica. A record is then chosen as soon as it is durable on that
// replica, so a read needs no Operation.
func HasSingleReplica(set ring.Set) bool { return len(set.Current) == 1 && len(set.Next) == 0 }
