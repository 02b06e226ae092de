package rebalance

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// A Status describes the progress of rebalancing, and what blocks it.
type Status struct {
	// Decider is the node that publishes ring tables. If this node is not publishing, Decider is a guess: the
	// lowest-numbered live node. Decider is 0 if no node is up.
	Decider    ring.NodeID
	Paused     bool
	Canceled   bool
	Plan       *ring.Table                   // where the partitions should be; nil if the members allow no placement
	Misplaced  int                           // partitions that are not yet where they should be, including those now moving
	Left       int                           // the misplaced partitions, and those with a copy that is still being filled
	Done       int                           // partitions that were finished since Left was last 0
	TimeLeft   time.Duration                 // estimated time until Left is 0, at the measured pace; 0 if unknown
	WaitReason string                        // why new moves cannot start; "" if they are not blocked
	Moves      []Move                        // moves in progress, sorted by partition
	Transfers  []Transfer                    // the work that is left, the largest first
	ReplaceIn  map[ring.NodeID]time.Duration // for nodes that are down: the time until others take over their copies
	Completed  uint64                        // moves completed since this node started
	RolledBack uint64                        // moves rolled back since this node started
	Offline    time.Duration                 // how long etcd has been unreachable from this node; 0 while connected
}

// Oldest is the age of the oldest move; 0 if there is none.
func (s *Status) Oldest() (age time.Duration) {
	for _, m := range s.Moves {
		age = max(age, m.Age)
	}
	return age
}

// A Move is a partition that is currently moving.
type Move struct {
	Partition  int
	Set        ring.Set
	Reason     string
	Age        time.Duration // time since this node first saw the move
	WaitReason string        // what the move is waiting for
}

// A Transfer sums up the partitions that one node has yet to take over from another, begun or not.
type Transfer struct {
	From, To   ring.NodeID // either is 0 if the partitions gain or lose a copy
	InPlace    bool        // To already holds the partitions, and is filling its copies; From is 0
	Partitions int
	Reason     string
	WaitReason string // why To makes no progress; "" if nothing is known to hinder it
}

// Status returns the current status.
func (r *Rebalancer) Status() Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	now, v := r.lastStep, &r.view
	if v.Table == nil {
		return Status{}
	}
	s := Status{
		Paused: v.Paused, Canceled: v.Canceled, Plan: r.plan.table, Misplaced: r.backlog.misplaced, Left: r.backlog.left,
		Done: r.tracker.done, TimeLeft: r.tracker.timeLeft(now), WaitReason: r.blockedReason(now),
		Completed: r.completed, RolledBack: r.rolledBack, Offline: r.offline, ReplaceIn: map[ring.NodeID]time.Duration{},
	}
	if r.deciding {
		s.Decider = r.config.Node
	} else if first := slices.IndexFunc(v.Members, func(m Member) bool { return m.Up }); first >= 0 {
		s.Decider = v.Members[first].ID
	}
	for _, m := range v.Members {
		if wait, ok := r.replaceIn(v, m, now); ok {
			s.ReplaceIn[m.ID] = max(wait, 0)
		}
	}
	for _, p := range r.backlog.sortedPairs() {
		t := Transfer{From: p.from, To: p.to, Partitions: r.backlog.pairs[p], Reason: r.moveReason(p.from), WaitReason: r.obstacle(p.to, now)}
		if p.from == p.to {
			t.From, t.InPlace, t.Reason = 0, true, "its copies are new, or may have missed writes"
		}
		s.Transfers = append(s.Transfers, t)
	}
	for part, m := range r.moves {
		s.Moves = append(s.Moves, Move{Partition: part, Set: m.set, Reason: r.moveReason(ring.Without(m.set.Current, m.set.Next)...), Age: now.Sub(m.since), WaitReason: r.moveWaitReason(part, m, now)})
	}
	slices.SortFunc(s.Moves, func(a, b Move) int { return a.Partition - b.Partition })
	return s
}

func (r *Rebalancer) member(id ring.NodeID) Member {
	for _, m := range r.view.Members {
		if m.ID == id {
			return m
		}
	}
	return Member{}
}

func (r *Rebalancer) names(nodes []ring.NodeID) string {
	var names []string
	for _, n := range nodes {
		names = append(names, r.config.Name(n))
	}
	return strings.Join(names, ", ")
}

// moveReason says why a partition moves away from the given nodes.
func (r *Rebalancer) moveReason(leaving ...ring.NodeID) string {
	for _, n := range leaving {
		switch m := r.member(n); {
		case n == 0:
		case m.ID == 0:
			return r.config.Name(n) + " is gone for good"
		case m.missing:
			return r.config.Name(n) + " has been down for too long"
		case m.State == ring.Draining:
			return r.config.Name(n) + " is being drained"
		}
	}
	return "the nodes' shares have changed"
}

