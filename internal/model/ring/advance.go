package ring

import "slices"

// While a partition moves, it has a joint set: Current lists the old holders, and Next lists the new ones. The table
// holds a move's entire state, so any node can continue a move that another node began. Two nodes may even do so at
// once: each computes a next table, but only one of those tables is published.

// Progress collects the reports that nodes send about their moving partitions. Each report names the epoch (the
// version) of the partition's set. It counts only for that epoch, so an outdated report does no harm.
type Progress struct {
	Up   func(NodeID) bool // the node can be reached now
	Gone func(NodeID) bool // the node has been unreachable for so long that no move waits for it
	Lost func(NodeID) bool // the node's copies are permanently lost; a nil func means that no node is lost
	Full func(NodeID) bool // the node has no room for more partitions; a nil func means that all have room

	reports map[report]bool // each report's hasAll (see Report); if true, the node's copies are called complete
}

type report struct {
	node      NodeID
	partition int
	epoch     uint64
}

// Report notes that a node has adopted the partition's replica set with the given epoch. A joining node adopts the set
// only after discarding its earlier copies. hasAll is true if the node has every record that a majority of Current had
// when the move began.
func (p *Progress) Report(node NodeID, partition int, epoch uint64, hasAll bool) {
	if p.reports == nil {
		p.reports = map[report]bool{}
	}
	p.reports[report{node, partition, epoch}] = hasAll
}

// Advance returns the next table on the way from the current table to the target. It returns the current table if there
// is nothing to do yet. A single call may change many partitions, by beginning, completing or rolling back their moves.
// A move either replaces one node, adds one or more nodes, or removes one or more nodes. maxMoves limits the concurrent
// moves that one node takes part in.
func Advance(current, target *Table, p *Progress, maxMoves int) *Table {
	next := &Table{Epoch: current.Epoch + 1, Sets: slices.Clone(current.Sets)}
	moves := map[NodeID]int{}
	for part, s := range current.Sets {
		if len(s.Next) == 0 {
			continue
		}
		if next.Sets[part] = p.step(part, s, target.Sets[part].Current); len(next.Sets[part].Next) > 0 {
			countMove(moves, s)
		}
	}
	for part, s := range current.Sets {
		if len(s.Next) > 0 {
			continue
		}
		after := p.step(part, s, target.Sets[part].Current)
		if begins := len(after.Next) > 0; begins {
			if maxMovesPerNode(moves, after) >= maxMoves {
				continue
			}
			countMove(moves, after)
		}
		next.Sets[part] = after
	}
	changed := false
	for part, s := range current.Sets {
		after := &next.Sets[part]
		if after.Epoch = s.Epoch; !SameNodes(after.Current, s.Current) || !SameNodes(after.Next, s.Next) {
			after.Epoch = next.Epoch
		}
		changed = changed || !slices.Equal(after.Current, s.Current) || !slices.Equal(after.Next, s.Next)
	}
	if !changed {
		return current
	}
	return next
}

func countMove(moves map[NodeID]int, s Set) {
	for node := range s.Members() {
		moves[node]++
	}
}

func maxMovesPerNode(moves map[NodeID]int, s Set) (n int) {
	for node := range s.Members() {
		n = max(n, moves[node])
	}
	return n
}

// step returns the set that follows s on the way to the wanted nodes.
func (p *Progress) step(part int, s Set, wanted []NodeID) Set {
	if p.Lost != nil {
		if shrunk, ok := s.shrinkToSurvivors(p.Lost); ok {
			return shrunk
		}
	}
	switch {
	case len(s.Next) == 0 && SameNodes(s.Current, wanted):
		return Set{Current: wanted} // the nodes stay, but their order may change
	case len(s.Next) == 0:
		return p.beginMove(s, wanted)
	case p.mustRollBack(s, wanted):
		return Set{Current: s.Current}
	case p.canFinishMove(part, s):
		return Set{Current: s.Next}
	}
	return s
}

func (p *Progress) isFull(node NodeID) bool { return p.Full != nil && p.Full(node) }

// beginMove returns the joint set of the next move, or s if that move has to wait. All joining nodes must be up and
// have room, and a quorum of the joint set must be up.
func (p *Progress) beginMove(s Set, wanted []NodeID) Set {
	joint := Set{Current: s.Current, Next: nodesAfterMove(s.Current, wanted, p.Up)}
	if slices.ContainsFunc(Without(joint.Next, s.Current), p.isFull) {
		return s
	}
	votes := joint.Votes()
	for node := range joint.Members() {
		if p.Up(node) {
			votes.Ack(node)
		} else if !slices.Contains(s.Current, node) {
			return s
		}
	}
	if votes.Verdict() != Won {
		return s
	}
	return joint
}

