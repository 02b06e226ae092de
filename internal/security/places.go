package security

import (
	"container/list"
	"net"
	"sync"
	"time"
)

const (
	strangerTime = time.Second            // time for a new client to authenticate before it can be evicted
	placesLook   = 100 * time.Millisecond // interval between eviction attempts while the port is at its limit
)

// Places limits the number of open connections on one port. Each connection occupies one slot, called a place. A
// stranger is a connection whose client has not authenticated yet. If all places are taken, a new connection evicts the
// oldest stranger. Eviction prevents an unauthenticated client from locking out others just by holding connections
// open. The methods may run concurrently.
type Places struct {
	taken chan struct{} // semaphore with one slot per connection
	evict func(net.Conn)

	mu        sync.Mutex // guards the fields below
	strangers list.List  // elements have type stranger; oldest first
	at        map[net.Conn]*list.Element
}

type stranger struct {
	conn  net.Conn
	since time.Time
}

// NewPlaces returns Places with the given capacity. The evict callback must close the given connection immediately. The
// connection's handler then calls Leave.
func NewPlaces(most int, evict func(net.Conn)) *Places {
	return &Places{taken: make(chan struct{}, most), evict: evict, at: map[net.Conn]*list.Element{}}
}

// Take waits for a free place. It returns false if the done channel is closed first.
func (p *Places) Take(done <-chan struct{}) bool {
	select {
	case p.taken <- struct{}{}:
		return true
	default:
	}
	look := time.NewTicker(placesLook)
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

// Leave frees a place.
func (p *Places) Leave() { <-p.taken }

// AddStranger marks a connection as unauthenticated, so that it can be evicted.
func (p *Places) AddStranger(c net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.at[c] == nil {
		p.at[c] = p.strangers.PushBack(stranger{c, time.Now()})
	}
}

// RemoveStranger protects a connection from eviction. Call it when the client has authenticated, when a request begins,
// and before closing the connection.
func (p *Places) RemoveStranger(c net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if at := p.at[c]; at != nil {
		p.strangers.Remove(at)
		delete(p.at, c)
	}
}

func (p *Places) evictOldest() {
	p.mu.Lock()
	defer p.mu.Unlock()
	first := p.strangers.Front()
	if first == nil || time.Since(first.Value.(stranger).since) < strangerTime {
		return
	}
	c := p.strangers.Remove(first).(stranger).conn
	delete(p.at, c)
	p.evict(c)
}
