package security

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// When all connection slots are taken, Acquire evicts unauthenticated connections, oldest first.
func TestUnauthenticatedConnsAreEvictedInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l *ConnLimiter
		var evicted []net.Conn
		l = NewConnLimiter(4, func(c net.Conn) {
			evicted = append(evicted, c)
			l.Release()
		})
		conns := make([]net.Conn, 4)
		for i := range conns {
			if !l.Acquire(nil) {
				t.Fatal("Acquire returned false, want a slot")
			}
			conns[i], _ = net.Pipe()
			l.MarkEvictable(conns[i])
			l.MarkEvictable(conns[i]) // marking the same connection again has no effect
			time.Sleep(time.Second / 10)
		}
		l.UnmarkEvictable(conns[1])
		began := time.Now()
		for range 2 {
			if !l.Acquire(nil) {
				t.Fatal("Acquire returned false, want a slot")
			}
		}
		if took := time.Since(began); len(evicted) != 2 || evicted[0] != conns[0] || evicted[1] != conns[2] || took < authGracePeriod/2 || took > authGracePeriod {
			t.Errorf("after %v, %d connections were evicted; want connections 0 and 2, after about authGracePeriod", took, len(evicted))
		}
		l.UnmarkEvictable(conns[3])
		done := make(chan struct{})
		time.AfterFunc(time.Minute, func() { close(done) })
		if l.Acquire(done) || len(evicted) != 2 {
			t.Error("an authenticated connection was evicted")
		}
	})
}
