//go:build mutants

package simulation

import (
	"cmp"
	"flag"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/mutation"
)

var explore = flag.Duration("explore", 0, "make TestMutants run every profile on each mutant for this long, and log how soon the mutant is caught")

// A mutant is a deliberate bug. If the mutant names a test, that test must catch it. Otherwise the simulation must
// catch it with the given fault profile, within the given number of seeds.
type mutant struct {
	name    string
	desc    string
	changes []mutation.Change
	profile string
	seeds   int
	pkg     string // the package that contains the test; empty for this package
	test    string
}

// oneChange returns the change list for a mutant that needs a single replacement.
func oneChange(file, before, after string) []mutation.Change {
	return []mutation.Change{{File: file, Old: before, New: after}}
}

const (
	requestFile    = "model/register/request.go"
	acceptorFile   = "model/register/acceptor.go"
	operationFile  = "model/register/operation.go"
	writeFile      = "model/register/write.go"
	foldFile       = "model/register/fold.go"
	readFile       = "model/register/read.go"
	tallyFile      = "model/register/tally.go"
	delegationFile = "model/register/delegation.go"
	surveyFile     = "model/register/survey.go"
	proofFile      = "model/register/proof.go"
	mendFile       = "model/register/mend.go"
	suspectsFile   = "store/trust.go"
	keyUnionFile   = "replication/repair/key_union.go"
	leafFile       = "replication/repair/leaf.go"
	copyFile       = "replication/repair/copy.go"
	bulkFile       = "replication/repair/bulk.go"
	verifyFile     = "replication/repair/verify.go"

	simReplicaFile = "testing/simulation/replica.go"
	simMovesFile   = "testing/simulation/moves.go"
)

