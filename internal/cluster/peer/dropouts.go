package peer

import (
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// A dropoutLog counts the sessions with one peer that have broken. Each end also keeps what the other has counted, and
// hands it back after a restart. So the counts outlast a rolling restart.
type dropoutLog struct {
	mu        sync.Mutex // guards the fields below
	own       health.Dropouts
	theirs    health.Dropouts
	lostStart uint64 // the peer's incarnation number, from a dropout until the next session
}

// Dropouts counts the sessions with the peer that have broken.
func (p *Peer) Dropouts() health.Dropouts {
	own, _ := p.dropouts.counts()
	return own
}

func (l *dropoutLog) counts() (own, theirs health.Dropouts) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.own, l.theirs
}

// noteEnd counts the end of a session, unless the peer has stopped in order.
func (l *dropoutLog) noteEnd(s *session, reason string) {
	if state := s.state().State; reason == DownStopped || state == health.Draining || state == health.Stopping {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if next := l.own.Add(time.Now()); next != l.own {
		l.own, l.lostStart = next, s.handshake.GetStart()
	}
}

func (l *dropoutLog) noteBegin(s *session) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lostStart != 0 && l.lostStart != s.handshake.GetStart() {
		l.own.Crashes++
	}
	l.lostStart = 0
}

// learn takes what the peer has counted of this node, and what it remembers of this node's count.
func (l *dropoutLog) learn(theirs, own health.Dropouts) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if theirs.Count >= l.theirs.Count || !l.theirs.AreRecent(now) {
		l.theirs = theirs
	}
	if own.AreRecent(now) && own.Count > l.own.Count {
		l.own = own
	}
}

// keptDropouts returns what each peer has lately counted of this node.
func (p *Peers) keptDropouts() map[ring.NodeID]health.Dropouts {
	p.mu.Lock()
	defer p.mu.Unlock()
	kept := map[ring.NodeID]health.Dropouts{}
	for node, peer := range p.peers {
		if _, theirs := peer.dropouts.counts(); theirs.AreRecent(time.Now()) {
			kept[node] = theirs
		}
	}
	return kept
}

func encodeDropouts(byNode map[ring.NodeID]health.Dropouts) (list []*wire.Dropouts) {
	for node, d := range byNode {
		list = append(list, &wire.Dropouts{
			Node: uint32(node), Count: uint32(d.Count), Crashes: uint32(d.Crashes), FirstAge: int64(time.Since(d.First)), LastAge: int64(time.Since(d.Last)),
		})
	}
	return list
}

func decodeDropouts(list []*wire.Dropouts) map[ring.NodeID]health.Dropouts {
	byNode := map[ring.NodeID]health.Dropouts{}
	ago := func(age int64) time.Time { return time.Now().Add(-time.Duration(max(age, 0))) }
	for _, d := range list {
		byNode[ring.NodeID(d.GetNode())] = health.Dropouts{Count: int(d.GetCount()), Crashes: int(d.GetCrashes()), First: ago(d.GetFirstAge()), Last: ago(d.GetLastAge())}
	}
	return byNode
}
