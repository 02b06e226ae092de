package listing

import (
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// A Decision is what a round has found out about its range of keys.
type Decision struct {
	Candidates  []Candidate // ascending
	end         string      // where the next round begins; "" if there is none
	mayLackKeys bool
}

// A Candidate is a key or a folder that exists, or may exist. It is listed if its Kind is register.Data.
type Candidate struct {
	Item
	// Undecided says that no quorum agreed. The runner must call Resolve for a key, and ResolveFolder for a folder.
	Undecided bool

	deleted     bool // the replicas cannot vouch for the key's leaf, but a quorum of them shows one tombstone
	mayLackKeys bool
	newest      *inventory.Summary // of an undecided key: the vote with the highest ballot; nil unless a quorum has voted
}

// A vote is what one replica shows for a key. The zero Summary means 'no record'.
type vote struct {
	node ring.NodeID
	*inventory.Summary
}

var noRecord inventory.Summary

// Decide merges the answers. The round must be Covered. Call Decide once.
func (r *Round) Decide() Decision {
	c := r.cursor
	d := Decision{end: inventory.PrefixEnd(c.ranges[0])}
	_, _, d.mayLackKeys = r.findGap()
	longest := 0
	for _, a := range r.answers {
		if endsBefore(a.end, d.end) {
			d.end = a.end
		}
		longest = max(longest, len(a.entries))
	}
	d.Candidates = make([]Candidate, 0, longest)
	for certain := 0; ; {
		k := r.lowestKey()
		if k == "" || !endsBefore(string(k), d.end) {
			return d
		}
		if k.IsHidden() && !c.query.Hidden {
			d.end = inventory.PrefixEnd(key.HiddenPrefix)
			return d
		}
		candidate, anyValue := r.decideKey(k)
		folder := inventory.Folder(string(k), c.query.Prefix, c.query.Delimiter)
		exists := candidate.Kind == register.Data
		switch {
		case folder != "" && (anyValue || candidate.Undecided):
			// A node that showed a value has skipped the rest of the folder. So the answers say nothing about later
			// keys of the folder, even if this key is deleted.
			candidate = Candidate{Item: Item{Summary: inventory.Summary{Key: key.Key(folder), Kind: candidate.Kind}, Folder: true}, Undecided: !exists}
			r.skipFolder(folder)
			if past := inventory.PrefixEnd(folder); endsBefore(d.end, past) {
				d.end = past
			}
		case !exists && !candidate.Undecided:
			continue
		}
		d.Candidates = append(d.Candidates, candidate)
		if exists {
			certain++
		}
		if certain == c.left || len(d.Candidates) == max(c.left, c.batch) {
			if d.end = successor(string(k)); folder != "" {
				d.end = inventory.PrefixEnd(folder)
			}
			return d
		}
	}
}

// lowestKey returns the next key of the merge, or "" if no entry is left.
func (r *Round) lowestKey() (lowest key.Key) {
	for _, a := range r.answers {
		if len(a.entries) > 0 && (lowest == "" || a.entries[0].Key < lowest) {
			lowest = a.entries[0].Key
		}
	}
	return lowest
}

func (r *Round) skipFolder(folder string) {
	past := inventory.PrefixEnd(folder)
	for _, a := range r.answers {
		for len(a.entries) > 0 && endsBefore(string(a.entries[0].Key), past) {
			a.entries = a.entries[1:]
		}
	}
}

// decideKey counts the votes on k, and moves the answers past k. anyValue reports whether any node, with or without a
// vote, showed a value or a copy that may be one.
func (r *Round) decideKey(k key.Key) (c Candidate, anyValue bool) {
	hash := r.hash(k)
	leaf := inventory.LeafID{Partition: ring.Partition(hash, len(r.table.Sets)), Leaf: inventory.LeafOf(hash, inventory.LeafCount)}
	set := r.table.Sets[leaf.Partition]
	var votesBuf, suspectBuf [2 * ring.ReplicasMax]vote
	votes, suspect := votesBuf[:0], suspectBuf[:0]
	for _, a := range r.answers {
		shown := &noRecord
		if len(a.entries) > 0 && a.entries[0].Key == k {
			shown, a.entries = &a.entries[0], a.entries[1:]
			anyValue = anyValue || shown.Kind == register.Data || shown.Ballot.IsZero()
		}
		switch {
		case !set.Holds(a.node) || a.abstains[leaf.Partition]:
		case shown != &noRecord && shown.Ballot.IsZero(): // the node has a copy, but does not know what is in it
		case a.suspect[leaf]:
			suspect = append(suspect, vote{a.node, shown})
		default:
			votes = append(votes, vote{a.node, shown})
		}
	}
	if agreed := findAgreed(set, votes); agreed != nil {
		c.Summary = *agreed
		for _, v := range votes { // a release before 0.5 has indexed the record without its date
			if v.Ballot == agreed.Ballot {
				c.Written = max(c.Written, v.Written)
			}
		}
		return c, anyValue
	}
	c.Key, c.Undecided, c.newest = k, true, findNewest(set, votes)
	if len(suspect) > 0 && !r.hasQuorum(leaf) {
		agreed := findAgreed(set, append(votes, suspect...))
		c.deleted = agreed != nil && agreed.Kind == register.Tombstone
	}
	return c, anyValue
}

// findAgreed returns the state that a quorum shows at one ballot, or nil. It is the rule of a read's first phase. A
// tombstone and 'no record' differ: a third replica may hold a value, which a later read could still choose.
func findAgreed(set ring.Set, votes []vote) *inventory.Summary {
	for _, candidate := range votes {
		same := set.Votes()
		for _, v := range votes {
			if v.Ballot == candidate.Ballot {
				same.Ack(v.node)
			}
		}
		if same.Verdict() == ring.Won {
			return candidate.Summary
		}
	}
	return nil
}

// findNewest returns the state that a read would settle, or nil if the votes are no quorum.
func findNewest(set ring.Set, votes []vote) *inventory.Summary {
	newest, voters := &noRecord, set.Votes()
	for _, v := range votes {
		if voters.Ack(v.node); newest.Ballot.Less(v.Ballot) {
			newest = v.Summary
		}
	}
	if voters.Verdict() != ring.Won {
		return nil
	}
	return newest
}

// Resolve decides a key by the result of a linearizable read. If it returns an error, the list must end with that error.
func (c *Candidate) Resolve(rec register.Record, err error) error {
	switch {
	case err == nil:
		c.Summary = inventory.SummaryOf(c.Key, &rec)
	case !register.IsOnlyDamage(err):
		return readFailure(err)
	case !c.deleted:
		c.Kind, c.Damaged = register.Data, true
	}
	c.Undecided = false
	return nil
}

func (c *Candidate) takeNewest() {
	c.Item, c.Undecided = Item{Summary: *c.newest, Unsettled: true}, false
}

// ResolveFolder takes each page of the folder's Cursor.FolderQuery.
func (c *Candidate) ResolveFolder(p Page) {
	c.Undecided, c.mayLackKeys = false, c.mayLackKeys || p.MayLackKeys
	if len(p.Items) > 0 {
		c.Kind = register.Data
	}
}
