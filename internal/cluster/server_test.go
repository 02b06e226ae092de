package cluster

import (
	"errors"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/freeport"
)

// A removed voter closes its database while requests are under way, and some of them panic. If such a panic counted
// as the cause, the node would never vote again.
func TestFailureDuringEtcdsOwnStopIsNotItsCause(t *testing.T) {
	free, err := freeport.Free(2, "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	c := Config{Name: "n", Bind: "127.0.0.1", Host: "127.0.0.1", ClientPort: free[0], PeerPort: free[1], Dir: t.TempDir()}
	p, err := openPorts(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	s := newServer(c, []Initial{{c.Name, c.Host, c.PeerPort}}, "", p, func(uint64) error { return nil })
	s.start()
	select {
	case <-s.up:
	case <-s.down:
		t.Fatal(s.currentState().err)
	}
	etcd := s.running()
	<-etcd.Server.ReadyNotify()

	// s notices the stop by itself, and would race with the panic. This second owner learns only of the panic.
	unaware := &server{drainer: newDrainer(nil), down: make(chan struct{}), state: serverState{etcd: etcd}}
	s.stop()
	unaware.fail(errors.New("etcd panicked"))
	if err := unaware.currentState().err; !errors.Is(err, errNotMember) {
		t.Errorf("the cause is %q, want %q", err, errNotMember)
	}
}
