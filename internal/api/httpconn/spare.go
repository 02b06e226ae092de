package httpconn

import "net"

// At the limit of connections, probes and scrapes must still be answered. They would wait in the kernel's queue behind
// all other clients, so the server must keep accepting. Each further connection takes a spare slot, serves one request
// and is closed. Requests that may take long get only half of the spare slots (Stream.Admit).
const (
	spareDivisor = 16 // one spare slot for this many regular ones
	spareMin     = 4
)

func (l Limits) spare() int { return max(l.Connections/spareDivisor, spareMin) }

// noWait is a closed channel. With it, ConnLimiter.Acquire does not wait, but still evicts a client for the next one.
var noWait = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// accept waits for the next connection, and gives it a regular slot if one is free, or else a spare one.
func (l *listener) accept() (c net.Conn, spare bool, err error) {
	s := l.server
	if !s.spareLimiter.Acquire(l.closed) {
		return nil, false, net.ErrClosed
	}
	c, err = l.Listener.Accept()
	if err != nil {
		s.spareLimiter.Release()
		return nil, false, err
	}
	if !s.connLimiter.Acquire(noWait) {
		return c, true, nil
	}
	s.spareLimiter.Release()
	s.regular.Add(1)
	return c, false, nil
}

// freeSlot frees the connection's slot. It must be called once.
func (c *conn) freeSlot() {
	if !c.spare {
		c.server.regular.Add(-1)
	}
	if c.admitted.Swap(true) && c.spare {
		<-c.server.spareAdmitted
	}
	c.limiter.Release()
}

// Admit reports whether the request may do work that can take long. If not, the handler must refuse it at once.
func (st *Stream) Admit() bool {
	c := st.conn
	if c == nil || !c.spare {
		return true
	}
	select {
	case st.server.spareAdmitted <- struct{}{}:
		if c.admitted.Swap(true) { // the connection counts already, or is closed
			<-st.server.spareAdmitted
		}
		return true
	default:
		return false
	}
}

// Connections returns how many connections are open within Limits.Connections.
func (s *Server) Connections() int { return int(s.regular.Load()) }
