package node

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/observe"
	"github.com/estorajed/estorajed/internal/peer"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/store/hang"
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
	case n.state.Load() == observe.StateServing:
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
	if parts := n.parts.Load(); current == observe.StateServing {
		switch unfit := parts.replica.Unfit(); {
		case errors.Is(unfit, register.ErrHung):
			current = observe.StateDiskHung
		case unfit != nil:
			current = observe.StateClockAhead
		case parts.store.Status().Failed != nil:
			current = observe.StateReadOnly
		}
	}
	return observe.States.Values[current], n.ready() == nil
}

// ready returns nil if this node is ready for requests, or else an error that says why it is not.
func (n *Node) ready() error {
	if err := n.disk.Err(); err != nil {
		return fmt.Errorf("%w: a call has waited for more than %v; the node returns by itself when the disk answers", err, hang.Timeout)
	}
	switch n.state.Load() {
	case observe.StateStarting:
		return errors.New(n.waitReason())
	case observe.StateDraining, observe.StateStopping:
		return errors.New("the node is draining")
	}
	if err := n.outdatedTable(); err != nil {
		return err
	}
	p := n.parts.Load()
	if err := p.replica.Unfit(); err != nil {
		return fmt.Errorf("%w: %s", err, clockAdvice)
	}
	status := p.store.Status()
	if err := status.Failed; err != nil {
		return fmt.Errorf("%w: %w; move this data directory to a healthy disk and start the node there; meanwhile the other nodes continue without this one", register.ErrFailed, err)
	}
	// If no other node can do better, this one stays in the rotation: it still serves reads.
	if p.tooFullToWrite(status) && slices.ContainsFunc(p.peers.Status(), func(s peer.Status) bool { return s.Up && s.Ready && !s.Report.Full }) {
		return errors.New("the disk is so full that this node cannot begin a write; it returns by itself when there is room")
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
