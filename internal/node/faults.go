package node

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/repair"
)

// This file gathers the facts from which package health names a half-broken node.

// faultState holds what the loops of this file have found.
type faultState struct {
	diagnosed  atomic.Pointer[[]health.Fault]
	pause      atomic.Int64 // see health.Report.Pause
	repairIdle atomic.Int64 // see health.Report.RepairIdle
	repaired   atomic.Bool  // something was, since the last check
}

// faults returns the half-broken nodes, as of the latest check.
func (n *Node) faults() []health.Fault {
	if faults := n.faultState.diagnosed.Load(); faults != nil {
		return *faults
	}
	return nil
}

// watchFaults diagnoses the cluster again and again, and logs each change.
func (n *Node) watchFaults(ctx context.Context) error {
	history, state := health.History{}, &n.faultState
	var pending [2]ring.Partitions
	for range sleep.Every(ctx, health.CheckInterval) {
		view := n.view.Load()
		facts := n.clusterFacts(view)
		own, was := facts.Reports[n.identity.Node], pending
		pending = [2]ring.Partitions{own.Incomplete, own.Damaged}
		waitsForOthers := len(own.Unreachable) > 0 || facts.Behind()[n.identity.Node]
		if state.repaired.Swap(false) || pending != was || own.Incomplete.Len()+own.Damaged.Len() == 0 || waitsForOthers {
			state.repairIdle.Store(0)
		} else {
			state.repairIdle.Add(int64(health.CheckInterval))
		}
		history.Check(facts, n.etcdStatus(view, facts.Reports).Voters)
		faults := facts.Diagnose(history)
		state.diagnosed.Store(&faults)
		for _, f := range faults {
			if !slices.ContainsFunc(facts.Faults, f.Matches) {
				n.logger.Warn("a node is half broken", "node", f.Node, "cause", string(f.Cause), "what", f.Text, "hint", f.Step)
			}
		}
		for _, f := range facts.Faults {
			if !slices.ContainsFunc(faults, f.Matches) {
				n.logger.Info("a fault is no longer seen", "node", f.Node, "cause", string(f.Cause))
			}
		}
	}
	return nil
}

// noteRepairs makes events tell watchFaults when repair has brought this node something. Hints go to other nodes.
func (n *Node) noteRepairs(events repair.Events) repair.Events {
	next := events.Key
	events.Paced = func() { n.faultState.repaired.Store(true) }
	events.Key = func(ctx context.Context, k key.Key, cause repair.Cause, result repair.Result, bytes int64, err error) {
		if cause != repair.CauseHint && (result == repair.Updated || result == repair.Settled || result == repair.Mended) {
			n.faultState.repaired.Store(true)
		}
		if next != nil {
			next(ctx, k, cause, result, bytes, err)
		}
	}
	return events
}

// A fetchedValue tells watchFaults of each piece, because one long value can take minutes.
type fetchedValue struct {
	io.ReadCloser
	state *faultState
}

func (v fetchedValue) Read(p []byte) (int, error) {
	n, err := v.ReadCloser.Read(p)
	if n > 0 {
		v.state.repaired.Store(true)
	}
	return n, err
}

const (
	pauseTick     = 100 * time.Millisecond
	pauseValidFor = 2 * time.Second // one pause must not look like a lasting symptom
)

// watchPauses notices when the whole process has stood still.
func (n *Node) watchPauses(ctx context.Context) error {
	last, pausedAt := time.Now(), time.Time{}
	for range sleep.Every(ctx, pauseTick) {
		now := time.Now()
		if gap := now.Sub(last); gap >= health.LongPause {
			n.faultState.pause.Store(int64(gap))
			pausedAt = now
		} else if now.Sub(pausedAt) > pauseValidFor {
			n.faultState.pause.Store(0)
		}
		last = now
	}
	return nil
}

// inspect implements peer.Config.Inspect. Only TLS can keep a connection from a node that heartbeats would reach.
func (n *Node) inspect(ctx context.Context, address string, isUp bool) health.Cause {
	if n.config.Network == nil || isUp && !n.config.Network.Strict() { // a peer in plain text would log each attempt
		return ""
	}
	err := n.config.Network.Inspect(ctx, address)
	_, refused := errors.AsType[*tls.CertificateVerificationError](err)
	_, foreign := errors.AsType[x509.UnknownAuthorityError](err)
	switch invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err); {
	case errors.Is(err, security.ErrLargePacketsLost):
		return health.LargePacketsLost
	case foreign:
		return health.ForeignCA
	case isInvalid && invalid.Reason == x509.Expired:
		return health.ExpiredCertificate
	case refused:
		return health.BadCertificate
	}
	return ""
}
