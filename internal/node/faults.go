package node

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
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
	diagnosed     atomic.Pointer[[]health.Fault]
	requests      atomic.Pointer[health.Requests] // see health.Report for this field and the next four
	delay         atomic.Int64
	pause         atomic.Int64
	repairIdle    atomic.Int64
	noDescriptors atomic.Bool
	repaired      atomic.Bool  // something was, since the last check
	etcdTrouble   atomic.Int64 // for how long etcd has had a problem
}

// describe adds the facts of this file to the node's report.
func (s *faultState) describe(r *health.Report) {
	r.Delay, r.Pause, r.RepairIdle = time.Duration(s.delay.Load()), time.Duration(s.pause.Load()), time.Duration(s.repairIdle.Load())
	r.NoDescriptors = s.noDescriptors.Load()
	if requests := s.requests.Load(); requests != nil {
		r.Requests = *requests
	}
}

func (s *faultState) starved() health.Cause {
	var r health.Report
	s.describe(&r)
	return r.Starved()
}

// faults returns the half-broken nodes, as of the latest check.
func (n *Node) faults() []health.Fault {
	if faults := n.faultState.diagnosed.Load(); faults != nil {
		return *faults
	}
	return nil
}

// A faultWatcher diagnoses the cluster again and again.
type faultWatcher struct {
	*Node
	history  health.History
	requests health.RequestWindow
	pending  [2]ring.Partitions // this node's incomplete and damaged copies at the last check
}

// newFaultWatcher makes the first check. So a node that has crashed knows that it is unsteady before it gets requests.
func newFaultWatcher(n *Node) *faultWatcher {
	w := &faultWatcher{Node: n, history: health.NewHistory()}
	w.check()
	return w
}

func (w *faultWatcher) watchFaults(ctx context.Context) error {
	for range sleep.Every(ctx, health.CheckInterval) {
		w.check()
	}
	return nil
}

func (w *faultWatcher) check() {
	view, state, etcd := w.view.Load(), &w.faultState, w.cluster.Status()
	if w.policy.Restoring() { // clients are kept out on purpose
		w.requests = health.RequestWindow{}
	}
	state.requests.Store(new(w.requests.Add(time.Now(), w.observer.RequestCounts())))
	state.noDescriptors.Store(lacksDescriptors(w.parts.Load().store.Status().Failed, etcd.Failed))
	extend(&state.etcdTrouble, etcd.Problem() != "")

	facts := w.clusterFacts(view)
	own, was := facts.Reports[w.identity.Node], w.pending
	w.pending = [2]ring.Partitions{own.Incomplete, own.Damaged}
	waitsForOthers := len(own.Unreachable) > 0 || facts.Behind()[w.identity.Node]
	extend(&state.repairIdle, !state.repaired.Swap(false) && w.pending == was && own.Incomplete.Len()+own.Damaged.Len() > 0 && !waitsForOthers)

	w.history.Check(facts, w.etcdStatus(view, facts.Reports).Voters)
	state.diagnosed.Store(new(facts.Diagnose(w.history)))
}

// extend adds one check to a duration if its condition goes on, and otherwise resets it.
func extend(duration *atomic.Int64, goesOn bool) {
	if goesOn {
		duration.Add(int64(health.CheckInterval))
	} else {
		duration.Store(0)
	}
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
