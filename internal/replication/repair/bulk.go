package repair

import (
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// batchBytesMax bounds the values of one batch. A batch must be copied within surveyAgeMax, even on a slow network.
const batchBytesMax = 512 << 10

// A Listing is what a source has listed for some whole leaves of a partition.
type Listing struct {
	Epoch     uint64
	Partition int
	Leaves    int // number of leaves in a partition
	Entries   []inventory.Entry
	Lacking   []key.Key // the keys whose copies are newer at the source, sorted
}

// A BulkCopy copies the records of a Listing to this node without a survey of each key. A survey proves two things
// about a record. A BulkCopy proves them for many records at once:
//
//   - The record is chosen. The source's entries of a leaf are hashed. Another replica, called a witness, that has this
//     hash as the leaf's digest holds each of those records at the listed ballot. The source and such witnesses must
//     form a quorum.
//   - The record is fresh: it was not deleted and purged before the update's evidence. A listing cannot show that. So
//     the source first answers one Look with the evidence, called the fence, and only then are the records read. From
//     there on, the argument of register.Survey applies to every key at the source.
//
// Each record is then learned like the result of a survey. Whatever a BulkCopy leaves out or fails to copy is repaired
// key by key, so it reports no errors.
//
// A BulkCopy reads no clock and sends nothing. The comment on each BulkStep names the methods to call.
type BulkCopy struct {
	self, source ring.NodeID
	set          ring.Set
	part         int
	hash         func(key.Key) uint64
	listed       []uint64                 // by leaf: the hash of the listed entries
	groups       []int                    // the groups of leaves that have wanted keys, sorted
	digests      map[ring.NodeID][]uint64 // by witness: its digest of each leaf; 0 outside b.groups
	step         BulkStep

	wanted   []inventory.Entry // still to be copied, after the current batch
	batch    []inventory.Entry
	began    time.Time     // when the evidence was drawn, or earlier
	evidence register.Time // of the current batch
	learned  []key.Key
}

// BulkStep is what a BulkCopy has to do next.
type BulkStep uint8

const (
	AskWitnesses BulkStep = iota // send DigestRequest() to Witnesses(), call Witnessed for each answer, then call Asked
	BeginBatch                   // call NextBatch, wait for the rate limit, get a timestamp, and call Begin
	SendFence                    // send Fence(), and call Fenced
	CopyBatch                    // read each of Batch() at the source, send its Update to this node, then call Answered
	BulkDone
)

// NewBulkCopy starts to copy a source's listing to the node self. set is the partition's replica set.
func NewBulkCopy(self, source ring.NodeID, set ring.Set, l Listing, hash func(key.Key) uint64) *BulkCopy {
	b := &BulkCopy{
		self: self, source: source, set: set, part: l.Partition, hash: hash,
		listed: make([]uint64, l.Leaves), digests: map[ring.NodeID][]uint64{},
	}
	// Hash the very entries that will be copied. The source's own digest might cover other records than these.
	entries := newestEntries(l.Entries)
	for k, e := range entries {
		b.listed[b.leafOf(k)] ^= inventory.RecordHash(hash(k), e.Ballot)
	}
	for _, k := range l.Lacking {
		if e := entries[k]; b.suits(e) {
			b.wanted, b.groups = append(b.wanted, e), append(b.groups, b.leafOf(k)/b.leavesPerGroup())
		}
	}
	slices.Sort(b.groups)
	b.groups = slices.Compact(b.groups)
	if len(b.wanted) == 0 || set.Epoch != l.Epoch || !set.Holds(self) { // a fill may outlast its move
		b.step = BulkDone
	}
	return b
}

// newestEntries returns the newest entry of each key. A listing may name a key twice. Two equal entries would cancel
// out in the leaf's hash, so a witness that lacks the key would seem to hold it.
func newestEntries(entries []inventory.Entry) map[key.Key]inventory.Entry {
	newest := make(map[key.Key]inventory.Entry, len(entries))
	for _, e := range entries {
		other := newest[e.Key]
		if e.Ballot.Less(other.Ballot) {
			e, other = other, e
		}
		e.Damaged = e.Damaged || other.Damaged
		newest[e.Key] = e
	}
	return newest
}

// suits reports whether an entry may be copied in bulk. A long value gains nothing from it. A tombstone may be missing
// here because this node has purged it, which only a survey can tell. But nothing is purged during a move.
func (b *BulkCopy) suits(e inventory.Entry) bool {
	return !e.Damaged && e.Length <= register.InlineMax && (e.Kind == register.Data || len(b.set.Next) > 0)
}

func (b *BulkCopy) leafOf(k key.Key) int { return inventory.LeafOf(b.hash(k), len(b.listed)) }

func (b *BulkCopy) leavesPerGroup() int { return len(b.listed) / inventory.Fanout }

// Step returns what to do next.
func (b *BulkCopy) Step() BulkStep { return b.step }

// Witnesses returns the replicas to ask for their digests.
func (b *BulkCopy) Witnesses() []ring.NodeID {
	return ring.Without(slices.Collect(b.set.Members()), []ring.NodeID{b.self, b.source})
}

// DigestRequest asks for the leaves of the wanted keys.
func (b *BulkCopy) DigestRequest() inventory.DigestRequest {
	req := inventory.DigestRequest{Epoch: b.set.Epoch, Depth: 2}
	for _, group := range b.groups {
		req.Indexes = append(req.Indexes, b.part*inventory.Fanout+group)
	}
	return req
}

// Witnessed records a witness's answer to DigestRequest.
func (b *BulkCopy) Witnessed(from ring.NodeID, d inventory.Digests) {
	n := b.leavesPerGroup()
	if d.Epoch != b.set.Epoch || len(d.Values) != n*len(b.groups) {
		return
	}
	b.digests[from] = make([]uint64, len(b.listed))
	for i, group := range b.groups {
		copy(b.digests[from][group*n:], d.Values[i*n:(i+1)*n])
	}
}

// Asked keeps only the entries that are known to be chosen. Call it when no more answers are expected.
func (b *BulkCopy) Asked() {
	b.wanted = slices.DeleteFunc(b.wanted, func(e inventory.Entry) bool {
		votes := b.set.Votes()
		votes.Ack(b.source)
		leaf := b.leafOf(e.Key)
		for node, leaves := range b.digests {
			if leaves[leaf] == b.listed[leaf] {
				votes.Ack(node)
			}
		}
		return votes.Verdict() != ring.Won
	})
	b.endBatch()
}

// NextBatch selects at least one and at most keysMax entries as the next batch, and returns them.
func (b *BulkCopy) NextBatch(keysMax int) []inventory.Entry {
	n, bytes := 1, b.wanted[0].Length
	for ; n < min(keysMax, len(b.wanted)) && bytes+b.wanted[n].Length <= batchBytesMax; n++ {
		bytes += b.wanted[n].Length
	}
	b.batch, b.wanted = b.wanted[:n], b.wanted[n:]
	return b.batch
}

// Begin gives the batch its evidence. As in CopyRepair.Begin, the caller must take "now" before generating the stamp.
func (b *BulkCopy) Begin(now time.Time, stamp register.Stamp) {
	b.began, b.evidence, b.step = now, stamp.Time, SendFence
}

// Fence returns the Look that moves the source's clock and ceiling past the evidence, and a key to send it for.
func (b *BulkCopy) Fence() (key.Key, register.Message) {
	return b.batch[0].Key, register.Message{To: b.source, Epoch: b.set.Epoch, Phase: register.Look, Evidence: b.evidence}
}

// Fenced records the answer to Fence. Pass the zero Answer if there is none.
func (b *BulkCopy) Fenced(a register.Answer) {
	if a.Reply != register.Shown || a.Clock < b.evidence {
		b.Stop()
		return
	}
	b.step = CopyBatch
}

// Batch returns the entries to read now.
func (b *BulkCopy) Batch() []inventory.Entry { return b.batch }

// Update returns the message that stores rec, which was read at the source for the entry e, with its value. It returns
// false if the record must not be stored. Only the listed ballot is known to be chosen. Update changes nothing, so the
// calls for one batch may run concurrently.
func (b *BulkCopy) Update(now time.Time, e inventory.Entry, rec register.Record) (register.Message, bool) {
	if rec.Ballot != e.Ballot || now.Sub(b.began) > surveyAgeMax {
		return register.Message{}, false
	}
	rec.Value.Stage = register.Stamp{}
	return register.Message{To: b.self, Epoch: b.set.Epoch, Phase: register.Learn, Record: &rec, Evidence: b.evidence}, true
}

// Answered records this node's answers to the updates, in the order of Batch(). The zero Answer stands for a failure.
// If a whole batch has failed, the next one would most likely fail too.
func (b *BulkCopy) Answered(answers []register.Answer) {
	before := len(b.learned)
	for i, a := range answers {
		if a.Reply == register.Accepted {
			b.learned = append(b.learned, b.batch[i].Key)
		}
	}
	if len(b.learned) == before && len(answers) > 1 {
		b.Stop()
	}
	b.endBatch()
}

func (b *BulkCopy) endBatch() {
	b.batch, b.step = nil, BeginBatch
	if len(b.wanted) == 0 {
		b.step = BulkDone
	}
}

// Stop ends the BulkCopy early.
func (b *BulkCopy) Stop() { b.wanted, b.step = nil, BulkDone }

// Learned returns the keys whose listed records, or newer ones, are now durable on this node. They are sorted.
func (b *BulkCopy) Learned() []key.Key { return b.learned }