// nodesAfterMove returns the nodes after one move from the current nodes towards the wanted ones. If nodes are only
// added or only removed, a single move is enough. Otherwise each move replaces one node. Nodes that are down are
// replaced first.
func nodesAfterMove(current, wanted []NodeID, up func(NodeID) bool) []NodeID {
	leaving, joining := Without(current, wanted), Without(wanted, current)
	if len(leaving) == 0 || len(joining) == 0 {
		return wanted
	}
	leaver := leaving[0]
	if i := slices.IndexFunc(leaving, func(n NodeID) bool { return !up(n) }); i >= 0 {
		leaver = leaving[i]
	}
	joiner := joining[0]
	if i := slices.IndexFunc(joining, up); i >= 0 {
		joiner = joining[i]
	}
	next := slices.Clone(current)
	next[slices.Index(next, leaver)] = joiner
	return next
}

// mustRollBack reports whether a move must be rolled back, because a joining node is gone or full, or because the
// target has changed.
func (p *Progress) mustRollBack(s Set, wanted []NodeID) bool {
	for _, node := range Without(s.Next, s.Current) {
		if p.Gone(node) || p.isFull(node) || !slices.Contains(wanted, node) {
			return true
		}
	}
	for _, node := range Without(s.Current, s.Next) {
		if slices.Contains(wanted, node) {
			return true
		}
	}
	return false
}

// canFinishMove reports whether Next can take over. Three conditions must hold:
//   - Every joining node has reported that it uses the joint set, and has thus discarded its earlier copies.
//   - Either all joining nodes have complete copies, or every leaving node is gone (see Progress.Gone).
//   - Each record is on a majority of Next.
func (p *Progress) canFinishMove(part int, s Set) bool {
	joining, allComplete := Without(s.Next, s.Current), true
	for _, node := range joining {
		complete, reported := p.reports[report{node, part, s.Epoch}]
		if !reported {
			return false
		}
		allComplete = allComplete && complete
	}
	if !allComplete && slices.ContainsFunc(Without(s.Current, s.Next), func(n NodeID) bool { return !p.Gone(n) }) {
		return false
	}
	return s.nextHasAllRecords(func(node NodeID) bool { return p.reports[report{node, part, s.Epoch}] })
}

// nextHasAllRecords reports whether every record that Paxos chose before the move is on a majority of Next. A chosen
// record is on a majority of Current. In the worst case, each leaving node takes one of those copies away. For example,
// two of three nodes have the record, and one node leaves. Then only one copy is certain to stay. Nodes that reported
// complete copies are also certain to have the record, so they count towards the majority of Next.
func (s Set) nextHasAllRecords(complete func(NodeID) bool) bool {
	stayed, joined := 0, 0
	for _, node := range s.Next {
		switch {
		case !complete(node):
		case slices.Contains(s.Current, node):
			stayed++
		default:
			joined++
		}
	}
	stayed = max(stayed, len(s.Current)/2+1-len(Without(s.Current, s.Next)))
	return joined+stayed >= len(s.Next)/2+1
}

// Without returns the nodes of the first list that are not in the second.
func Without(nodes, others []NodeID) (list []NodeID) {
	for _, n := range nodes {
		if !slices.Contains(others, n) {
			list = append(list, n)
		}
	}
	return list
}

// SameNodes reports whether two lists have the same nodes, in any order.
func SameNodes(a, b []NodeID) bool { return len(a) == len(b) && len(Without(a, b)) == 0 }

// Joins reports whether node is joining the partition: it is in Next only. The node must discard its old copies of the
// partition before it uses this set. An old copy may hold a value that has since been deleted. If the tombstone is
// already purged, that value would come back.
func (s Set) Joins(node NodeID) bool {
	return slices.Contains(s.Next, node) && !slices.Contains(s.Current, node)
}

// Leaves reports whether node is leaving the partition: it is in Current only.
func (s Set) Leaves(node NodeID) bool {
	return len(s.Next) > 0 && slices.Contains(s.Current, node) && !slices.Contains(s.Next, node)
}
