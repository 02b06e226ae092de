package node

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/base/socket"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/cluster/peer"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/rollback"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// This file asks the peers for package rollback, and judges their answers.

// Timing of the rollback check, and of storing the peers' progress.
const (
	probeTimeout         = time.Second            // timeout of one request
	probeRetryDelay      = 100 * time.Millisecond // delay between attempts
	progressSaveInterval = 2 * time.Second
)

// storedProgress returns the progress that the data directory had before this start.
func (n *Node) storedProgress(lsn, epoch uint64) peer.Progress {
	return peer.Progress{Start: n.identity.Served.Start, IncarnationID: n.identity.Served.IncarnationID, LSN: lsn, Epoch: epoch}
}

// checkAndActivate runs the rollback check. If the check passes, this node starts to take part in the cluster.
func (n *Node) checkAndActivate(ctx context.Context) error {
	if err := n.checkOldAddress(ctx); err != nil {
		return err
	}
	for view := n.view.Load(); view != nil; {
		var err error
		if view, err = n.checkRollback(ctx, view); err != nil {
			return err
		}
	}
	if err := n.config.Directory.MarkServed(); err != nil {
		return err
	}
	n.parts.Load().peers.Begin()
	return nil
}

// checkRollback asks the peers for this node's last known progress, and waits for a majority. It fails if a peer has
// recorded progress that is ahead of this node's data directory. If the membership changed while this node was down,
// checkRollback may stop early and return the newer view. The caller then repeats the check with that view. Errors:
// *datadir.Error; *cluster.RefusalError if this node was removed; ctx.Err().
func (n *Node) checkRollback(ctx context.Context, view *cluster.View) (newer *cluster.View, _ error) {
	members := n.membersToAsk(view)
	var probes []*rollback.Probe
	for _, m := range members {
		if m.Node != n.identity.Node {
			probes = append(probes, &rollback.Probe{Node: m.Node, Name: m.Name})
		}
	}
	var reading sync.WaitGroup
	defer reading.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	err := rollback.Check(ctx, rollback.Config{
		Probes: probes, IsLocal: n.isLocal(view),
		Ask: func(ctx context.Context, p *rollback.Probe) error {
			return n.probePeer(ctx, members[slices.IndexFunc(members, func(m cluster.Member) bool { return m.Node == p.Node })], p)
		},
		OnWait: func(pending []*rollback.Probe, hasMajority bool) {
			n.setWaitReason(pending, hasMajority)
			n.endStartupWait()
			n.logger.Warn("waiting for other nodes to say whether this node's data directory is up to date", "missing", describePending(pending), "majority", hasMajority)
			if !hasMajority {
				reading.Go(func() { n.checkMembersChanged(ctx, members, cancel) })
			}
		},
	})
	if changed, ok := errors.AsType[membersChanged](err); ok {
		return changed.view, nil
	}
	if refusal, ok := errors.AsType[*cluster.RefusalError](err); ok && refusal.Removed && !refusal.Spent && n.config.CAFolder != "" {
		return nil, n.confirmRemoval(ctx, err)
	}
	if err == nil && len(n.view.Load().Members) > 1 { // a node that is alone has its refusal from a caller
		n.refusal.Store(nil)
	}
	return nil, err
}

// confirmRemoval returns what etcd says of this node's removal, or else what a peer has claimed. Only etcd knows whether
// the node's copies have been made anew, so that it may erase the CA's key. An election must not hide that.
func (n *Node) confirmRemoval(ctx context.Context, claim error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), registrationTimeout)
	defer cancel()
	for {
		_, err := n.cluster.Latest(ctx)
		if refusal, ok := errors.AsType[*cluster.RefusalError](err); ok && refusal.Removed {
			return refusal
		}
		if err == nil || sleep.For(ctx, probeRetryDelay) != nil {
			return claim
		}
	}
}

// isLocal reports whether this node has only ever been alone on loopback, as with 'make run'.
func (n *Node) isLocal(view *cluster.View) bool {
	host, err := netip.ParseAddr(n.config.Host)
	return (err == nil && host.IsLoopback() || n.config.Host == "localhost") && len(n.config.InitialCluster) == 0 && len(view.Members)+len(view.Expelled) == 1
}

// membersChanged ends a rollback check that asks the wrong nodes.
type membersChanged struct{ view *cluster.View }

