package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/datadir"
	"github.com/estorajed/estorajed/internal/peer"
	"github.com/estorajed/estorajed/internal/ring"
	"github.com/estorajed/estorajed/internal/security"
	"github.com/estorajed/estorajed/internal/sleep"
)

// If a node's directory were replaced by an older copy, the node would answer as if it had never acknowledged the later
// writes. The node cannot detect such a rollback from its own files, but the other nodes can. Each node stores the last
// known progress of every other node (peer.KnownProgress). Progress includes the node's count of starts, its journal's
// log sequence number and the epoch of its ring table. A starting node first asks its peers what they know of its
// progress. The node waits for answers from a majority, counting itself. If any peer has recorded more progress than
// the directory shows, the node refuses to start. Waiting for a majority costs little, since the node could not serve
// without one anyway.
//
// Waiting for all nodes would be safer, but then one dead node would keep another from starting. So after a majority
// has answered, the node keeps waiting for a silent peer only if that peer's port accepts connections. Such a peer may
// be starting too, for example after a power cut.
//
// The check at startup misses one case: the node was rolled back, and all peers that know its later progress are down.
// Those peers refuse the node as soon as they reconnect, and the node then stops (see Node.onRollbackReported).
//
// A node reports its progress whenever it answers a peer, and with each heartbeat (peer.HeartbeatInterval). But as the
// coordinator of a write, the node stores its own copy without answering any peer, so it sends no report. The node may
// acknowledge that write to the client, and die before the next report. A rollback that loses only these unreported
// writes goes undetected.

