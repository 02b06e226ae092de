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

// ConnLimiter limits the number of open connections on one port. Each connection occupies one slot. A connection is
// evictable if its client has not authenticated and no request is in progress. If all slots are taken, a new connection
// evicts the oldest evictable one. Eviction prevents an unauthenticated client from locking out others just by holding
// connections open. The methods may run concurrently.
type ConnLimiter struct {
	slots chan struct{} // semaphore with one slot per connection
	evict func(net.Conn)

	mu        sync.Mutex // guards the fields below
	evictable list.List  // elements have type evictableConn; oldest first
	elements  map[net.Conn]*list.Element
}

type evictableConn struct {
	conn  net.Conn
	since time.Time
}

// NewConnLimiter returns a ConnLimiter with the given capacity. The evict callback must close the given connection
// immediately. The connection's handler then calls Release.
func NewConnLimiter(limit int, evict func(net.Conn)) *ConnLimiter {
	return &ConnLimiter{slots: make(chan struct{}, limit), evict: evict, elements: map[net.Conn]*list.Element{}}
}

// Acquire waits for a free slot. It returns false if the done channel is closed first.
func (l *ConnLimiter) Acquire(done <-chan struct{}) bool {
	select {
	case l.slots <- struct{}{}:
		return true
	default:
	}
	ticker := time.NewTicker(evictionInterval)
	defer ticker.Stop()
	for {
		l.evictOldest()
		select {
		case l.slots <- struct{}{}:
			return true
		case <-done:
			return false
		case <-ticker.C:
		}
	}
}

// Release frees a slot.
func (l *ConnLimiter) Release() { <-l.slots }

// MarkEvictable marks a connection as unauthenticated, so that it can be evicted.
func (l *ConnLimiter) MarkEvictable(c net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.elements[c] == nil {
		l.elements[c] = l.evictable.PushBack(evictableConn{c, time.Now()})
	}
}

// UnmarkEvictable protects a connection from eviction. Call it when the client has authenticated, or when a request
// begins. Also call it before closing the connection, so that the limiter forgets it.
func (l *ConnLimiter) UnmarkEvictable(c net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if elem := l.elements[c]; elem != nil {
		l.evictable.Remove(elem)
		delete(l.elements, c)
	}
}

func (l *ConnLimiter) evictOldest() {
	l.mu.Lock()
	defer l.mu.Unlock()
	first := l.evictable.Front()
	if first == nil || time.Since(first.Value.(evictableConn).since) < authGracePeriod {
		return
	}
	c := l.evictable.Remove(first).(evictableConn).conn
	delete(l.elements, c)
	l.evict(c)
}
