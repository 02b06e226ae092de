package node

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/estorajed/estorajed/internal/observe"
	"github.com/estorajed/estorajed/internal/register"
)

// Condition describes the node's state in one human-readable line, such as "forming: waiting for node_3 to register".
//
// Condition also serves as a liveness check. It briefly takes each lock that requests need, and does no disk or network
// I/O. So if a call hangs, a watchdog can conclude that the node is deadlocked.
func (n *Node) Condition() string {
	if parts := n.parts.Load(); parts != nil {
		parts.coord.Status()
		parts.replica.Status()
		parts.repair.Status()
		parts.peers.Status()
	}
	state, _ := n.reportedState()
	why := ""
	switch {
	case n.Leaving():
		why = fmt.Sprintf("handing over partitions to the other nodes before stopping; %d are left", n.countHeldPartitions())
	case state == observe.States.Values[observe.StateStarting]:
		if why = n.awaited(); n.parts.Load() == nil {
			state = "forming"
		}
	case state == observe.States.Values[observe.StateServing], state == observe.States.Values[observe.StateReadOnly]:
		if err := n.ready(); err != nil {
			why = err.Error()
		} else {
			why = n.trouble()
		}
	}
	state = strings.ReplaceAll(state, "_", " ")
	if why == "" {
		return state
	}
	return state + ": " + why
}

// reportedState returns the node's state as /metrics shows it.
func (n *Node) reportedState() (state string, ready bool) {
	at := int(n.state.Load())
	if parts := n.parts.Load(); at == observe.StateServing && parts.store.Status().Failed != nil {
		at = observe.StateReadOnly
	}
	return observe.States.Values[at], n.ready() == nil
}

// ready returns nil if this node is ready for requests, or else an error that says why it is not.
func (n *Node) ready() error {
	switch n.state.Load() {
	case observe.StateStarting:
		return errors.New(n.waiting())
	case observe.StateDraining, observe.StateStopping:
		return errors.New("the node is draining")
	}
	if why := n.outdatedTable(); why != nil {
		return why
	}
	if failed := n.parts.Load().store.Status().Failed; failed != nil {
		return fmt.Errorf("%w: %w; move this data directory to a healthy disk and start the node there; meanwhile the other nodes continue without this one", register.ErrFailed, failed)
	}
	return nil
}

// waiting says why the node does not serve yet.
func (n *Node) waiting() string { return cmp.Or(n.awaited(), "the node is starting") }

// awaited names the external event that the node needs before it can serve, or returns "".
func (n *Node) awaited() string {
	if why := n.refusal.Load(); why != nil {
		return *why
	}
	if n.parts.Load() != nil || n.cluster == nil {
		return ""
	}
	return n.cluster.Waiting()
}
