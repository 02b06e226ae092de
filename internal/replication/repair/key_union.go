package repair

import (
	"slices"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// A KeyUnion works out which keys a suspect leaf should cover. A leaf is one hash in a partition's digest, and is
// suspect if it does not match this node's files. The result is the union of the keys listed by this node and by the
// other replicas.
//
// The union needs listings from a quorum of the other replicas. Suppose that this node was in the quorum of a write,
// and then lost the key. The write's quorum shares a replica with the quorum of listings, so at least one listing has
// that key. A replica whose own leaf is suspect does not count, because it may have lost the same keys. However,
// listings from all replicas are always enough: if no replica lists a key, there is no copy left to restore it from.
type KeyUnion struct {
	self         ring.NodeID
	epoch        uint64               // epoch of the replica set
	selfListed   bool                 // this node has listed its keys
	alone        bool                 // there are no other replicas
	votes        ring.Votes           // one vote per listing from another node whose leaf is not suspect
	pendingNodes map[ring.NodeID]bool // other nodes that have not listed their keys yet
	keys         map[key.Key]bool
	truncated    bool
	floor        register.Time // see Floor
}

// NewKeyUnion returns an empty union. The self argument is this node, whose leaf is suspect.
func NewKeyUnion(set ring.Set, self ring.NodeID) *KeyUnion {
	others := set.Without(self)
	u := &KeyUnion{self: self, epoch: set.Epoch, votes: others.Votes(), pendingNodes: map[ring.NodeID]bool{}, keys: map[key.Key]bool{}}
	for node := range others.Members() {
		u.pendingNodes[node] = true
	}
	u.alone = len(u.pendingNodes) == 0
	return u
}

// AddListing adds a node's listing. It rejects a listing from another epoch (another version of the replica set). Such
// a listing is always empty, so counting it would hide the sender's keys.
func (u *KeyUnion) AddListing(from ring.NodeID, e inventory.Entries) error {
	if e.Epoch != u.epoch {
		return errStaleEpoch
	}
	delete(u.pendingNodes, from)
	switch {
	case from == u.self:
		u.selfListed = true
	case !e.Suspect:
		u.votes.Ack(from)
	}
	u.truncated = u.truncated || e.TooLarge
	u.floor = max(u.floor, e.Floor)
	for _, entry := range e.List {
		u.keys[entry.Key] = true
	}
	return nil
}

// Floor returns the highest floor among the listings. A node refuses ballots at or below its floor, and may have purged
// tombstones up to that time. This node must raise its own floor to the returned time before it answers 'no record' for
// a key. Otherwise it could accept a delayed write, and so bring a deleted value back.
func (u *KeyUnion) Floor() register.Time { return u.floor }

// Keys returns the keys, sorted, once enough nodes have listed theirs. If the result "truncated" is true, a listing did
// not fit in one answer, so keys are missing.
func (u *KeyUnion) Keys() (keys []key.Key, truncated, enough bool) {
	if hasQuorum := u.votes.Verdict() == ring.Won; u.alone || !u.selfListed || !hasQuorum && len(u.pendingNodes) > 0 {
		return nil, false, false
	}
	for k := range u.keys {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys, u.truncated, true
}
