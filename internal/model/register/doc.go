// Package register is the replication protocol: each key is a register that several replicas hold, without a log and
// without a leader.
//
// Each key runs Paxos on its own, in the variant described by Rystsov ('CASPaxos: Replicated State Machines without
// logs', 2018). Keys are grouped into partitions, and each partition has its own set of replicas. The state of a key at
// one replica is one accepted Record. Any node can act as the proposer, here called the coordinator. A write is a round
// of two phases, each of which needs a majority:
//
//  1. Prepare collects promises. Each promise carries the replica's record, so the coordinator finds the newest one.
//  2. The coordinator applies the change to that record. Accept then stores the new record.
//
// Classic Paxos chooses one value forever. Here a later round may replace a chosen record, but only with a record that
// was derived from the chosen one. The only exception is a write that replaces damaged copies; see "Blind writes"
// below.
//
// # Terms
//
//   - A Stamp is a time and a node number. All times in this package come from a hybrid logical clock. Such a clock
//     follows the wall clock and never runs backwards. If its node receives a later time in a message, the clock jumps
//     ahead to that time. Stamps serve as ballots, as versions and as the IDs of writes. Safety does not depend on
//     accurate clocks. To draw a stamp is to generate a new one.
//   - A record's version is the ballot at which the record was first proposed. Clients see the version as the ETag. A
//     record that is proposed again gets a higher ballot but keeps its version. A write that starts over, for example
//     because the key has changed, proposes a new record with a new version. Only a folded write has a version
//     that was never a ballot; see "Folded writes" below.
//   - A record's operation (Record.Operation) is the unique ID of its write. The node where the write entered the
//     cluster (the entry node) draws this ID before any ballot for that write.
//   - A record's history lists the key's last eight states before that record, each by its version and its operation. A
//     later state always has a higher version.
//   - An epoch is a number that identifies a partition's replica set (ring.Set). It rises when that set changes. Every
//     message names an epoch, and a replica refuses any epoch but its own. While a partition moves to other nodes, it
//     has an old and a new set. A quorum is then a majority of each set. Read 'a majority' below as such a quorum.
//   - A replica's floor is a time: the replica promises and accepts nothing at or below it. The floor only rises (but see
//     Acceptor.Rewind), and normally trails the clock by PromiseWindow. The replica's ceiling is a time that it keeps on
//     disk. The ceiling lies above all ballots that the replica has promised or stored, and above all stamps that its
//     node has given out.
//   - A replica shows its record by sending it in a promise, or in the answer to a look. A look is a request that only
//     reads. All other requests first take the key's turn, which is the lock on that key at that replica.
//   - To settle a state is to propose it again, unchanged, at a new ballot. Afterwards the state is known to be chosen.
//   - Repair is the background work that makes copies equal. It surveys a key: it sends a look to the replicas and
//     compares the answers. It may then send a learn message (Learn), which gives a replica a record that is known to
//     be chosen.
//   - A tombstone is the record of a delete. It is proven once every replica is known to hold it. Only a proven
//     tombstone may be purged, that is, removed from the disks.
//   - To mend a damaged copy is to replace it with the result of a Paxos round among the other replicas. An undamaged
//     copy is called intact.
//
// # Takeover
//
// A coordinator may fail in the middle of a write. To make a takeover safe, the entry node sets a ballot limit when it
// delegates a write to another node. That node becomes the coordinator, and may use no ballot above the limit. If the
// coordinator does not answer, the entry node delegates the write again, to another node or to itself. Each later
// coordinator uses ballots above the limits of its predecessors.
//
// A takeover works as follows. The later coordinator collects promises from a majority, which show it the key's state.
// From then on, its predecessors cannot change that state. The later coordinator searches the newest record and its
// history for the write's unique ID (Record.Operation). If it finds the ID, it completes that earlier attempt. If the
// search proves that no attempt was applied, it carries the write out itself. Otherwise it reports that the outcome is
// unknown. So a write is applied at most once.
//
// An entry node that holds a copy may try one round itself before it delegates the write (Assignment.Optimistic). If
// that round fails, the next coordinator takes over by the same rules.
//
// # Folded writes
//
// Writes of one key queue at their coordinator. Up to eight of them may share one round (see [Fold]). The round applies
// them in order and stores only the last state. The other states appear in its history, as if each had had a round of
// its own. So replicas and later coordinators need not know about folds. The rules are:
//
//  1. Each write's version is drawn after its ID and before the round's ballot. The first version must lie above the
//     newest ballot and the floor. So versions still grow from state to state, and never exceed their record's ballot.
//  2. The record and its history name every applied write, and the state before the first.
//  3. Each condition is judged on the state before it. No write gets a result, not even a refusal, until the round has
//     succeeded. The states that it was judged on do not exist before.
//  4. The lowest ballot limit of the writes holds. A fold takes no write with an earlier attempt, no staged value and
//     no promise from a damaged copy.
//  5. A fold has one round. If that fails, each write goes on alone, and counts the proposal as its own attempt if it
//     was part of it. So a write cannot be cancelled once it is in a fold.
//  6. The coordinator's [Lineage] notes the proposal and its base once the accept is sent, even if the round fails.
//  7. A coordinator folds only if it made the newest state and all states in its history.
//
// Rules 1 to 5 keep the key linearizable. Rules 6 and 7 keep outcomes from becoming unknown.
//
// # Structure of the package
//
// The package is pure: it has no goroutine, clock, disk or network. Four state machines take events and return what to
// do next:
//
//   - Delegation is a write at its entry node. It decides which coordinator works on the write next, and which report
//     is final.
//   - Operation is a client's read or write at its coordinator, or the round of a mend. It decides which replicas to
//     ask, and evaluates their answers.
//   - Request is one message from an Operation, as a replica processes it. Acceptor holds the state that the replica
//     needs for its answers.
//   - Survey compares all copies of a key for repair. It decides which learn messages to send, and which tombstones may
//     be purged.
//
// The packages coordinator, replica and repair carry out the steps. A simulation carries out the same steps and injects
// faults.
//
// # Invariants, and why they hold
//
// Chosen records persist. A record is chosen once a majority has accepted it at the same ballot. While a partition
// moves, a majority of the old set and a majority of the new set must both accept it (ring.Set). Any record accepted at
// a higher ballot is either the chosen record or a descendant: a record derived from it by one or more writes. This is
// Lamport's P2c ('Paxos Made Simple', 2001, 2.2): a round builds its proposal on the newest record in a majority of
// promises, and a replica that has promised a ballot refuses all lower ones. Two conditions must hold:
//
//   - A replica's answers are durable and in order. To ensure this, requests for one key run one at a time, except for
//     looks (see [Request]). A replica shows or acknowledges a record only once the record is on stable storage.
//   - Ballots are unique. To ensure this, a restarted node only draws ballots above its durable ceiling (see [Clock]).
//
// Promises need not be synced to disk. A replica that restarts has forgotten its promises. But its old ceiling lies
// above all those promises, and becomes its new floor. So the replica still refuses every ballot that it had promised
// to refuse. An acceptor also forgets old promises as time passes, or when it holds too many. Before it forgets such a
// promise, it raises its floor above that promise (see [Acceptor]).
//
// Reads return chosen records. If a majority shows the same ballot, that record is chosen. It reflects everything that
// was chosen at a lower ballot, because chosen records persist. If the answers differ, the read settles the newest
// record itself. A write whose condition fails acts as a read: it reports the failure only once the state is known to
// be chosen. The condition is always checked against the newest state that the quorum showed, never against an older
// state that is already known to be chosen.
//
// Writes are applied at most once. As in RIFL (Lee and others, 'Implementing Linearizability at Large Scale and Low
// Latency', SOSP 2015), each write has a unique ID, and its completion is recorded with the object. Here the ID is the
// stamp Record.Operation. It appears in the write's own record and in the histories of the next eight records. The ID
// is drawn before any of the write's ballots, so it is lower than any version that the write can get. Suppose that a
// history reaches back to a version below the ID. That history then covers every state that the write could have
// produced. If the ID is missing from the newest record and from such a history, the write was not applied. An earlier
// coordinator cannot apply it later either, because a majority has promised a ballot above that coordinator's limit
// (see [Delegation]). A coordinator may extend a history with earlier chosen records that it remembers (see [Lineage]).
// This is safe, because the predecessor of a chosen state never changes.
//
// Learn messages are safe. If a record is known to be chosen, a replica may store it even after promising a higher
// ballot. This cannot mislead a round at a higher ballot: some replica in that round's majority shows this record or a
// descendant. A record that is not known to be chosen is only ever sent as a proposal.
//
// # Why no deleted key returns
//
// Purging a tombstone is dangerous: afterwards, nothing on disk shows that an older value was deleted. From then on,
// only the floor keeps that value from coming back.
//
// Take a tombstone T at ballot t. T is purged only after a proof that all replicas hold it (Survey.Proof). The proof
// consists of an answer from every replica of the set, saying that it durably holds a record at exactly ballot t. All
// answers must come from the same epoch, and the partition must not be moving in that epoch. Each replica reads its
// copy first, then its clock, and reports both. Let P be the latest of these clock readings. Each replica is then told
// of the proof. If it still holds T in that epoch, it marks T as proven. Once the replica's floor has passed P, the
// replica locks the key and purges T (see [Acceptor.DueUnlinks]).
//
// Let V be a record older than T. V could reach a replica i after i has purged T in these ways only:
//
//   - By a late accept, at ballot b. If b is at or below P, i refuses it, because its floor has passed P. If b is above
//     P, take any replica j that promised b. A replica's clock is never behind a ballot that it has promised. Receiving
//     a ballot advances the clock to that ballot's time (Kulkarni and others, 'Logical Physical Clocks', 2014). After a
//     restart, the clock resumes from the ceiling. When j answered for the proof, its clock was at or below P, and thus
//     below b. So j promised b only after that answer. With its promise j showed T, or a successor of T, or no record
//     if j had purged T. The round at b therefore neither found V nor built on V.
//   - By a learn message. A learn message is based on evidence: the replicas' answers to a survey that started at time
//     E. If E is below the floor of i, i refuses the learn message. Otherwise E is above P, because the floor of i is
//     above P. Take any replica j that gave evidence. The survey's request carries E, so j advanced its clock to E
//     before it read its copy. It also raised its ceiling above E, so even a restart keeps its clock above E. But when
//     j answered for the proof, its clock was at most P, and thus below E. So j answered for the proof first, and gave
//     its evidence afterwards. By then j had stored T, so the evidence does not show V. This is why evidence carries
//     the survey's start time. It is also why the proof needs an answer from every replica, and why P is the latest of
//     their clock readings.
//   - By a message of another epoch. In another epoch, the key may have other replicas, which lack T and still hold V.
//     But i refuses messages of any epoch but its own. A proof also expires with its epoch: after an epoch change, i
//     does not purge T under the old proof. And no proof starts while the partition moves.
//   - From the store of i itself. The purge holds the key's lock, so it comes after all queued writes of that key. The
//     store logs the purge in its journal, like a write. So a recovery that replays V and T replays the purge after
//     them. The store drops the purge's entry only after the key's files are gone (package store). A staged value
//     (bytes uploaded ahead of their record) is used only if a journal entry refers to it. A file that was quarantined
//     as damaged is never used again.
//   - From a disk that comes back empty or with older contents. A node with such a disk is refused before it answers
//     anything. For a disk that corrupts data, see the next section.
//
// After the purge, the replica has no record. 'No record' is a state like any other, and the key is absent if a
// majority shows that state. 'No record' is compared with a tombstone as follows:
//
//   - A proven tombstone is the same state as 'no record', since every replica has held it.
//   - An unproven tombstone is a different state. A replica that shows no record may have missed both a put and the
//     delete that followed it. So its answer does not show that the tombstone is chosen.
//
// A purge also erases the key's history, which a coordinator may need to find an earlier attempt of its write. But
// every purged version lies at or below the replica's floor. So a write on top of 'no record' starts its history with
// one entry, whose version is the highest floor in the quorum. The entry tells later coordinators that the states up to
// this version are unknown. Without it, they could wrongly conclude that a purged write was never applied.
//
// # Damaged copies
//
// A replica does not answer from a damaged copy. The lost record may have been acknowledged, and may be newer than any
// that the other replicas show. Instead of answering, the replica runs a round among the other replicas and stores the
// outcome (NewMend). With n replicas, the round needs a majority of the n-1 others, that is, ceil(n/2) replicas.
// Consider any other round R, even one whose majority included the damaged copy. R's majority has more than n/2
// replicas. The two sizes add up to more than n, so the two majorities share a replica. The shared replica is not the
// damaged one, which the mend does not ask. There are two cases:
//
//   - R's ballot is below the mend's. If the shared replica has already accepted R's record, it shows that record to
//     the mend. Otherwise its promise to the mend makes it refuse R's record.
//   - R's ballot is above the mend's. Then R sees the mend's record.
//
// A mend needs a full round, not just a read of the other replicas. The damaged replica may have acknowledged an accept
// that is still on its way to the others. A read would miss that record, yet the record could still be chosen.
//
// A mend's outcome may replace only the damaged copy that the mend began with. Otherwise a deleted value could return:
//
//  1. The mend's round finds a value.
//  2. Before the mend stores that value, the key is deleted, and the damaged replica stores the tombstone.
//  3. The tombstone is proven, and the other replicas purge it.
//  4. The replica's copy is damaged again, and the mend replaces it with the deleted value.
//
// To prevent this, storing any record cancels the mend (Acceptor.mends). If the replica misses the tombstone in step 2,
// step 3 cannot happen: a proof needs an answer from every replica, and a damaged copy gives none. A mend is also valid
// only in the epoch of its round.
//
// The outcome may be 'no record'. Let F be the highest floor of the replicas that showed no record. Whatever they have
// purged lies below F. The mended replica durably raises its own floor to F before it applies the outcome.
//
// A key's file may also vanish without a trace. To notice this, a node keeps a digest of each partition: a list of
// hashes, called leaves, each over a subset of the keys. A leaf that no longer matches the files is called suspect. It
// shows that a key is missing, but not which one. The node and a majority of the other replicas list their keys of that
// leaf (package repair, KeyUnion). Every key on any of the lists is mended. A key on none of the lists becomes 'no
// record' without a round, for two reasons:
//
//   - Any quorum that included the lost copy also included another replica that sent a list. If that quorum's record
//     still existed, the key would be on that list. The node waits before it requests the lists, so that accepts sent
//     before the loss have arrived or been abandoned.
//   - A replica that sent a list may have purged the key, but only at a ballot below its floor. The node raises its own
//     floor to the highest of these floors before it treats the key as 'no record'.
//
// # Blind writes
//
// Sometimes so many copies are damaged that the intact ones do not form a majority. Then nobody can tell what was
// acknowledged, and no operation that depends on the old state gets an answer. But an unconditional put or delete does
// not depend on the old state, so it may replace whatever was there. Such a write is called blind.
//
// A damaged replica has lost its record, not its promises. It also knows an upper bound for the ballots that it had
// accepted. Everything stored since the node's start lies at or below a maximum that the node keeps in memory
// (Acceptor.maxStored). Everything stored earlier lies below the ceiling that the node read at startup. The higher of
// these two is the bound. When an unconditional write sends it a prepare, the damaged replica treats the bound as a
// promised ballot (Acceptor.markDamaged). From then on it can truthfully promise and accept any ballot above the bound.
// It behaves like any other replica, except that it shows the bound instead of a record.
//
// This is still Paxos. Call the blind write's record the blind record. The replicas that promised its ballot accept
// nothing more from rounds at lower ballots. A round at a higher ballot shares a replica with every majority that could
// accept the blind record. The higher round therefore cannot overlook a chosen blind record. There are three cases:
//
//   - The shared replica shows the blind record.
//   - The shared replica promised the higher ballot before the blind record arrived. Then it refuses the blind record.
//   - The shared replica accepted the blind record, and its copy is damaged again. Then it reports a bound at least as
//     high as the blind record's ballot.
//
// A round that has promises from damaged replicas continues in one of two ways. If the ballot of an intact copy lies
// above all reported bounds, that copy is the newest record of the majority, and the round continues as usual.
// Otherwise the newest record is probably lost, and the round writes blindly. The history of a blind record has a
// single entry: the highest bound, with no operation. Every replaced state has a version at or below that bound. This
// has the following consequences:
//
//   - No acknowledged write is lost, except those that the blind write replaces anyway. The blind write is ordered
//     after the old state, whether or not that state is known. An earlier write may still succeed, if its accepts are
//     on their way to the intact replicas. That write is then ordered right before the blind one.
//   - Other writes are applied at most once. Suppose that all attempts of a write W used ballots at or below the bound.
//     W may have been applied and then replaced by the blind write, or may never have been applied. The coordinator of
//     W cannot tell which, because the history reaches back only to the bound. So it reports an unknown outcome. An
//     attempt at a ballot above the bound causes no such doubt, because it cannot be among the lost records.
//   - The blind write itself is applied at most once, even if its accepts were interrupted, or another coordinator
//     takes over. Each attempt uses a ballot above the bounds that the damaged replicas reported at the time. A retry
//     asks for the bounds again, since a replica may have stored an attempt and then lost it. If the retry finds an
//     earlier attempt whose ballot lies above all the new bounds, it completes that attempt. If even the first
//     attempt's ballot lies above all the new bounds, no attempt was lost. The coordinator may then write blindly
//     again. In all other cases the outcome is unknown. For example, the retry may find an attempt at or below a new
//     bound. It cannot complete that attempt, because a lost record may be newer.
//   - No deleted key returns. Each replica that answered for the proof of a tombstone had stored that tombstone, so its
//     bound is at least the tombstone's ballot. A round that uses that replica's promise builds on a record, or
//     settles it, only if the record's ballot lies above the bound. So the round cannot revive a record older than the
//     tombstone. A blind delete leaves a tombstone, which needs the same proof.
//
// Intact copies are preferred. Promises from damaged replicas are used only if the intact replicas cannot form a
// majority, or if the round times out before they form one. A damaged copy that accepts a new record is intact from
// then on, and the outcome of any mend in progress is discarded (Acceptor.mends). Mends use no promises from damaged
// replicas, since a mend must find an existing state.
package register
