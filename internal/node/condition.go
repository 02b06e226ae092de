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
// I/O. So if Condition hangs, a watchdog can conclude that the node is deadlocked.
func (n *Node) Condition() string {
	if parts := n.parts.Load(); parts != nil {
		parts.coord.Status()
		parts.replica.Status()
		parts.repair.Status()
		parts.peers.Status()
	}
	state, _ := n.reportedState()
	reason := ""
	switch {
	case n.Leaving():
		reason = fmt.Sprintf("handing over partitions to the other nodes before stopping; %d are left", n.countHeldPartitions())
	case state == observe.States.Values[observe.StateStarting]:
		if reason = n.externalWaitReason(); n.parts.Load() == nil {
			state = "forming"
		}
	case state == observe.States.Values[observe.StateServing], state == observe.States.Values[observe.StateReadOnly]:
		if err := n.ready(); err != nil {
			reason = err.Error()
		} else {
			reason = n.problem()
		}
	}
	state = strings.ReplaceAll(state, "_", " ")
	if reason == "" {
		return state
	}
	return state + ": " + reason
}

// reportedState returns the node's state as /metrics shows it.
func (n *Node) reportedState() (state string, ready bool) {
	current := int(n.state.Load())
	if parts := n.parts.Load(); current == observe.StateServing && parts.store.Status().Failed != nil {
		current = observe.StateReadOnly
	}
	return observe.States.Values[current], n.ready() == nil
}

// ready returns nil if this node is ready for requests, or else an error that says why it is not.
func (n *Node) ready() error {
	switch n.state.Load() {
	case observe.StateStarting:
		return errors.New(n.waitReason())
	case observe.StateDraining, observe.StateStopping:
		return errors.New("the node is draining")
	}
	if err := n.outdatedTable(); err != nil {
		return err
	}
	if err := n.parts.Load().store.Status().Failed; err != nil {
		return fmt.Errorf("%w: %w; move this data directory to a healthy disk and start the node there; meanwhile the other nodes continue without this one", register.ErrFailed, err)
	}
	return nil
}

// waitReason says why the node does not serve yet.
func (n *Node) waitReason() string { return cmp.Or(n.externalWaitReason(), "the node is starting") }

// externalWaitReason says what the node needs from outside before it can serve, such as answers from its peers. It
// returns "" if there is nothing to wait for.
func (n *Node) externalWaitReason() string {
	if reason := n.refusal.Load(); reason != nil {
		return *reason
	}
	if n.parts.Load() != nil || n.cluster == nil {
		return ""
	}
	return n.cluster.Waiting()
}
