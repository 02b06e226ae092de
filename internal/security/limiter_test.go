package security

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// When all connection slots are taken, Acquire evicts unauthenticated connections, oldest first.
func TestStrangersGiveWayInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p *ConnLimiter
		var evicted []net.Conn
		p = NewConnLimiter(4, func(c net.Conn) {
			evicted = append(evicted, c)
			p.Release()
		})
		conns := make([]net.Conn, 4)
		for i := range conns {
			if !p.Acquire(nil) {
				t.Fatal("Take returned false, want a slot")
			}
			conns[i], _ = net.Pipe()
			p.MarkEvictable(conns[i])
			p.MarkEvictable(conns[i]) // adding the same connection again has no effect
			time.Sleep(time.Second / 10)
		}
		p.UnmarkEvictable(conns[1])
		began := time.Now()
		for range 2 {
			if !p.Acquire(nil) {
				t.Fatal("Take returned false, want a slot")
			}
		}
		if took := time.Since(began); len(evicted) != 2 || evicted[0] != conns[0] || evicted[1] != conns[2] || took < authGracePeriod/2 || took > authGracePeriod {
			t.Errorf("after %v, %d connections were evicted; want connections 0 and 2, after about strangerTime", took, len(evicted))
		}
		p.UnmarkEvictable(conns[3])
		over := make(chan struct{})
		time.AfterFunc(time.Minute, func() { close(over) })
		if p.Acquire(over) || len(evicted) != 2 {
			t.Error("an authenticated connection was evicted")
		}
	})
}