// Each mutant removes one rule of the protocol, or weakens it. The descriptions use these terms, most of which
// package register explains in full:
//
//   - A replica's floor is a time. The replica refuses all ballots at or below it.
//   - A replica's ceiling is a durable upper bound on the ballots that it has promised or stored.
//   - To settle a state is to propose it again, so that it is known to be chosen.
//   - A tombstone is proven once every replica is known to hold it.
//   - The entry node is the node that received the client's request. If it delegates a write, it sets a ballot
//     limit (Assignment.MaxBallot), the highest ballot that the coordinator may use.
//   - A survey asks all replicas for their record of a key, so that repair can compare the records.
//   - The lineage is a coordinator's memory of chosen states that have dropped out of a record's history.
//   - A blind write replaces a state that cannot be read because too many copies are damaged.
//   - To clear a leaf is to stop treating it as suspect.
var mutants = []mutant{
	{name: "majOff", desc: "a quorum needs one node less than a majority", changes: oneChange("model/ring/quorum.go", "quorum := nodes/2 + 1", "quorum := max(1, nodes/2)"), profile: "", seeds: 100},
	{name: "visibleEarly", desc: "an accept is acknowledged before it is on stable storage", changes: oneChange("store/commit.go", "err = f.Sync()\n", "err = nil\n"), profile: "", seeds: 50},
	{
		name: "prepareNoWait", desc: "a prepare does not wait for an accept that is being made durable",
		changes: oneChange(requestFile, "if ks.locked {\n		return AwaitTurn", "if ks.locked && q.Message.Phase != Prepare {\n		return AwaitTurn"), profile: "slow disks", seeds: 50,
	},
	{name: "promiseNotKept", desc: "an accept ignores promises", changes: oneChange(requestFile, "return highest(q.acceptor.floorBallot(), ks.promised, ks.writing, ks.accepted)", "if q.Message.Phase == Accept {\n		return highest(q.acceptor.floorBallot(), ks.writing, ks.accepted)\n	}\n	return highest(q.acceptor.floorBallot(), ks.promised, ks.writing, ks.accepted)"), profile: "slow disks", seeds: 50},
	{name: "noCeiling", desc: "promises are forgotten after a restart", changes: oneChange(acceptorFile, "floor: ceiling, ceiling: ceiling", "floor: 0, ceiling: ceiling"), profile: "duplicate assignments", seeds: 400},
	{name: "noFloor", desc: "ballots at or below the floor are not refused", changes: oneChange(acceptorFile, "return Stamp{Time: a.floor}", "return Stamp{}"), profile: "duplicate assignments", seeds: 400},
	{name: "lateAnswers", desc: "a coordinator treats answers to an earlier round as answers to the current round", changes: oneChange(operationFile, "if o.stage == decided || round != o.phaseID || o.tally.seen(from) {\n		return\n	}\n	switch", "if o.stage == decided || o.tally.seen(from) {\n		return\n	}\n	switch"), profile: "slow disks", seeds: 50},
	{name: "retryTwice", desc: "a retry evaluates the change again without looking for an earlier attempt", changes: oneChange(writeFile, "version, notApplied := o.resolveEarlierAttempts(newest, floor)", "version, notApplied := Stamp{}, true"), profile: "takeover", seeds: 50},
	{name: "takerFresh", desc: "a replacement coordinator evaluates the change without looking for an earlier attempt", changes: oneChange(writeFile, "tried, noRecord := o.attempts.sent, newest.Ballot.IsZero()", "tried, noRecord := o.attempts.sent, newest.Ballot.IsZero()\n	if o.task.assignment.SentBefore && !tried {\n		return Stamp{}, true\n	}"), profile: "takeover", seeds: 50},
	{name: "takerRefuses", desc: "a replacement coordinator rejects a write as if no earlier coordinator had sent an accept", changes: oneChange(writeFile, "sent, noRecord := o.anySent(),", "sent, noRecord := o.attempts.sent,"), pkg: "model/register", test: "TestTakeoverAssumesAnEarlierAccept"},
	{name: "historyNoOp", desc: "a write does not search the record's history for its own earlier attempt", changes: oneChange(writeFile, "if history[i].Operation == o.task.assignment.Operation {", "if false {"), profile: "takeover", seeds: 50},
	{name: "firstAnswer", desc: "the entry node treats a replaced coordinator's rejection as final", changes: oneChange(delegationFile, "case r.isDefinite() && (current || r.Changed):", "case r.isDefinite():"), profile: "takeover", seeds: 200},
	{name: "lastNotPassed", desc: "the entry node reassigns a write before its clock has passed the previous coordinator's ballot limit", changes: oneChange(delegationFile, "	d.minClock = max(d.minClock, d.lastBallot.Time)\n", ""), profile: "takeover", seeds: 200},
	{name: "noLast", desc: "a coordinator exceeds its ballot limit", changes: oneChange(operationFile, "case !o.task.assignment.MaxBallot.IsZero() && o.task.assignment.MaxBallot.Less(ballot):", "case false:"), profile: "takeover", seeds: 50},
	{name: "noLastStrict", desc: "like noLast, with two extra precautions: the entry node ignores a replaced coordinator's success, and remote coordinators must always rule out an earlier attempt", changes: []mutation.Change{
		{File: operationFile, Old: "case !o.task.assignment.MaxBallot.IsZero() && o.task.assignment.MaxBallot.Less(ballot):", New: "case false:"},
		{File: delegationFile, Old: "(current || r.Changed)", New: "current"},
		{File: writeFile, Old: "case !tried && !o.task.assignment.SentBefore:", New: "case !tried && !o.task.assignment.SentBefore && o.task.assignment.MaxBallot.IsZero():"},
	}, profile: "takeover", seeds: 2000},
	{name: "handTwice", desc: "a restarted coordinator runs a forwarded write again when it receives a duplicate message", changes: oneChange("testing/simulation/delegation.go", "if id.incarnation != n.incarnation || n.begunAssignments[id] {", "if n.begunAssignments[id] {"), profile: "duplicate assignments", seeds: 400},
	{name: "lineageNoOp", desc: "a write does not search the lineage for its own earlier attempt", changes: oneChange(writeFile, "if prev.Operation == o.task.assignment.Operation {", "if false {"), profile: "takeover", seeds: 2000},
	{name: "lineageGap", desc: "a gap in the lineage counts as proof that a write was not applied", changes: oneChange(writeFile, "Less(oldest.Version) {\n			return nil, false", "Less(oldest.Version) {\n			return nil, true"), profile: "takeover", seeds: 2000},
	{name: "noLineage", desc: "a coordinator remembers no lineage", changes: oneChange("replication/coordinator/coordinator.go", "c.lineage.Note(&chosen)", "_ = chosen"), pkg: "replication/coordinator", test: "TestBurstsHaveNoUnknownOutcome"},
	{name: "optimisticDuels", desc: "an optimistic write continues after its first round", changes: oneChange(operationFile, "if o.task.assignment.Optimistic {", "if false {"), pkg: "replication/coordinator", test: "TestBurstsHaveNoUnknownOutcome"},
	{name: "foldAnyVersion", desc: "a fold does not check the order of its versions", changes: oneChange(foldFile, " || !f.versionsAscend(highest(newest.Ballot, floor))", ""), pkg: "model/register", test: "TestFoldProposesNothingIfARuleForbidsIt"},
	{name: "foldTooMany", desc: "a fold takes more writes than the history can name", changes: oneChange(foldFile, "const FoldMax = HistoryDepth", "const FoldMax = HistoryDepth + 2"), pkg: "model/register", test: "TestFoldStoresTheLastStateAndNamesTheOthers"},
	{name: "foldNoHistory", desc: "a fold leaves its earlier writes out of the history", changes: oneChange(foldFile, "state.successorHistory(floor)", "newest.successorHistory(floor)"), profile: "hot key", seeds: 1000},
	{name: "foldOnBase", desc: "a fold judges all conditions on the state before the round", changes: oneChange(foldFile, "Holds(&state)", "Holds(newest)"), profile: "hot key", seeds: 1000},
	{name: "foldEarlyRefusal", desc: "a folded write is refused although the round has failed", changes: oneChange(foldFile, "\t\tif succeeded {", "\t\tif succeeded || w.result.err != nil {"), profile: "hot key", seeds: 1000},
	{name: "foldHighestLimit", desc: "a fold obeys the highest ballot limit instead of the lowest", changes: oneChange(foldFile, "limit.Less(a.MaxBallot)", "a.MaxBallot.Less(limit)"), pkg: "model/register", test: "TestFoldProposesNothingIfARuleForbidsIt"},
	{name: "foldSentBefore", desc: "a fold takes a write that may have been applied", changes: oneChange(foldFile, " && !o.Assignment.SentBefore", ""), profile: "hot key", seeds: 3000},
	{name: "foldStaged", desc: "a fold takes a staged value", changes: oneChange(foldFile, " && o.Value.Stage.IsZero()", ""), pkg: "model/register", test: "TestOnlyFreshShortWritesAreFolded"},
	{name: "foldDamaged", desc: "a fold builds on a quorum that needs a damaged copy", changes: oneChange(foldFile, "o.tally.votes.Verdict() != ring.Won", "o.tally.verdict() != ring.Won"), pkg: "model/register", test: "TestFoldProposesNothingIfARuleForbidsIt"},
	{name: "foldRetries", desc: "a fold runs a second round", changes: oneChange(foldFile, "Assignment{Optimistic: true}", "Assignment{}"), pkg: "model/register", test: "TestWritesOfAFailedFoldAreAppliedOnce"},
	{name: "foldForgetsSent", desc: "the writes of a failed fold forget that they were proposed", changes: oneChange(foldFile, "if f.op.Sent() && w.result.changed {", "if false {"), profile: "hot key", seeds: 1000},
	{name: "foldCancelled", desc: "a folded write can be cancelled", changes: oneChange("replication/coordinator/turns.go", "\t\treturn false\n\t}\n\ti :=", "\t\treturn true\n\t}\n\ti :="), pkg: "replication/coordinator", test: "TestFoldedWriteCannotBeCancelled"},
	{name: "foldNoLineage", desc: "the lineage does not note a failed fold", changes: oneChange(foldFile, "\tif !f.op.Sent() {", "\tif !f.op.Sent() || f.op.result.err != nil {"), pkg: "replication/coordinator", test: "TestFailedFoldLeavesNoOutcomeUnknown"},
	{name: "foldInDuel", desc: "a coordinator folds while another one writes the key", changes: oneChange(foldFile, " || !writtenOnlyBy(o.rounds.ballot.Node, newest)", ""), pkg: "model/register", test: "TestFoldProposesNothingIfARuleForbidsIt"},
	{name: "createdForgotten", desc: "the entry node forgets that its proposal created the key", changes: oneChange(delegationFile, "d.optimisticOutcome = r.Outcome", "_ = r"), pkg: "model/register", test: "TestCompletedProposalStillReportsCreation"},
	{name: "gaveUpForgets", desc: "a delegation that gives up reports that nothing was written", changes: oneChange(delegationFile, "d.sent && !unknown {", "d.sent && unknown {"), profile: "takeover", seeds: 50},
	{name: "refuseUnchosen", desc: "a write is rejected because of a state that is not chosen", changes: oneChange(writeFile, "case !sent && (noRecord || o.tally.isKnownChosen(newest)):", "case true || sent:"), profile: "put if absent", seeds: 200},
	{name: "refuseMixed", desc: "a write is rejected because answers with an older state are taken as proof that the newest state is chosen", changes: oneChange(tallyFile, "return t.responses[i].Record.Ballot == newest.Ballot\n", "return true\n"), profile: "takeover", seeds: 8000},
	{name: "appliedUnsettled", desc: "a write reports success after finding itself in the history of a state that is not known to be chosen", changes: oneChange(writeFile, "case applied != nil && o.tally.isKnownChosen(newest):", "case applied != nil:"), profile: "takeover", seeds: 100},
	{name: "readMax", desc: "a read returns the newest state without settling it", changes: oneChange(readFile, "	o.stage = idle\n	o.failedLooks++", "	newest, _ := o.tally.newest()\n	o.finish(result{record: newest})\n	return\n	o.failedLooks++"), profile: "slow disks", seeds: 50},
	{name: "clockForgets", desc: "the clock of a restarted node starts below its ceiling", changes: oneChange("model/register/clock.go", "Clock{node: node, last: ceiling}", "Clock{node: node, last: 0 * ceiling}"), pkg: "model/register", test: "TestClockBeginsAtTheCeiling"},
	{name: "noEpoch", desc: "a replica serves a request from an older epoch", changes: []mutation.Change{
		{File: "replication/replica/replica.go", Old: "m.Epoch != localEpoch {", New: "m.Epoch > localEpoch {"},
		{File: "replication/replica/replica.go", Old: "localEpoch != m.Epoch {", New: "false {"},
	}, pkg: "replication/replica", test: "TestOlderEpochIsRefused"},
	{name: "answersAcross", desc: "a request that waited is answered although the key's replicas have changed meanwhile", changes: oneChange("replication/replica/replica.go", "localEpoch != m.Epoch {", "false {"), pkg: "replication/replica", test: "TestRequestIsStaleIfEpochChangesMeanwhile"},
	{name: "staleEndsRound", desc: "a single replica with an outdated ring table makes every round fail", changes: oneChange(operationFile, "case answer.Reply == Stale && answer.Epoch < o.tally.set.Epoch:", "case false:"), pkg: "model/register", test: "TestReplicaWithAnOlderRingTableEndsNoRound"},
	{name: "onlyCopyAcross", desc: "a key's only replica returns its local copy although replicas were added during the read", changes: oneChange("replication/coordinator/read.go", "current.Epoch == set.Epoch", "current.Epoch >= set.Epoch"), pkg: "replication/coordinator", test: "TestReadUsesReplicasOfItsEpoch"},
	{name: "learnUnchosen", desc: "a state that is not known to be chosen is sent to replicas as chosen", changes: oneChange(surveyFile, "if s.quorumHolds(newest.Ballot) {", "if true {"), profile: "repair", seeds: 400},
	{name: "learnNoFloor", desc: "a replica stores the result of a survey that started below the replica's floor", changes: oneChange(requestFile, "if q.Message.Evidence < q.acceptor.floor {", "if false {"), profile: "purge", seeds: 400},
	{name: "learnLate", desc: "a Learn message carries the survey's end time instead of its start time", changes: oneChange(surveyFile, "Phase: Learn, Record: &chosen, Evidence: s.began}", "Phase: Learn, Record: &chosen, Evidence: max(s.began, s.maxClock)}"), profile: "purge", seeds: 8000},
	{name: "purgeMajority", desc: "a tombstone is purged although only a majority holds it", changes: oneChange(surveyFile, "len(s.responses) == 0 || !s.Complete() {", "len(s.responses) <= len(s.set.Current)/2 {"), profile: "purge", seeds: 400},
	{
		name: "purgeByAge", desc: "a tombstone is purged once a majority has held it for ten days",
		changes: oneChange(surveyFile, "!s.Complete() {", "!s.Complete() && !(s.quorumHolds(s.responses[0].Record.Ballot) && s.responses[0].Record.Ballot.Time.Add(240*3600*1e9) < s.began) {"),
		profile: "long absence", seeds: 100,
	},
	{
		name: "purgeByAgeAlone", desc: "a tombstone is purged once it is ten days old, whichever replicas hold it",
		changes: []mutation.Change{
			{File: surveyFile, Old: "len(s.responses) == 0 || !s.Complete() {", New: "len(s.responses) == 0 {"},
			{File: surveyFile, Old: "if r := &s.responses[i].Record; r.Kind != Tombstone || r.Ballot != tombstone.Ballot {", New: "if r := &s.responses[i].Record; r.Kind != Tombstone || !s.Complete() && s.began <= r.Ballot.Time.Add(240*3600*1e9) {"},
		}, test: "TestDeletedKeysStayDeletedAfterAYearsAbsence",
	},
	{name: "purgeEarlyP", desc: "a purge waits only for the floor to pass the survey's start time, not the replicas' reported clocks", changes: oneChange(surveyFile, "Evidence: max(s.maxClock, tombstone.Ballot.Time)})", "Evidence: s.began})"), pkg: "model/register", test: "TestSurveyProvesTombstoneHeldByAll"},
	{name: "purgeUntold", desc: "a purge waits only for the floor to pass the tombstone's ballot, not the replicas' reported clocks", changes: oneChange(surveyFile, "Evidence: max(s.maxClock, tombstone.Ballot.Time)})", "Evidence: tombstone.Ballot.Time})"), profile: "purge", seeds: 4000},
	{name: "purgeNoFloor", desc: "a tombstone is purged regardless of the floor", changes: oneChange(proofFile, "return p.provenAt < floor", "return true"), profile: "purge", seeds: 400},
	{name: "noneNoFloor1", desc: "a write treats 'no record' as version zero, ignoring that versions up to the floor may have been purged", changes: oneChange(writeFile, "		maxVersion = floor // purged records lay at or below the floor\n", "		maxVersion = Stamp{}\n"), profile: "purge", seeds: 1000},
	{name: "noneNoFloor2", desc: "a write to a key without a record omits the floor from the new record's history", changes: oneChange(writeFile, "return []HistoryEntry{{Version: floor}}", "return []HistoryEntry{{}}"), profile: "purge", seeds: 400},
	{name: "noneEqTomb", desc: "an unproven tombstone is treated as 'no record'", changes: oneChange(tallyFile, "if t.responses[i].Record.Ballot.IsZero() || t.responses[i].Proven {", "if t.responses[i].Record.Ballot.IsZero() || t.responses[i].Record.Kind == Tombstone {"), profile: "purge", seeds: 400},
	{name: "damagedNone", desc: "a replica with a damaged copy answers 'no record'", changes: oneChange(requestFile, "	if !proceed {", "	if !proceed {\n		q.Loaded(Record{})\n		return true\n	}\n	if false {"), profile: "mend", seeds: 400},
	{name: "damagedPromisesAll", desc: "a replica with a damaged copy promises ballots lower than those it may have accepted", changes: oneChange(acceptorFile, "ks.lostBound, ks.promised = a.maxStored, highest(ks.promised, a.maxStored)", "ks.lostBound, ks.promised = a.maxStored, highest(ks.promised, Stamp{Time: 1})"), profile: "majority damage", seeds: 400},
	{name: "damagedLostNothing", desc: "a replica reports that its damaged record was older than all other copies", changes: oneChange(requestFile, "q.answer.Bound = ks.lostBound", "if q.answer.Damaged {\n		q.answer.Bound = Stamp{Time: 1}\n	}"), profile: "majority damage", seeds: 400},
	{name: "damagedTopForgotten", desc: "the upper bound on a damaged record's ballot ignores records stored since the node started", changes: oneChange(requestFile, "q.acceptor.maxStored = highest(q.acceptor.maxStored, ks.writing)", "q.acceptor.maxStored = highest(q.acceptor.maxStored, Stamp{Time: 1})"), profile: "majority damage", seeds: 400},
	{name: "damagedOldBound", desc: "when a copy is damaged a second time, the replica reuses the old upper bound on the lost ballot", changes: []mutation.Change{
		{File: requestFile, Old: "ks.accepted, ks.acceptedKnown, ks.lostBound = q.answer.Record.Ballot, true, Stamp{}", New: "ks.accepted, ks.acceptedKnown = q.answer.Record.Ballot, true"},
		{File: requestFile, Old: "ks.writing, ks.lostBound = q.Message.ballot(), Stamp{}", New: "ks.writing = q.Message.ballot()"},
		{File: requestFile, Old: "ks.accepted, ks.acceptedKnown, ks.lostBound = ks.writing, true, Stamp{}", New: "ks.accepted, ks.acceptedKnown = ks.writing, true"},
		{File: acceptorFile, Old: "ks.acceptedKnown && !ks.accepted.Less(ks.promised) {", New: "ks.lostBound.IsZero() && ks.acceptedKnown && !ks.accepted.Less(ks.promised) {"},
	}, profile: "majority damage", seeds: 400},
	{name: "blindConditional", desc: "a write with a condition replaces an unreadable state", changes: oneChange(writeFile, "return o.task.isWrite && o.task.fold == nil && !o.task.change.Condition.IfMatch.Sent && !o.task.change.Condition.IfNoneMatch.Sent", "return o.task.isWrite"), profile: "majority damage", seeds: 400},
	{name: "blindNoHistory", desc: "a blind write records that no state came before it", changes: oneChange(writeFile, "o.proposeChange(&o.tally.noRecord, lostBound, Stamp{}, true)", "o.proposeChange(&o.tally.noRecord, Stamp{}, Stamp{}, true)"), profile: "majority damage", seeds: 400},
	{name: "blindOnNewest", desc: "a blind write records the newest readable state as its predecessor", changes: oneChange(writeFile, "o.proposeChange(&o.tally.noRecord, lostBound, Stamp{}, true)", "newest, floor := o.tally.newest()\n	o.proposeChange(newest, floor, Stamp{}, true)"), profile: "majority damage", seeds: 400},
	{name: "blindTwice", desc: "a write is applied again although the unreadable state may be its own earlier attempt", changes: oneChange(writeFile, "if o.anySent() && !lostBound.Less(o.minVersion()) {", "if false {"), profile: "majority damage", seeds: 400},
	{name: "blindTaker", desc: "a replacement coordinator applies a write although the unreadable state may be an earlier coordinator's attempt", changes: oneChange(writeFile, "if o.anySent() && !lostBound.Less(o.minVersion()) {", "if o.attempts.sent && !lostBound.Less(o.minVersion()) {"), profile: "majority damage", seeds: 400},
	{name: "blindSettles", desc: "the newest readable state is settled although an unreadable one may be newer", changes: oneChange(writeFile, "if o.tally.votes.Verdict() != ring.Won && !o.tally.lostBound.Less(newest.Ballot) {", "if o.tally.votes.Verdict() != ring.Won && newest.Ballot.IsZero() {"), profile: "majority damage", seeds: 400},
	{name: "blindExact", desc: "a blind write reports that there was no value before", changes: oneChange(writeFile, "o.proposeChange(&o.tally.noRecord, lostBound, Stamp{}, true)", "o.proposeChange(&o.tally.noRecord, lostBound, Stamp{}, false)"), pkg: "model/register", test: "TestBlindWriteReplacesDamagedCopies"},
	{name: "damagedFromOne", desc: "a damaged copy is repaired from a single other copy", changes: oneChange(operationFile, "set = set.Without(o.task.damagedNode)\n", "set = set.Without(o.task.damagedNode)\n		set.Current = set.Current[:min(1, len(set.Current))]\n"), profile: "mend", seeds: 400},
	{name: "damagedByRead", desc: "a damaged copy is repaired by reading the other copies without a Paxos round", changes: []mutation.Change{
		{File: mendFile, Old: "return &Operation{task: task{damagedNode: self}}", New: "return &Operation{task: task{damagedNode: self}, lookNext: true}"},
		{File: operationFile, Old: "o.lookNext = !o.task.isWrite && o.task.damagedNode == 0", New: "o.lookNext = !o.task.isWrite"},
		{File: "testing/simulation/proposer.go", Old: "a.Record = register.Record{", New: "_ = register.Record{"},
	}, profile: "mend", seeds: 400},
	{name: "damagedOldRepair", desc: "a copy that is damaged again is repaired with the result of an earlier round", changes: oneChange(mendFile, "case q.acceptor.mends[q.Key] != q.mendSeq:", "case false:"), profile: "mend", seeds: 400},
	{name: "wipedReturns", desc: "a node rejoins with an empty or an older disk", changes: oneChange("testing/simulation/amnesia.go", "if n.diskIncarnation >= n.incarnation {", "if true {"), profile: "amnesia", seeds: 50},
	{name: "wipedUnnoticed", desc: "an etcd voter is allowed to rejoin with an empty data directory", changes: oneChange("cluster/bootstrap.go", "if a.remembers(findByName(voters, c.Name)) {", "if false {"), pkg: "cluster", test: "TestAnswersOfOtherVotersDecideBootstrap"},
	{name: "olderUnnoticed", desc: "a node's journal position is not checked against the position that its peers last saw", changes: oneChange("cluster/peer/progress.go", "case k.LSN > p.LSN:", "case false:"), pkg: "cluster/peer", test: "TestOutdatedDirectoryIsDetected"},
	{name: "purgeInTransfer", desc: "a tombstone is proven while its partition moves", changes: oneChange(surveyFile, "if len(s.set.Next) > 0 || len(s.responses)", "if len(s.responses)"), pkg: "model/register", test: "TestSurveyProvesTombstoneHeldByAll"},
	{name: "purgeWriteInFlight", desc: "a tombstone is purged while a write of its key is being made durable", changes: oneChange(requestFile, "if ks.locked {\n", "if ks.locked && q.Message.Phase != Unlink {\n"), pkg: "model/register", test: "TestPurgeWaitsForPendingWrite"},
	{name: "provenKept", desc: "a tombstone that was proven in one epoch is still treated as proven in another", changes: oneChange(proofFile, " && p.epoch == epoch", ""), pkg: "model/register", test: "TestProofCountsOnlyInItsEpoch"},
	{name: "evidenceForgotten", desc: "after a restart, a replica's clock may be below the start time of a survey that it has answered", changes: oneChange(requestFile, "q.Message.Evidence != 0 && !q.acceptor.Covers(q.Message.Evidence):", "false:"), pkg: "model/register", test: "TestEvidenceMustLieBelowCeiling"},
	{name: "damagedNoFloor", desc: "a replica does not raise its floor when it replaces a damaged copy with 'no record'", changes: oneChange(mendFile, "		q.acceptor.RaiseFloor(q.Message.Evidence)\n", ""), pkg: "model/register", test: "TestMendWithoutRecordRaisesFloor"},
	{name: "clearedAtOnce", desc: "leaf repair lists the keys as soon as the leaf is suspect, without waiting for writes in flight", changes: oneChange("store/config.go", "cmp.Or(c.RepairDelay, suspectRepairDelay)", "0"), profile: "first writes", seeds: 2000},
	{name: "clearedByOne", desc: "a leaf is cleared although only one other replica has listed its keys", changes: oneChange(keyUnionFile, "votes: others.Votes()", "votes: ring.Set{Current: others.Current[:min(1, len(others.Current))]}.Votes()"), profile: "scrub", seeds: 2000},
	{name: "clearedUnmended", desc: "leaf repair skips keys that are missing from the local key listing", changes: oneChange(keyUnionFile, "	for _, entry := range e.List {", "	for _, entry := range e.List {\n		if from != u.self {\n			continue\n		}"), profile: "scrub", seeds: 400},
	{name: "clearedBySuspect", desc: "leaf repair trusts a replica's key listing although the leaf is suspect at that replica too", changes: oneChange(keyUnionFile, "	case !e.Suspect:", "	default:"), profile: "scrub", seeds: 4000},
	{name: "clearedNotAll", desc: "a leaf is cleared although some of its keys could not be repaired", changes: oneChange(leafFile, "if failed > 0 {", "if false {"), profile: "scrub", seeds: 4000},
	{name: "clearedHalf", desc: "when a long key listing is split, only the keys in the first half are repaired", changes: oneChange(leafFile, "l.pushPieces(halves[:]...)", "l.pushPieces(halves[0])"), profile: "scrub", seeds: 4000},
	{name: "clearedNoFloor", desc: "a leaf is cleared although other replicas purged keys above this node's floor", changes: oneChange(leafFile, "l.floor = max(l.floor, l.union.Floor())", "l.floor = 0"), pkg: "replication/repair", test: "TestLeafRepairRaisesFloorToThatOfOtherReplicas"},
	{name: "neverSettled", desc: "repair does not settle a state that is not known to be chosen", changes: oneChange(copyFile, "	case verdict == ring.Lost:\n		c.unsettled = true\n", "	case verdict == ring.Lost:\n		c.result = Sound\n"), profile: "scrub", seeds: 4000},
	{name: "clearedInReplay", desc: "a leaf is cleared while a journal replay could still restore the leaf's lost records", changes: oneChange("store/machine.go", "return u.segment >= m.segments[0].id", "return false"), pkg: "store", test: "TestReplayDoesNotRestoreRecordsOfClearedLeaf"},
	{name: "clearedByEarlier", desc: "a leaf is cleared using a key listing from before the leaf became suspect", changes: oneChange(suspectsFile, "case listedAt.Sub(susp.since) < s.cfg.RepairDelay:", "case false:"), profile: "scrub", seeds: 4000},
	{name: "suspectNone", desc: "a replica answers 'no record' for a key that is missing from a suspect leaf", changes: oneChange(suspectsFile, "if _, ok := susp.trusted[hash]; !ok {", "if _, ok := susp.trusted[hash]; !ok && false {"), profile: "scrub", seeds: 400},
	{name: "trustKept", desc: "a repaired copy stays trusted after its file vanishes again", changes: oneChange("store/machine.go", "			m.state.trust.recheck(inventory.LeafID{Partition: it.Part, Leaf: it.Leaf}, it.Hashes, m.unwrittenShares(it.Part, it.Leaf), it.segment)\n", ""), profile: "scrub", seeds: 400},
	{name: "staleBelieved", desc: "a leaf is cleared although one of its files vanished after being repaired", changes: oneChange(suspectsFile, "	case len(a.staleHashes(leafID.Leaf)) > 0:", "	case false:"), profile: "scrub", seeds: 2000},
	{name: "strangeBelieved", desc: "a leaf is cleared although a file was never repaired", changes: oneChange(suspectsFile, "case a.inconclusive[leafID.Leaf] || a.hasUnrepairedFile(leafID.Leaf):", "case a.inconclusive[leafID.Leaf]:"), pkg: "store", test: "TestClearSuspectRefusesUnrepairedFile"},
	{name: "suspectForgotten", desc: "suspect leaves are forgotten at a restart", changes: oneChange("store/snapshot.go", "		d.suspects[leafID] = &suspectLeaf{trusted: t}\n		d.trustedKeys += n\n", ""), profile: "scrub", seeds: 400},
	{name: "vanishedUnnoticed", desc: "the scrub does not compare files with the digest", changes: oneChange("store/scrub.go", "		if diffs[leaf] == 0 {", "		if true {"), profile: "scrub", seeds: 400},
	{name: "bytesOfAnother", desc: "a settled record is stored with the value of a different version", changes: oneChange("store/stage.go", "cur.Version != it.Rec.Version", "false"), profile: "slow disks", seeds: 50},
	{name: "answersAcrossMoves", desc: "a request that waited is answered although the key's replicas have changed meanwhile", changes: oneChange(simReplicaFile, "if err == nil && w.answerStale(n, c, m.Epoch, reply) {", "if false {"), profile: "moves on slow disks", seeds: 2000},
	{name: "answersAcrossAccepts", desc: "like answersAcrossMoves, for accepts only", changes: oneChange(simReplicaFile, "if err == nil && w.answerStale(n, c, m.Epoch, reply) {", "if err == nil && m.Phase != register.Accept && w.answerStale(n, c, m.Epoch, reply) {"), profile: "moves on slow disks", seeds: 2000},
	{name: "tableNotWritten", desc: "a node uses a ring table that is not on its disk", changes: oneChange("testing/simulation/epochs.go", "				n.diskTable = newest\n", ""), profile: "moves", seeds: 2000},
	{name: "digestsAnyEpoch", desc: "digests are compared regardless of the epoch", changes: oneChange("replication/repair/answer.go", "		if !t.UnchangedSince(part, i.Epoch) {\n			return inventory.Digests", "		if false {\n			return inventory.Digests"), pkg: "replication/repair", test: "TestAnswersAreOnlyForTheSameSets"},
	{name: "firstReleaseComplete", desc: "a node considers itself caught up with a peer that may still acknowledge writes from an earlier epoch", changes: oneChange("replication/repair/round.go", "	if floor == 0 {", "	if false {"), pkg: "replication/repair", test: "TestCompleteNodeTakesOverTheFloor"},
	{name: "anyEpoch", desc: "a replica answers regardless of the epoch", changes: oneChange(simReplicaFile, "if epoch == have {", "if have > 0 {"), profile: "moves", seeds: 2000},
	{name: "jointReadsNext", desc: "while a partition moves, a majority of the next set is enough", changes: oneChange("model/ring/quorum.go", "return min(currentVerdict, nextVerdict)", "return nextVerdict"), profile: "moves", seeds: 2000},
	{name: "jointReadsCurrent", desc: "while a partition moves, a majority of the current set is enough", changes: oneChange("model/ring/quorum.go", "return min(currentVerdict, nextVerdict)", "return currentVerdict"), profile: "moves on slow disks", seeds: 2000},
	{name: "joinerKeeps", desc: "a node that joins keeps the copies that it had before", changes: oneChange("model/ring/advance.go", "return slices.Contains(s.Next, node) && !slices.Contains(s.Current, node)", "return false"), profile: "there and back", seeds: 2000},
	{name: "cellsKept", desc: "the acceptor remembers records that were discarded", changes: oneChange(acceptorFile, "		if discarded(k) {\n			ks.accepted", "		if false {\n			ks.accepted"), profile: "moves", seeds: 2000},
	{name: "putAnyGeneration", desc: "a record that was accepted before its partition was discarded is still stored afterwards", changes: oneChange("store/write.go", " && it.epoch < uint64(s.m.gens[it.Part]) {", " && false {"), profile: "moves and purges", seeds: 2000},
	{name: "compareOne", desc: "a node considers itself caught up after comparing its copies with one replica instead of a majority", changes: oneChange(verifyFile, "return len(m.compared) > len(m.current)/2", "return len(m.compared) > 0"), profile: "moves", seeds: 2000},
	{name: "coveredOne", desc: "a move finishes when the caught-up nodes are one short of a majority of the next replica set", changes: oneChange("model/ring/advance.go", "return joined+stayed >= len(s.Next)/2+1", "return joined+stayed >= len(s.Next)/2"), profile: "moves", seeds: 2000},
	{name: "shrinkUnverified", desc: "every node that stays in the replica set is assumed to have caught up", changes: oneChange("model/ring/advance.go", "		case !complete(node):\n", "		case !complete(node) && !slices.Contains(s.Current, node):\n"), profile: "one, two, three", seeds: 2000},
	{name: "commitUnseen", desc: "a move finishes although a joining node has not discarded its old copies", changes: oneChange("model/ring/advance.go", "		if !reported {\n			return false\n		}", "		_ = reported"), pkg: "model/ring", test: "TestMoveWaitsUntilJoinerHasDiscarded"},
	{name: "floorNotTaken", desc: "a node that joins does not raise its floor to that of the other replicas", changes: oneChange("replication/repair/fill.go", "r.config.Clock.RaiseFloor(ctx, floor); err != nil {", "error(nil); floor < 0 {"), pkg: "replication/repair", test: "TestCompleteNodeTakesOverTheFloor"},
	{name: "purgeWhileMoving", desc: "tombstones are purged while their partition moves", changes: oneChange(surveyFile, "len(s.set.Next) > 0 || ", ""), pkg: "model/register", test: "TestSurveyProvesTombstoneHeldByAll"},
	{name: "releaseAtJoint", desc: "a node that leaves discards its copies before the next set takes over", changes: oneChange(simMovesFile, "if !s.Holds(n.id) && n.store", "if (!s.Holds(n.id) || len(s.Next) > 0 && !slices.Contains(s.Next, n.id)) && n.store"), profile: "moves", seeds: 2000},
	{name: "publishBlind", desc: "a table is published although its predecessor is no longer the newest table", changes: oneChange(simMovesFile, "next == current || w.newestTable() != current {", "next == current {\n			_ = current"), profile: "moves", seeds: 2000},
	{name: "failedComplete", desc: "a node considers itself caught up although the repair of some keys has failed", changes: oneChange("replication/repair/round.go", "c.incomplete[c.partOf[i]] = true", "_ = c.partOf[i]"), pkg: "replication/repair", test: "TestPartitionWithMissingKeysIsNotComplete"},
	{name: "bulkNoFence", desc: "a bulk copy reads before the source has answered a fence", changes: oneChange(bulkFile, "now, stamp.Time, SendFence", "now, stamp.Time, CopyBatch"), test: "TestBulkCopyRevivesNoPurgedKey"},
	{name: "bulkLateEvidence", desc: "a bulk copy takes its evidence from the time after the read", changes: oneChange(bulkFile, "Record: &rec, Evidence: b.evidence}", "Record: &rec, Evidence: b.evidence.Add(now.Sub(b.began))}"), test: "TestBulkCopyRevivesNoPurgedKey"},
	{name: "bulkAnyClock", desc: "a bulk copy ignores the clock in the fence's answer", changes: oneChange(bulkFile, " || a.Clock < b.evidence", ""), test: "TestBulkCopyRevivesNoPurgedKey"},
	{name: "bulkNoCeiling", desc: "a fence does not raise the source's ceiling", changes: oneChange(requestFile, "q.Message.Evidence != 0 && !q.acceptor.Covers(q.Message.Evidence):", "false:"), test: "TestBulkCopyRevivesNoPurgedKey"},
	{name: "bulkPastFloor", desc: "a bulk copy stores a record whatever the receiver's floor", changes: oneChange(requestFile, "if q.Message.Evidence < q.acceptor.floor {", "if false {"), test: "TestBulkCopyRevivesNoPurgedKey"},
	{name: "listNewest", desc: "a list takes the highest ballot for the key's state", changes: oneChange("replication/listing/merge.go", "if v.Ballot == candidate.Ballot {", "if !candidate.Ballot.Less(v.Ballot) {"), seeds: 1000},
	{name: "listHighestEnd", desc: "a list decides keys up to the highest end of an answer", changes: oneChange("replication/listing/merge.go", "if endsBefore(a.end, d.end) {", "if a == r.answers[0] || endsBefore(d.end, a.end) {"), seeds: 1000},
	{name: "bulkAnyBallot", desc: "a bulk copy learns a newer record than the listed one", changes: oneChange(bulkFile, "rec.Ballot != e.Ballot ||", "rec.Ballot.Less(e.Ballot) ||"), test: "TestBulkCopyLearnsNoUnchosenRecord"},
	{name: "bulkAnyDigest", desc: "a witness counts although its digest is not the hash of the listed entries", changes: oneChange(bulkFile, "leaves[leaf] == b.listed[leaf]", "leaves[leaf] != 0"), profile: "catch-up", seeds: 1000},
	{name: "bulkSourceAlone", desc: "a bulk copy takes the source for a quorum", changes: oneChange(bulkFile, "return votes.Verdict() != ring.Won", "return false"), profile: "catch-up", seeds: 1000},
	{name: "bulkOnlyCurrent", desc: "during a move, a bulk copy needs only a majority of the current set", changes: oneChange(bulkFile, "votes := b.set.Votes()", "votes := ring.Set{Current: b.set.Current}.Votes()"), profile: "moves", seeds: 1000},
	{name: "bulkAnyEpoch", desc: "a witness's digests count regardless of their epoch", changes: oneChange(bulkFile, "d.Epoch != b.set.Epoch || ", ""), pkg: "replication/repair", test: "TestBulkCopyTakesOnlyChosenRecords"},
	{name: "bulkDamaged", desc: "a damaged copy is copied in bulk", changes: oneChange(bulkFile, "return !e.Damaged && ", "return "), pkg: "replication/repair", test: "TestBulkCopyTakesOnlyChosenRecords"},
	{name: "bulkSuspect", desc: "a suspect leaf is copied in bulk", changes: oneChange("replication/repair/round.go", " && !local.Suspect && !remote.Suspect", ""), pkg: "replication/repair", test: "TestOnlyWholeSoundLeavesAreCopiedInBulk"},
	{name: "bulkTombstones", desc: "a tombstone is copied in bulk to a node that has purged it", changes: oneChange(bulkFile, " && (e.Kind == register.Data || len(b.set.Next) > 0)", ""), test: "TestBulkCopyBringsNoPurgedTombstoneBack"},
	{name: "bulkFailedCounts", desc: "a key counts as copied although its update has failed", changes: oneChange(bulkFile, "if a.Reply == register.Accepted {", "if a.Reply == register.Accepted || true {"), pkg: "replication/repair", test: "TestEachBatchHasFreshEvidence"},
}

