package repair

import (
	"maps"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

const (
	roundInterval         = 1 * time.Minute  // interval between rounds while the copies agree
	roundDelayAfterRepair = 3 * time.Second  // delay after a round that repaired something
	roundBackoffMin       = 5 * time.Second  // delay after a failed or fruitless round; doubles up to roundInterval
	firstRoundJitter      = 1 * time.Second  // longest delay before the first round with a peer, while catching up
	firstRoundDelay       = 15 * time.Second // delay before the first round with a peer, if this node has caught up
	postponeDelay         = 1 * time.Second  // delay before a postponed round is considered again
	maxPostponement       = 2 * time.Minute  // longest time for which a round is postponed
)

// A schedule decides which peer to compare copies with next. One such comparison is called a round. A schedule reads no
// clock, and is not safe for concurrent use.
type schedule struct {
	peers  map[ring.NodeID]*peerSchedule
	jitter func(time.Duration) time.Duration
	// catchUpStart is the time when this node began to catch up with the others, or zero if it has caught up. Catching
	// up begins at startup, and whenever the node becomes a current holder of an incomplete partition (see
	// completeness). While this node catches up, the others postpone their rounds with it. Their rounds would be
	// useless: a round only pulls records, and a node that is behind has little to give. If two nodes are catching up,
	// the one whose catchUpStart is later runs its round first.
	catchUpStart time.Time
	begun        bool // schedule.setCatchingUp has been called
}

// A peerSchedule holds the scheduling state for one peer that shares partitions with this node.
type peerSchedule struct {
	up          bool
	due         time.Time     // time of the next round; meaningless while the peer is down
	backoff     time.Duration // current backoff; grows while rounds fail or repair nothing
	postponedAt time.Time     // when the round was first postponed; zero if it is not postponed
	agreedAt    time.Time     // when a round last found no difference; reset to zero when the peer reconnects
	differing   int           // partitions that differed in the latest round
	settled     bool          // the latest round ran Paxos for some keys, but copied none
	// nothingToPull holds the partitions that differed in the latest round although this node lacked nothing. In these
	// partitions, this node has newer records than the peer. Either the peer has not pulled them yet, or they come from
	// unfinished writes that never reached a majority. To find out, the next round also examines the keys that are
	// newer here (Comparison.bothWays).
	nothingToPull map[int]bool
}

func newSchedule(jitter func(time.Duration) time.Duration) schedule {
	return schedule{peers: map[ring.NodeID]*peerSchedule{}, jitter: jitter}
}

// updatePeers updates the schedule's list of peers. The up argument has an entry for every peer; true means reachable.
func (s *schedule) updatePeers(now time.Time, up map[ring.NodeID]bool) {
	for node, isUp := range up {
		ps := s.peers[node]
		if ps == nil {
			ps = &peerSchedule{nothingToPull: map[int]bool{}}
			s.peers[node] = ps
		}
		if isUp && !ps.up {
			*ps = peerSchedule{up: true, due: now.Add(s.jitter(firstRoundJitter)), nothingToPull: map[int]bool{}}
			if s.catchUpDuration(now) == 0 {
				ps.due = now.Add(firstRoundDelay)
			}
		}
		ps.up = isUp
	}
	maps.DeleteFunc(s.peers, func(node ring.NodeID, _ *peerSchedule) bool {
		_, known := up[node]
		return !known
	})
}

// setCatchingUp notes whether this node is catching up. If that has just ended, it returns how long it took.
func (s *schedule) setCatchingUp(now time.Time, catchingUp bool) (took time.Duration) {
	switch {
	case !catchingUp:
		took, s.catchUpStart = s.catchUpDuration(now), time.Time{}
	case s.catchUpStart.IsZero():
		s.catchUpStart = now
	}
	s.begun = true
	return took
}

// catchUpDuration returns how long this node has been catching up, or 0 if it has caught up.
func (s *schedule) catchUpDuration(now time.Time) time.Duration {
	switch {
	case !s.begun:
		return time.Millisecond // assume that the node is behind until s.setCatchingUp has run
	case s.catchUpStart.IsZero():
		return 0
	}
	return max(now.Sub(s.catchUpStart), time.Millisecond)
}

// next returns the peer whose round is most overdue, or 0 if no round is due.
func (s *schedule) next(now time.Time) ring.NodeID {
	first := ring.NodeID(0)
	for node, ps := range s.peers {
		if ps.up && !ps.due.After(now) && (first == 0 || ps.due.Before(s.peers[first].due)) {
			first = node
		}
	}
	return first
}

// postpone delays the round with the given peer if other work will probably repair the differences. There are two such
// cases. First, otherWork: hints wait to be replayed to either node, or this node is filling its copies. Second, the
// peer is catching up, and should pull first. If both nodes are catching up, the one that began later goes first.
// peerBehind is how long the peer has been catching up. No round is put off for longer than maxPostponement.
func (s *schedule) postpone(now time.Time, node ring.NodeID, otherWork bool, peerBehind time.Duration) bool {
	ps, selfBehind := s.peers[node], s.catchUpDuration(now)
	if !otherWork && (peerBehind == 0 || selfBehind > 0 && selfBehind <= peerBehind) {
		ps.postponedAt = time.Time{}
		return false
	}
	if ps.postponedAt.IsZero() {
		ps.postponedAt = now
	}
	if now.Sub(ps.postponedAt) >= maxPostponement {
		return false
	}
	ps.due = now.Add(postponeDelay)
	return true
}

// recordRound records the result of a round, and schedules the next one.
func (s *schedule) recordRound(now time.Time, node ring.NodeID, r *Round, nothingToPull map[int]bool) {
	ps := s.peers[node]
	if ps == nil {
		return
	}
	ps.postponedAt = time.Time{}
	defer func() { ps.settled = r.Settled > 0 && r.Updated == 0 }()
	if r.Err == nil {
		ps.differing, ps.nothingToPull = r.Divergent, nothingToPull
	}
	switch {
	case r.Err == nil && r.Divergent == 0:
		ps.agreedAt, ps.backoff = now, 0
		ps.due = now.Add(roundInterval/2 + s.jitter(roundInterval))
	// Run the next round soon if this one made progress. Copying a key is progress. Running Paxos for a key (Settled)
	// counts too, but not in two rounds in a row.
	case r.Err == nil && (r.Updated > 0 || r.Settled > 0 && !ps.settled):
		ps.backoff = 0
		ps.due = now.Add(roundDelayAfterRepair)
	default:
		ps.backoff = min(max(2*ps.backoff, roundBackoffMin), roundInterval)
		ps.due = now.Add(ps.backoff/2 + s.jitter(ps.backoff))
	}
}