func (membersChanged) Error() string { return "the members have changed" }

// checkMembersChanged reads the members from etcd. It ends the check if the members to ask have changed, or if the
// cluster refuses this node. Other errors are expected: etcd may have no quorum until this node's etcd runs.
func (n *Node) checkMembersChanged(ctx context.Context, asked []cluster.Member, end context.CancelCauseFunc) {
	same := func(a, b cluster.Member) bool {
		return a.Node == b.Node && a.Host == b.Host && a.PeerPort == b.PeerPort
	}
	view, err := n.cluster.Latest(ctx)
	if _, refused := errors.AsType[*cluster.RefusalError](err); refused {
		end(err)
	} else if err == nil && !slices.EqualFunc(n.membersToAsk(&view), asked, same) {
		end(membersChanged{&view})
	}
}

// describePending lists the nodes that have not answered, each with the reason why the last attempt failed.
func describePending(pending []*rollback.Probe) string {
	var list []string
	for _, p := range pending {
		if reason := p.Reason.Load(); reason != nil {
			list = append(list, fmt.Sprintf("%s (%s)", p.Name, *reason))
		} else {
			list = append(list, p.Name)
		}
	}
	return strings.Join(list, ", ")
}

// setWaitReason sets the message that clients and /_ready get during the rollback check. The message lists the nodes
// that have not answered. Its wording depends on whether a majority has already answered.
func (n *Node) setWaitReason(pending []*rollback.Probe, hasMajority bool) {
	var names []string
	for _, p := range pending {
		names = append(names, p.Name)
	}
	reason := fmt.Sprintf("waiting for a majority of the nodes to say whether this node's data directory is up to date; no answer from %s: start them, or check the network; %s; "+
		"only if the disks of all these are lost, stop all nodes, and see what 'estorajed rescue %s' says here", describePending(pending), cluster.MovedHint, strings.Join(names, " "))
	if hasMajority {
		reason = fmt.Sprintf("waiting up to %v for %s to say whether this node's data directory is up to date; they may still be starting", rollback.StartingPeerTimeout, describePending(pending))
	}
	if witness := rollback.Witness(pending); witness != "" {
		reason = fmt.Sprintf("%s is connected to another process that runs as %s: this node stops as a clone unless that process is gone within %v", witness, n.identity.Name, cloneTimeout)
	}
	n.refusal.Store(&reason)
}

// membersToAsk returns the members that count in the rollback check, including this node.
func (n *Node) membersToAsk(view *cluster.View) []cluster.Member {
	return slices.DeleteFunc(slices.Clone(view.Members), func(m cluster.Member) bool { return m.Node != n.identity.Node && !view.Counts(m) })
}

func memberNames(members []cluster.Member) string {
	var list []string
	for _, m := range members {
		list = append(list, m.Name)
	}
	return strings.Join(list, ", ")
}

// probePeer queries one peer until the peer answers, and judges the answer. It records the reason for each failed attempt in s.
func (n *Node) probePeer(ctx context.Context, m cluster.Member, s *rollback.Probe) error {
	var witnessSince time.Time
	for {
		starting, witness, foreign := false, false, false
		for _, address := range n.candidateAddresses(m) {
			attemptCtx, cancel := context.WithTimeout(ctx, probeTimeout)
			conn, dialErr := socket.Dial(attemptCtx, address)
			if dialErr == nil {
				conn.Close()
				s.PortOpen.Store(true)
			}
			progress, err := n.parts.Load().peers.Recall(attemptCtx, m.Node, address)
			// If the port is open but the request times out, the peer is probably still starting. If an unrelated
			// program held the port, it would answer or hang up.
			starting = starting || dialErr == nil && attemptCtx.Err() != nil
			cancel()
			reason := "its port is open, but it does not answer yet"
			if dialErr != nil {
				reason = address + ": " + cluster.ExplainUnreachable(dialErr)
			} else if errors.Is(err, peer.ErrForeign) {
				reason = address + ": the node there is in a different cluster: check that both have their own data directories mounted"
			} else if err != nil && !starting && m.TLS && n.config.Network == nil && security.SpeaksTLS(ctx, address) {
				reason = address + ": " + security.ErrSpeaksTLS.Error()
			} else if err != nil && !starting && n.config.Network != nil && n.config.Network.Distrusts(ctx, address) {
				reason = address + ": its certificate is from another CA: it is in another cluster, or this node has missed a change of the CA"
			}
			if !foreign { // which says more than a closed port at another address
				s.Reason.Store(&reason)
				foreign = errors.Is(err, peer.ErrForeign)
			}
			switch {
			case err == nil:
				return n.checkProgress(m.Name, progress)
			case errors.Is(err, peer.ErrExpelled):
				return expelledError(m.Name)
			case errors.Is(err, peer.ErrRunning):
				witness = true
				if !s.Witness.Swap(true) {
					witnessSince = time.Now()
				}
				if time.Since(witnessSince) > cloneTimeout {
					return n.cloneError(m.Name + " is connected to it")
				}
			}
		}
		s.PortOpen.Store(starting)
		s.Witness.Store(witness)
		if err := sleep.For(ctx, probeRetryDelay); err != nil {
			return err
		}
	}
}