// Timing of the rollback check, and of storing the peers' progress.
const (
	probeTimeout         = time.Second            // timeout of one request
	probeRetryDelay      = 100 * time.Millisecond // delay between attempts
	majorityGracePeriod  = 300 * time.Millisecond // extra wait for the remaining nodes once a majority has answered
	startingPeerTimeout  = 10 * time.Second       // longest extra wait for silent nodes whose port is open
	startupWaitTimeout   = 2 * time.Second        // client requests wait this long for the check, then are refused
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

// A rollbackAnswer is a peer's answer to the rollback check.
type rollbackAnswer struct {
	member   cluster.Member
	progress []peer.KnownProgress
	err      error // non-nil if this node was removed or replaced, or its directory belongs to another cluster
}

// checkRollback asks the peers for this node's last known progress, and waits for a majority. It fails if a peer has
// recorded progress that is ahead of this node's data directory. If the membership changed while this node was down,
// checkRollback may stop early and return the newer view. The caller then repeats the check with that view. Errors:
// *datadir.Error; *cluster.RefusalError if this node was removed; ctx.Err().
func (n *Node) checkRollback(ctx context.Context, view *cluster.View) (newer *cluster.View, _ error) {
	members := n.membersToAsk(view)
	others := slices.DeleteFunc(slices.Clone(members), func(m cluster.Member) bool { return m.Node == n.identity.Node })
	probeCtx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	answers, viewChanges := make(chan rollbackAnswer, len(others)), make(chan viewResult)
	probes := make(map[ring.NodeID]*probeStatus, len(others))
	for _, m := range others {
		s := new(probeStatus)
		probes[m.Node] = s
		wg.Go(func() { n.probePeer(probeCtx, m, s, answers) })
	}
	reminder := time.NewTimer(startupWaitTimeout)
	defer reminder.Stop()
	var grace <-chan time.Time
	var majorityAt time.Time // when a majority had answered
	pending := others
	// This node counts as having answered.
	hasMajority := func() bool { return len(members)-len(pending) > len(members)/2 }
	mayBeStarting := func(m cluster.Member) bool { return probes[m.Node].portOpen.Load() }
	for len(pending) > 0 {
		if grace == nil && hasMajority() {
			grace, majorityAt = time.After(majorityGracePeriod), time.Now()
		}
		select {
		case a := <-answers:
			if err := n.checkRollbackAnswer(a); err != nil {
				return nil, err
			}
			pending = slices.DeleteFunc(pending, func(m cluster.Member) bool { return m.Node == a.member.Node })
			if n.refusal.Load() != nil {
				n.setWaitReason(pending, probes, hasMajority())
			}
		case <-grace:
			done := time.Since(majorityAt) >= startingPeerTimeout || !slices.ContainsFunc(pending, mayBeStarting)
			if done && findWitness(pending, probes) == "" {
				n.refusal.Store(nil)
				return nil, nil
			}
			grace = time.After(probeRetryDelay)
		case <-reminder.C:
			n.setWaitReason(pending, probes, hasMajority())
			n.endStartupWait()
			n.logger.Warn("waiting for other nodes to say whether this node's data directory is up to date", "missing", describePending(pending, probes), "majority", hasMajority())
			reminder.Reset(waitLogInterval)
			if !hasMajority() {
				wg.Go(func() { n.checkMembersChanged(probeCtx, members, viewChanges) })
			}
		case result := <-viewChanges:
			return result.view, result.err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	n.refusal.Store(nil)
	return nil, nil
}

// A viewResult is a result of Node.checkMembersChanged: either the members have changed, or this node was removed.
type viewResult struct {
	view *cluster.View
	err  error // non-nil if this node is no longer a member
}

// checkMembersChanged reads the members from etcd. It sends a result only if the members to ask have changed, or if the
// cluster refuses this node.
func (n *Node) checkMembersChanged(ctx context.Context, asked []cluster.Member, results chan<- viewResult) {
	view, err := n.cluster.Latest(ctx)
	if _, refused := errors.AsType[*cluster.RefusalError](err); err != nil && !refused {
		return // an error is expected here: etcd may have no quorum until this node's etcd runs
	}
	same := func(a, b cluster.Member) bool {
		return a.Node == b.Node && a.Host == b.Host && a.PeerPort == b.PeerPort
	}
	if err != nil || !slices.EqualFunc(n.membersToAsk(&view), asked, same) {
		select {
		case results <- viewResult{&view, err}:
		case <-ctx.Done():
		}
	}
}

// probeStatus holds the result of the latest attempt to reach a peer that has not answered.
type probeStatus struct {
	portOpen atomic.Bool // the peer's port accepts connections
	witness  atomic.Bool // the peer is connected to another process that runs as this node; see moved.go
	reason   atomic.Pointer[string]
}

// describePending lists the nodes that have not answered, each with the reason why the last attempt failed.
func describePending(pending []cluster.Member, probes map[ring.NodeID]*probeStatus) string {
	var list []string
	for _, m := range pending {
		if reason := probes[m.Node].reason.Load(); reason != nil {
			list = append(list, fmt.Sprintf("%s (%s)", m.Name, *reason))
		} else {
			list = append(list, m.Name)
		}
	}
	return strings.Join(list, ", ")
}

// setWaitReason sets the message that clients and /_ready get during the rollback check. The message lists the nodes
// that have not answered. Its wording depends on whether a majority has already answered.
func (n *Node) setWaitReason(pending []cluster.Member, probes map[ring.NodeID]*probeStatus, hasMajority bool) {
	reason := fmt.Sprintf("waiting for a majority of the nodes to say whether this node's data directory is up to date; no answer from %s: start them, or check the network; %s; if their disks are lost, see 'estorajed rescue'", describePending(pending, probes), cluster.MovedHint)
	if hasMajority {
		reason = fmt.Sprintf("waiting up to %v for %s to say whether this node's data directory is up to date; they may still be starting", startingPeerTimeout, describePending(pending, probes))
	}
	if witness := findWitness(pending, probes); witness != "" {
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

// probePeer queries one peer until the peer answers. It records the reason for each failed attempt in s.
func (n *Node) probePeer(ctx context.Context, m cluster.Member, s *probeStatus, answers chan<- rollbackAnswer) {
	var witnessSince time.Time
	for {
		starting, witness := false, false
		for _, address := range n.candidateAddresses(m) {
			attemptCtx, cancel := context.WithTimeout(ctx, probeTimeout)
			conn, dialErr := (&net.Dialer{}).DialContext(attemptCtx, "tcp", address)
			if dialErr == nil {
				conn.Close()
				s.portOpen.Store(true)
			}
			progress, err := n.parts.Load().peers.Recall(attemptCtx, m.Node, address)
			// If the port is open but the request times out, the peer is probably still starting. If an unrelated
			// program held the port, it would answer or hang up.
			starting = starting || dialErr == nil && attemptCtx.Err() != nil
			cancel()
			reason := "its port is open, but it does not answer yet"
			if dialErr != nil {
				reason = address + ": " + cluster.ExplainUnreachable(dialErr)
			} else if err != nil && !starting && m.TLS && n.config.Network == nil && security.SpeaksTLS(ctx, address) {
				reason = address + ": " + security.ErrSpeaksTLS.Error()
			}
			s.reason.Store(&reason)
			host, _, _ := net.SplitHostPort(address)
			switch {
			case err == nil:
				answers <- rollbackAnswer{member: m, progress: progress}
				return
			case errors.Is(err, peer.ErrExpelled):
				answers <- rollbackAnswer{member: m, err: expelledError(m.Name)}
				return
			case errors.Is(err, peer.ErrRunning):
				witness = true
				if !s.witness.Swap(true) {
					witnessSince = time.Now()
				}
				if time.Since(witnessSince) > cloneTimeout {
					answers <- rollbackAnswer{member: m, err: n.cloneError(m.Name + " is connected to it")}
					return
				}
			case errors.Is(err, peer.ErrForeign) && slices.ContainsFunc(n.config.InitialCluster, func(i cluster.Initial) bool { return i.Name == m.Name && i.Host == host }):
				answers <- rollbackAnswer{member: m, err: n.wrongClusterError(m, address)}
				return
			}
		}
		s.portOpen.Store(starting)
		s.witness.Store(witness)
		if sleep.For(ctx, probeRetryDelay) != nil {
			return
		}
	}
}

func (n *Node) wrongClusterError(m cluster.Member, address string) error {
	return n.config.Directory.Errorf(
		"belongs to cluster %s, but -initialCluster names %s, and the node at %s is in a different cluster: restore this node's directory from that other cluster, or use an empty directory if the node is new",
		n.identity.Cluster, m.Name, address,
	)
}

// checkRollbackAnswer checks the directory's progress against the progress that a peer remembers.
func (n *Node) checkRollbackAnswer(a rollbackAnswer) error {
	if a.err != nil {
		return a.err
	}
	parts := n.parts.Load()
	for _, known := range a.progress {
		if known.Node != n.identity.Node {
			continue
		}
		if reason := known.RollbackReason(parts.progressAtStart); reason != "" {
			return n.rollbackError(a.member.Name, fmt.Sprintf("%s, at %s", reason, time.Unix(known.ReportedAt, 0).UTC().Format(time.RFC3339)))
		}
	}
	parts.peers.MergeProgress(a.progress)
	return nil
}

// rollbackError returns the error for a directory that was rolled back to an older copy.
func (n *Node) rollbackError(reporter, reason string) error {
	return n.config.Directory.Errorf(
		"is an older copy of this node's directory (according to %s, %s), so acknowledged writes would be missing: restore the newest copy; %s", reporter, reason, cluster.LostDirectoryHint,
	)
}

// expelledError returns the error for a node that is no longer a member.
func expelledError(reporter string) error {
	return &cluster.RefusalError{Removed: true, Reason: reporter + " reports that this node was removed from the cluster, or replaced: this node's data directory is not needed any more"}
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
	err := n.rollbackError(n.nameOf(reporter), cause.Error())
	if msg := err.Error(); n.refusal.Swap(&msg) == nil {
		n.logger.Error("this node stops immediately: its directory is an older copy", "known_by", n.nameOf(reporter), "why", cause)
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