// obstacle says why a node cannot finish copying. It returns "" if no reason is known.
func (r *Rebalancer) obstacle(n ring.NodeID, now time.Time) string {
	switch {
	case r.member(n).Full:
		return r.config.Name(n) + " cannot take more: its disk is full"
	case r.isFull(n, now):
		return fmt.Sprintf("%s ran out of disk space; the next try is in %v", r.config.Name(n), (fullRetryDelay - now.Sub(r.lastFull[n])).Round(time.Second))
	case r.obstacles[n] != "":
		return fmt.Sprintf("%s cannot finish copying yet: %s", r.config.Name(n), r.obstacles[n])
	}
	return ""
}

// moveWaitReason says what a move waits for.
func (r *Rebalancer) moveWaitReason(part int, m *move, now time.Time) string {
	s := m.set
	for _, n := range ring.Without(s.Next, s.Current) {
		switch obstacle := r.obstacle(n, now); {
		case !r.member(n).Up:
			return fmt.Sprintf("%s is down; the move will be rolled back once the node has been down for %v", r.config.Name(n), goneAfter)
		case obstacle != "":
			return obstacle
		}
	}
	text := r.copyProgress(part, m, now)
	// A node that stays in the set also copies the keys it lacks, so it can be blocked too. The move may still finish
	// without that node, so report both the progress and the obstacle.
	for _, n := range s.Next {
		if obstacle := r.obstacle(n, now); obstacle != "" {
			return text + "; " + obstacle
		}
	}
	return text
}

// copyProgress says how far the copying of a moving partition has come.
func (r *Rebalancer) copyProgress(part int, m *move, now time.Time) string {
	s := m.set
	joiners := ring.Without(s.Next, s.Current)
	if len(joiners) == 0 {
		return "the copies are being compared"
	}
	text := r.names(joiners) + " is copying the missing keys"
	var total int64
	for _, n := range s.Next {
		total = max(total, r.keyCounts[copyID{n, part}])
	}
	if arrived := r.keyCounts[copyID{joiners[0], part}]; arrived > 0 {
		remaining := time.Duration(float64(now.Sub(m.since)) * float64(total-arrived) / float64(arrived))
		text += fmt.Sprintf(": %d of %d keys have arrived, about %v to go", arrived, total, remaining.Round(time.Second))
	}
	return text
}

// blockedReason explains why the remaining moves cannot start. It returns "" if nothing blocks them.
func (r *Rebalancer) blockedReason(now time.Time) string {
	v := &r.view
	old := slices.DeleteFunc(slices.Clone(v.Members), func(m Member) bool { return m.SupportsMoves })
	switch {
	case r.plan.err != nil:
		return r.plan.err.Error()
	case r.backlog.misplaced == 0:
		return ""
	case r.offline > 0:
		return r.config.Name(r.config.Node) + " cannot reach etcd, which is needed to begin and complete moves"
	case v.Paused:
		return "rebalancing is paused: continue with 'estorajed resume'"
	case v.Canceled:
		return "rebalancing was canceled: restart it with 'estorajed resume'"
	case len(old) > 0:
		return r.config.Name(old[0].ID) + " runs a release that cannot move partitions: upgrade it"
	case r.publishErr != nil:
		return fmt.Sprintf("the next ring table was not published: %v", r.publishErr)
	}
	for part, s := range v.Table.Sets {
		if len(s.Next) > 0 {
			continue
		}
		if down := slices.DeleteFunc(slices.Clone(s.Current), func(n ring.NodeID) bool { return r.member(n).Up }); len(down) > (len(s.Current)-1)/2 {
			return r.names(down) + " must be up; until then, some partitions cannot move"
		}
		if joiners := ring.Without(r.plan.table.Sets[part].Current, s.Current); len(joiners) > 0 && !slices.ContainsFunc(joiners, func(n ring.NodeID) bool { return r.member(n).Up }) {
			return r.names(joiners) + " should take partitions, but is down; the moves will start when the node is back"
		}
		wanted := r.plan.table.Sets[part].Current
		if full := slices.DeleteFunc(ring.Without(wanted, s.Current), func(n ring.NodeID) bool { return !r.isFull(n, now) }); len(full) > 0 {
			return fmt.Sprintf("%s should take partitions, but its disk is full with them, so those moves were rolled back: give it more space, or lower its weight", r.names(full))
		}
		if down := slices.DeleteFunc(slices.Clone(wanted), func(n ring.NodeID) bool { return r.member(n).Up }); len(down) > (len(wanted)-1)/2 {
			return r.names(down) + " must be up before partitions can move, as the new holders would otherwise have no quorum"
		}
	}
	return ""
}
