package rebalance

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/ring"
)

// A Status describes the progress of rebalancing, and what blocks it.
type Status struct {
	// Decider is the node that publishes ring tables. If this node is not publishing, Decider is a guess: the
	// lowest-numbered live node. Decider is 0 if no node is up.
	Decider    ring.NodeID
	Paused     bool
	Canceled   bool
	Left       int           // partitions that are not yet where they should be, including those now moving
	Done       int           // partitions that have finished moving since Left was last 0
	TimeLeft   time.Duration // estimated time until all partitions are in place; 0 if unknown
	WaitReason string        // why new moves cannot start; "" if they are not blocked
	Moves      []Move        // moves in progress, sorted by partition
	Completed  uint64        // moves completed since this node started
	RolledBack uint64        // moves rolled back since this node started
	Offline    time.Duration // how long etcd has been unreachable from this node; 0 while connected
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

// Status returns the current status.
func (r *Rebalancer) Status() Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	now, v := time.Now(), &r.view
	if v.Table == nil {
		return Status{}
	}
	s := Status{
		Paused: v.Paused, Canceled: v.Canceled, Left: r.tracker.remaining, Done: r.tracker.peak - r.tracker.remaining, TimeLeft: r.tracker.estimateRemaining(now),
		WaitReason: r.blockedReason(), Completed: r.tracker.completed, RolledBack: r.tracker.rolledBack, Offline: r.offline,
	}
	if r.deciding {
		s.Decider = r.config.Node
	} else if first := slices.IndexFunc(v.Members, func(m Member) bool { return m.Up }); first >= 0 {
		s.Decider = v.Members[first].ID
	}
	if s.WaitReason != "" && len(r.moves) == 0 {
		s.TimeLeft = 0 // no estimate while moves are blocked
	}
	for part, m := range r.moves {
		s.Moves = append(s.Moves, Move{Partition: part, Set: m.set, Reason: r.moveReason(m.set), Age: now.Sub(m.since), WaitReason: r.moveWaitReason(part, m, now)})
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

// moveReason says why a partition moves.
func (r *Rebalancer) moveReason(s ring.Set) string {
	for _, n := range ring.Without(s.Current, s.Next) {
		switch m := r.member(n); {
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

// moveWaitReason says what a move waits for.
func (r *Rebalancer) moveWaitReason(part int, m *move, now time.Time) string {
	s := m.set
	for _, n := range ring.Without(s.Next, s.Current) {
		switch obstacle := r.obstacles[n]; {
		case !r.member(n).Up:
			return fmt.Sprintf("%s is down; the move will be rolled back once the node has been down for %v", r.config.Name(n), goneAfter)
		case obstacle != "":
			return fmt.Sprintf("%s cannot finish copying yet: %s", r.config.Name(n), obstacle)
		}
	}
	text := r.copyProgress(part, m, now)
	// A node that stays in the set also copies the keys it lacks, so it can be blocked too. The move may still finish
	// without that node, so report both the progress and the obstacle.
	for _, n := range s.Next {
		if obstacle := r.obstacles[n]; obstacle != "" {
			return fmt.Sprintf("%s; %s cannot finish copying yet: %s", text, r.config.Name(n), obstacle)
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
func (r *Rebalancer) blockedReason() string {
	v := &r.view
	old := slices.DeleteFunc(slices.Clone(v.Members), func(m Member) bool { return m.SupportsMoves })
	switch {
	case r.plan.err != nil:
		return r.plan.err.Error()
	case r.tracker.remaining == 0:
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
		if down := slices.DeleteFunc(slices.Clone(wanted), func(n ring.NodeID) bool { return r.member(n).Up }); len(down) > (len(wanted)-1)/2 {
			return r.names(down) + " must be up before partitions can move, as the new holders would otherwise have no quorum"
		}
	}
	return ""
}
