// Package retention knows since when a prefix keeps all its versions. It does no I/O.
//
// A restore needs that: a key that was deleted before its rule of -keep began has left no trace. Each node notes the
// gaps that it may have caused, and merges those of the others into its own (gaps.go). So all nodes come to know the
// same, with or without a policy, and a gap outlives its node. periods.go has the format of release 0.5.
package retention

import (
	"maps"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// A History is one node's copy of the cluster's history. Its methods replace maps and never modify them, so a copy of
// the struct is a snapshot.
type History struct {
	Rules Rules `json:"rules"` // under which this node serves, or has last served
	Gaps  Gaps  `json:"gaps"`
	// Assumed are the gaps that other nodes may have caused before this one learned of a change. They are dropped if a
	// peer has noted that change, so that a node that was away does not date it late.
	Assumed Gaps `json:"assumed,omitempty"`
	// Peers has the other members' rules. It is nil if the cluster holds a policy.
	Peers map[ring.NodeID]Rules `json:"peers"`
	// New says that the node has yet to learn what came before it.
	New bool `json:"new,omitempty"`
	// Unknown says that a release before 0.5 has served, which notes neither its rules nor its destroys.
	Unknown bool   `json:"unknown,omitempty"`
	Policy  uint64 `json:"policy"` // the serial of the node's policy at the latest merge
}

// Since returns the time after which each replaced value of a key is still kept. With isPrefix, it does so for all keys
// that begin with k. ok is false if one of them lacks a rule at some node.
func (h *History) Since(k string, isPrefix bool, now time.Time) (since time.Time, ok bool) {
	return h.since(rules.Escape(k), isPrefix, now)
}

func (h *History) since(k string, isPrefix bool, now time.Time) (_ time.Time, ok bool) {
	shortest := slices.Min(matching(h.Rules, k, isPrefix))
	for _, r := range h.Peers {
		shortest = min(shortest, slices.Min(matching(r, k, isPrefix)))
	}
	since := now.Add(-shortest).UnixMilli()
	if h.Unknown || h.New {
		since = now.UnixMilli()
	}
	for _, g := range slices.Concat(matching(h.Gaps, k, isPrefix), matching(h.Assumed, k, isPrefix)) {
		for keep, end := range g {
			since = max(since, min(end, now.Add(-keep).UnixMilli()))
		}
	}
	return time.UnixMilli(since), shortest != 0
}

// Change notes that the node serves under these rules from now on. It has made no write since lastWrite.
func (h *History) Change(next Rules, lastWrite, now time.Time) {
	if !maps.Equal(h.Rules, next) {
		h.Gaps, h.Assumed, h.Rules = h.Gaps.union(h.Rules.until(lastWrite)), h.Assumed.union(h.Rules.until(now)), next
	}
}

// keysMax is how many keys can have a gap of their own. The gap of a further key covers all keys of its rule.
const keysMax = 100

// Lose notes that a value has left neither a version nor a marker. The gap lasts until now, so that it covers the
// further values of the same destroy.
func (h *History) Lose(k string, replaced, now time.Time) {
	lasting := History{Rules: h.Rules, Gaps: h.Gaps}
	if since, _ := lasting.Since(k, false, now); since.After(replaced) {
		return
	}
	lost := Gaps{}
	if k = rules.Escape(k); len(h.Gaps) > len(h.Rules)+keysMax {
		for prefix := range h.Rules {
			lost[prefix] = nil
		}
		k = longest(h.Rules, k)
	}
	lost[k] = gap{0: now.UnixMilli()}
	h.Gaps = h.Gaps.union(lost)
}

// Hear takes over the news of one peer. Unlike Merge, it draws no conclusion: the news may be old.
func (h *History) Hear(from ring.NodeID, other History) {
	if h.Gaps = h.Gaps.union(other.Gaps); other.Peers != nil { // it has its own rules
		peers := map[ring.NodeID]Rules{}
		maps.Copy(peers, h.Peers)
		peers[from], h.Peers = other.Rules, peers
	}
}

// A Cluster is what a node has heard of the other members.
type Cluster struct {
	Members   []ring.NodeID // without this node
	Answers   map[ring.NodeID]History
	HasPolicy bool
	HasOlder  bool // a member runs a release before 0.5
}

// Merge takes over what the others know. It reports whether this node has added a gap that they lack.
func (h *History) Merge(c Cluster, now time.Time) (added bool) {
	add := func(g Gaps) { h.Gaps, added = h.Gaps.union(g), true }
	for id, r := range h.Peers {
		if !slices.Contains(c.Members, id) {
			add(r.until(now))
		}
	}
	h.Peers = c.rules(h.Peers)
	isAlone, isHeard := len(c.Members) == 0, false
	for _, other := range c.Answers {
		h.Gaps = h.Gaps.union(other.Gaps)
		if other.New || other.Unknown {
			continue
		}
		if isHeard = true; other.Assumed == nil && maps.Equal(other.Rules, h.Rules) {
			h.Assumed = nil
		}
	}
	if h.Assumed != nil && (isHeard || isAlone) {
		add(h.Assumed)
		h.Assumed = nil
	}
	if h.Unknown && !c.HasOlder || h.New && !isHeard && len(c.Answers) == len(c.Members) {
		add(Rules{}.until(now))
		h.New = false
	}
	h.New, h.Unknown = h.New && !isHeard, c.HasOlder
	return added
}

// rules returns History.Peers. A silent member may still serve, so what was last heard of it counts.
func (c Cluster) rules(known map[ring.NodeID]Rules) map[ring.NodeID]Rules {
	if c.HasPolicy {
		return nil // a node that reaches any other has the same rules
	}
	peers := map[ring.NodeID]Rules{}
	for _, other := range c.Answers {
		maps.Copy(peers, other.Peers)
	}
	maps.Copy(peers, known)
	for id, other := range c.Answers {
		if other.Rules != nil {
			peers[id] = other.Rules
		}
	}
	maps.DeleteFunc(peers, func(id ring.NodeID, _ Rules) bool { return !slices.Contains(c.Members, id) })
	return peers
}
