package security

import (
	"container/list"
	"net"
	"sync"
	"time"
)

const (
	authGracePeriod  = time.Second            // time for a new client to authenticate before it can be evicted
	evictionInterval = 100 * time.Millisecond // interval between eviction attempts while the port is at its limit
)

// ConnLimiter limits the number of open connections on one port. Each connection occupies one slot. A
// connection is evictable until its client has authenticated. If all slots are taken, a new connection evicts the
// oldest unauthenticated connection. Eviction prevents an unauthenticated client from locking out others just by
// holding connections open. The methods may run concurrently.
type ConnLimiter struct {
	taken chan struct{} // semaphore with one slot per connection
	evict func(net.Conn)

	mu        sync.Mutex // guards the fields below
	evictable list.List  // elements have type evictableConn; oldest first
	at        map[net.Conn]*list.Element
}

type evictableConn struct {
	conn  net.Conn
	since time.Time
}

// NewConnLimiter returns a ConnLimiter with the given capacity. The evict callback must close the given connection
// immediately. The connection's handler then calls Release.
func NewConnLimiter(most int, evict func(net.Conn)) *ConnLimiter {
	return &ConnLimiter{taken: make(chan struct{}, most), evict: evict, at: map[net.Conn]*list.Element{}}
}

// Acquire waits for a free slot. It returns false if the done channel is closed first.
func (p *ConnLimiter) Acquire(done <-chan struct{}) bool {
	select {
	case p.taken <- struct{}{}:
		return true
	default:
	}
	look := time.NewTicker(evictionInterval)
	defer look.Stop()
	for {
		p.evictOldest()
		select {
		case p.taken <- struct{}{}:
			return true
		case <-done:
			return false
		case <-look.C:
		}
	}
}

// Release frees a slot.
func (p *ConnLimiter) Release() { <-p.taken }

// MarkEvictable marks a connection as unauthenticated, so that it can be evicted.
func (p *ConnLimiter) MarkEvictable(c net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.at[c] == nil {
		p.at[c] = p.evictable.PushBack(evictableConn{c, time.Now()})
	}
}

// UnmarkEvictable protects a connection from eviction. Call it when the client has authenticated, when a request begins,
// and before closing the connection.
func (p *ConnLimiter) UnmarkEvictable(c net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if at := p.at[c]; at != nil {
		p.evictable.Remove(at)
		delete(p.at, c)
	}
}

func (p *ConnLimiter) evictOldest() {
	p.mu.Lock()
	defer p.mu.Unlock()
	first := p.evictable.Front()
	if first == nil || time.Since(first.Value.(evictableConn).since) < authGracePeriod {
		return
	}
	c := p.evictable.Remove(first).(evictableConn).conn
	delete(p.at, c)
	p.evict(c)
}