// checkProgress checks the directory's progress against the progress that a peer remembers.
func (n *Node) checkProgress(reporter string, progress []peer.KnownProgress) error {
	parts := n.parts.Load()
	for _, known := range progress {
		if known.Node != n.identity.Node {
			continue
		}
		if reason := known.RollbackReason(parts.progressAtStart); reason != "" {
			return n.rollbackError(reporter, fmt.Sprintf("%s, at %s", reason, time.Unix(known.ReportedAt, 0).UTC().Format(time.RFC3339)))
		}
	}
	parts.peers.MergeProgress(progress)
	return nil
}

// rollbackError returns the error for a directory that was rolled back to an older copy.
func (n *Node) rollbackError(reporter, reason string) error {
	return n.config.Directory.Errorf(
		"is an older copy of this node's directory (according to %s, %s), so acknowledged writes would be missing: restore the newest copy; if that is lost, %s", reporter, reason, n.rejoinHint(),
	)
}

// rejoinHint says how this node becomes a member again, with an empty data directory.
func (n *Node) rejoinHint() string {
	if n.config.Auto != nil {
		return "start the node with an empty data directory"
	}
	return cluster.RejoinHint(n.identity.Name, n.config.CAFolder != "" && n.identity.HasPolicy())
}

// expelledError returns the error for a node that is no longer a member.
func expelledError(reporter string) error {
	return &cluster.RefusalError{Removed: true, Reason: reporter + " reports that this node was removed from the cluster, or replaced; nothing was erased: keep this data directory until 'estorajed status' shows that no copy is missing"}
}

// onRollbackReported stops this node when a peer reports that this node's directory was rolled back. Such a late report
// comes from a peer that was unreachable during the check at startup.
func (n *Node) onRollbackReported(reporter ring.NodeID, cause error) {
	if errors.Is(cause, peer.ErrExpelled) {
		// The peer claims that this node was removed. Only log the claim, because it may stem from a mistaken
		// 'estorajed rescue' on that peer. This node stops only when etcd confirms its removal.
		if n.removalReported.Swap(true) {
			return
		}
		n.logger.Error("another node says that this one was removed or replaced; if 'estorajed rescue' was run on that node, stop either that node or this one", "node", n.nameOf(reporter))
		return
	}
	n.haltAsOlderCopy(n.nameOf(reporter), cause.Error())
}

// haltAsOlderCopy refuses all further requests, and stops this node.
func (n *Node) haltAsOlderCopy(reporter, reason string) {
	err := n.rollbackError(reporter, reason)
	n.refusal.Store(new(err.Error()))
	if n.haltCtx.Err() == nil {
		n.logger.Error("this node stops immediately: its directory is an older copy", "known_by", reporter, "why", reason)
	}
	n.halt(err)
}

// persistPeerProgress stores the peers' known progress periodically, and once more when ctx ends.
func (n *Node) persistPeerProgress(ctx context.Context, peers *peer.Peers) {
	var written []peer.KnownProgress
	failed := false
	for {
		done := sleep.For(ctx, progressSaveInterval) != nil
		if current := peers.Known(); !slices.Equal(current, written) {
			err := n.config.Directory.Save(datadir.PeerProgressFile, current)
			if err == nil {
				written = current
			}
			if err != nil && !failed {
				n.logger.Warn("the progress of the other nodes cannot be saved; a rollback of their data directories may go unnoticed", "error", err)
			}
			failed = err != nil
		}
		if done {
			return
		}
	}
}
