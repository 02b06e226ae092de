package security

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// When all connection slots (places) are taken, Take evicts unauthenticated connections (strangers), oldest first.
func TestStrangersGiveWayInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p *Places
		var evicted []net.Conn
		p = NewPlaces(4, func(c net.Conn) {
			evicted = append(evicted, c)
			p.Leave()
		})
		conns := make([]net.Conn, 4)
		for i := range conns {
			if !p.Take(nil) {
				t.Fatal("Take returned false, want a slot")
			}
			conns[i], _ = net.Pipe()
			p.AddStranger(conns[i])
			p.AddStranger(conns[i]) // adding the same connection again has no effect
			time.Sleep(time.Second / 10)
		}
		p.RemoveStranger(conns[1])
		began := time.Now()
		for range 2 {
			if !p.Take(nil) {
				t.Fatal("Take returned false, want a slot")
			}
		}
		if took := time.Since(began); len(evicted) != 2 || evicted[0] != conns[0] || evicted[1] != conns[2] || took < strangerTime/2 || took > strangerTime {
			t.Errorf("after %v, %d connections were evicted; want connections 0 and 2, after about strangerTime", took, len(evicted))
		}
		p.RemoveStranger(conns[3])
		over := make(chan struct{})
		time.AfterFunc(time.Minute, func() { close(over) })
		if p.Take(over) || len(evicted) != 2 {
			t.Error("an authenticated connection was evicted")
		}
	})
}
