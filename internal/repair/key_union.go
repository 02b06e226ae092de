package repair

import (
	"slices"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
)

// A KeyUnion collects the keys that a suspect leaf should hold: all that its own node lists, and all that the other
// nodes list. The listing nodes must intersect every quorum that included the leaf's node. Then every key that this
// node acknowledged and lost is on some list. A node whose own leaf is suspect does not count, because it may have lost
// the same keys. But once all nodes have listed their keys, that is enough in any case: if an acknowledged key is on no
// list, a majority has lost it.
type KeyUnion struct {
	self  ring.NodeID
	epoch uint64               // epoch of the replica set
	own   bool                 // the node itself has listed its keys
	alone bool                 // there are no other replicas
	votes ring.Votes           // counts the other nodes that have listed, unless their own leaf is suspect
	still map[ring.NodeID]bool // other nodes that have not listed their keys yet
	known map[key.Key]bool
	cut   bool
	floor register.Time // the highest floor of the nodes that have listed
}

// NewKeyUnion begins a union for the node self of set.
func NewKeyUnion(set ring.Set, self ring.NodeID) *KeyUnion {
	others := set.Without(self)
	c := &KeyUnion{self: self, epoch: set.Epoch, votes: others.Votes(), still: map[ring.NodeID]bool{}, known: map[key.Key]bool{}}
	for node := range others.Members() {
		c.still[node] = true
	}
	c.alone = len(c.still) == 0
	return c
}

// Take adds a node's listing. A listing from another epoch is an error: it is empty even if the node has keys.
func (c *KeyUnion) Take(from ring.NodeID, e inventory.Entries) error {
	if e.Epoch != c.epoch {
		return errStale
	}
	delete(c.still, from)
	switch {
	case from == c.self:
		c.own = true
	case !e.Doubted:
		c.votes.Ack(from)
	}
	c.cut = c.cut || e.Cut
	c.floor = max(c.floor, e.Floor)
	for _, x := range e.List {
		c.known[x.Key] = true
	}
	return nil
}

// Floor returns the highest floor of the nodes that have listed. Keys that they purged lie below it. So the leaf's node
// must raise its own floor that high before it answers 'no record' for a key.
func (c *KeyUnion) Floor() register.Time { return c.floor }

// Keys returns the keys, sorted, once enough nodes have listed theirs. The result cut says that there are more keys.
func (c *KeyUnion) Keys() (keys []key.Key, cut, enough bool) {
	if sound := c.votes.Verdict() == ring.Won; c.alone || !c.own || !sound && len(c.still) > 0 {
		return nil, false, false
	}
	for k := range c.known {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys, c.cut, true
}