var caughtRE = regexp.MustCompile(`after (\d+) seeds seed (\d+) fails`)

// TestMutants checks that every mutant is caught.
func TestMutants(t *testing.T) {
	for _, m := range mutation.Select(t, mutants, func(m mutant) []mutation.Change { return m.changes }) {
		t.Run(m.name, func(t *testing.T) {
			pkg := cmp.Or(m.pkg, "testing/simulation")
			binary := mutation.Build(t, pkg, m.changes...)
			if *explore > 0 {
				tryProfiles(t, m, binary)
				return
			}
			const timeout = 3 * time.Minute // far longer than any mutant needs
			if m.test != "" {
				if out, failed := mutation.Run(t, pkg, binary, m.test, timeout); !failed || !strings.Contains(out, "--- FAIL: "+strings.Trim(m.test, "^$")) {
					t.Errorf("%s: not caught by %s:\n%s", m.desc, m.test, out)
				}
				return
			}
			out, failed := mutation.Run(t, pkg, binary, "^TestSimulation$", timeout+10*time.Second,
				"-base=1", fmt.Sprint("-seeds=", m.seeds), "-profile="+m.profile, fmt.Sprint("-seconds=", int(timeout.Seconds())))
			match := caughtRE.FindStringSubmatch(out)
			if !failed || match == nil {
				t.Fatalf("%s: not caught within %d seeds of profile %q:\n%s", m.desc, m.seeds, m.profile, tail(out))
			}
			t.Logf("%s: caught after %s of at most %d seeds: %s", m.desc, match[1], m.seeds, violationOf(out))
		})
	}
}

// tryProfiles logs which profiles catch a mutant, and how soon.
func tryProfiles(t *testing.T, m mutant, binary string) {
	for _, p := range append(profiles[:len(profiles):len(profiles)], profiles[0]) {
		began := time.Now()
		name := p.name
		if name == "calm" {
			name = ""
		}
		out, failed := mutation.Run(t, "testing/simulation", binary, "^TestSimulation$", *explore+30*time.Second, "-base=1", "-profile="+name, fmt.Sprint("-seconds=", int(explore.Seconds())))
		if match := caughtRE.FindStringSubmatch(out); failed && match != nil {
			t.Logf("%-16s %-15s after %6s seeds, %4.1f s: %s", m.name, name, match[1], time.Since(began).Seconds(), violationOf(out))
		}
	}
}

var violationRE = regexp.MustCompile(`(?m)BROKEN: (.*)$`)

// violationOf extracts the violated invariant from a simulation's output.
func violationOf(out string) string {
	if match := violationRE.FindStringSubmatch(out); match != nil {
		return match[1]
	}
	return "?"
}

func tail(out string) string { return out[max(0, len(out)-2000):] }
