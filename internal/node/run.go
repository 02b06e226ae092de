package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/base/socket"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/replication/rollback"
	"github.com/estorajed/estorajed/internal/store"
	"github.com/estorajed/estorajed/internal/store/datadir"
	"github.com/estorajed/estorajed/internal/store/hang"
)

// Run forms the cluster if necessary, and serves until ctx ends. Run returns nil after a clean shutdown. A
// *cluster.RefusalError means that the cluster does not accept this node with its current flags and data directory. A
// *datadir.Error means that the data directory cannot be used, for example because it was rolled back to an older copy.
func (n *Node) Run(ctx context.Context) error {
	watchCtx, stopWatching := context.WithCancel(context.Background())
	defer stopWatching()
	go n.disk.Run(watchCtx, n.logDiskChange)
	stopped := make(chan error, 1)
	go func() { stopped <- n.run(ctx) }()
	select {
	case err := <-stopped:
		return err
	case <-ctx.Done():
	case <-n.haltCtx.Done():
	}
	return n.awaitStop(stopped)
}

func (n *Node) run(ctx context.Context) (err error) {
	defer func() { n.release(err) }()
	var probe sync.WaitGroup
	defer probe.Wait()
	probeCtx, stopProbe := context.WithCancel(context.Background())
	defer stopProbe()
	probe.Go(func() { hang.Probe(probeCtx, n.disk.Watch(n.fs)) })
	probe.Go(func() { n.disk.TimeIdleSyncs(probeCtx, n.disk.Watch(n.fs), datadir.TokenFile) })
	runCtx, cancel := context.WithCancel(ctx) // also ends when a task fails
	defer cancel()
	defer context.AfterFunc(n.haltCtx, cancel)()
	t := tasks{onFailure: cancel}
	err = n.start(runCtx, &t)
	if err == nil {
		<-runCtx.Done()
		if n.config.DrainOnStop && ctx.Err() != nil && n.phase.Load() == health.Serving {
			n.handOffPartitions(n.haltCtx)
		}
	} else if runCtx.Err() != nil {
		err = nil // the node was stopped during startup
	}
	err = errors.Join(err, n.stop(ctx, &t))
	if err == nil {
		err = context.Cause(n.haltCtx)
	}
	return err
}

// start starts the API first, because the API reports what the node is waiting for. Then it starts the other parts,
// each after the parts that it uses. It returns early if ctx ends.
func (n *Node) start(ctx context.Context, t *tasks) error {
	taskCtx := context.WithoutCancel(ctx) // for tasks that run until Node.stop ends them
	t.api = t.launch(taskCtx, func(ctx context.Context) error { return n.server.Serve(ctx, n.listener) }, n.watchCertificates, n.watchTokenFile,
		(&findingsKeeper{Node: n}).run)
	t.admin = t.launch(taskCtx, n.serveAdmin)
	if n.parts.Load() == nil {
		if err := n.form(ctx); err != nil {
			return err
		}
	}
	p := n.parts.Load()

	// In checkAndActivate, this node asks the peers whether its own data directory was rolled back (rollback.go). The
	// peers ask the same about their directories, so the peer server must start first. Otherwise, nodes that start
	// together would wait for each other forever. The peer server stops as soon as this node learns that its directory
	// was rolled back.
	t.peers = t.launch(n.haltCtx, func(ctx context.Context) error {
		return p.peers.Serve(ctx, n.config.Network.Listen(socket.Listener{Listener: n.peerListener}))
	})
	if err := n.checkAndActivate(ctx); err != nil {
		err = errors.Join(err, t.peers.stop(), p.store.Abandon())
		t.peers = nil
		return err
	}

	t.store = t.launch(taskCtx, n.runCluster, n.runStore, p.replica.Run,
		func(ctx context.Context) error {
			return p.store.Scrub(ctx, store.Pace{Period: n.config.ScrubPeriod, BytesPerSecond: store.MaxScrubRate})
		},
		func(ctx context.Context) error { n.persistPeerProgress(ctx, p.peers); return nil },
		func(ctx context.Context) error { keepAddresses(ctx, n.config.Directory); return nil },
		n.resumeJoining, n.discardMovedLoop, n.policy.Run, n.keepTokenUses,
	)
	t.hub = t.launch(taskCtx, p.runHub)
	n.awaitRegistration(ctx)
	n.awaitPeers(ctx)
	n.compareClocks(ctx) // before the first request draws a ballot from a wrong clock
	for n.awaitStranger(ctx) != nil && ctx.Err() == nil {
	}
	n.policy.CatchUp(ctx)
	if n.haltCtx.Err() != nil || n.foreign.fenced.Err() != nil {
		n.endStartupWait()
		return nil // the node must not serve; closing n.peersReady would let waiting client requests through
	}
	n.beginHistory()
	close(n.peersReady)
	if ctx.Err() != nil {
		return nil
	}
	faults := newFaultWatcher(n)
	n.phase.Store(health.Serving)
	n.logger.Info("serving", "name", n.identity.Name, "address", n.Address(), "number", int(n.identity.Node), "epoch", n.table().Epoch)
	n.warnOfLargeQuotas()
	if n.config.Serving != nil {
		n.config.Serving()
	}
	t.repair = t.launch(taskCtx, p.repair.Run, n.chain.Expirer.Run, n.chain.Ledger.Run, p.rebalancer.Run, n.retireRemoved, n.giveBackIfFull, n.watchFullDisk, n.watchMissedWrites, n.watchClocks, faults.watchFaults, n.faultState.watchDelays, n.runHistory, gates{n}.settle)
	return nil
}

// stop shuts the node's parts down from the top (the API) to the bottom (the store). Upper parts use lower parts, so
// each part must stop completely before a lower one stops.
func (n *Node) stop(ctx context.Context, t *tasks) error {
	var errs []error
	stopTask := func(t *task) { errs = append(errs, t.stop()) }
	if t.repair != nil {
		t.repair.cancel() // cancel repair first, so it does not compete with the last requests
	}
	stopTask(t.admin)
	n.drain(t.api)       // load balancers and peers stop sending requests to this node
	stopTask(t.hub)      // long polls are answered, and streams end
	stopTask(t.api)      // client requests in flight finish
	stopTask(t.repair)   // canceled above; this only waits
	n.awaitLastPeer(ctx) // only after a removal, and not beyond the end of ctx
	stopTask(t.peers)    // peer requests in flight finish, and new ones are refused
	n.disconnect()       // safe now, because the remaining tasks send no requests to peers
	stopTask(t.store)    // the store and its background work stop; pending records are written to their files
	n.stopCluster()      // etcd stops as late as possible, since the other voters may need its vote
	n.flushTraces()      // last, because the steps above may produce spans
	return errors.Join(errs...)
}

// watchCertificates reloads the certificates when their files change.
func (n *Node) watchCertificates(ctx context.Context) error {
	if c := n.config.Certificates; c != nil {
		var expiry sync.WaitGroup
		defer expiry.Wait()
		expiry.Go(func() { n.logExpiredCertificate(ctx) })
		c.Watch(ctx, func(expires time.Time, err error) {
			switch {
			case errors.Is(err, security.ErrEtcdCopy):
				n.logger.Warn("the node uses the new certificates, but its etcd does not yet", "error", err, "expires", expires,
					"hint", "make sure that the data directory is writable and has free space; the node retries every few seconds")
			case err != nil:
				n.logger.Warn("the certificates in the folder cannot be used; the previous ones stay in use", "error", err, "expires", expires)
				return
			default:
				n.logger.Info("new certificates are in use", "expires", expires)
			}
			if c.CAsChanged() {
				n.logger.Warn("etcd reads the CAs only when it starts: restart each node before any node gets a certificate from a new CA")
			}
		})
	}
	return nil
}

// logExpiredCertificate logs an error when the certificate expires, and every hour until it is replaced. It polls,
// because the certificate and the system's time may both change.
func (n *Node) logExpiredCertificate(ctx context.Context) {
	hourly := (&rate.Sometimes{Interval: time.Hour})
	for range sleep.Every(ctx, time.Second) {
		if n.certificateProblem() == "" {
			hourly = &rate.Sometimes{Interval: time.Hour}
			continue
		}
		hourly.Do(func() {
			n.logger.Error("the certificate or its CA has expired, so clients and nodes refuse new connections", "expired", n.certificateExpires(),
				"hint", "put a new certificate into the -certs directory; the node loads it by itself")
		})
	}
}

// certificateProblem says that the node's certificate has expired, or returns "".
func (n *Node) certificateProblem() string {
	expires := n.certificateExpires()
	if expires.IsZero() || !time.Now().After(expires) {
		return ""
	}
	return "this node's certificate or its CA expired at " + expires.UTC().Format(time.RFC3339) + ", so new connections fail: put a new one into the -certs directory"
}

// certificateExpires returns when the node's certificate expires, or the zero time without TLS.
func (n *Node) certificateExpires() time.Time {
	if n.config.Certificates == nil {
		return time.Time{}
	}
	return n.config.Certificates.Expires()
}

// drain reports the node as not ready, and gives load balancers and peers time to notice.
func (n *Node) drain(api *task) {
	n.endStartupWait() // refuse client requests that still wait for startup, so they do not delay the shutdown
	if n.phase.Swap(health.Draining) == health.Serving {
		n.logger.Info("draining", "delay", n.config.DrainDelay.String())
		select {
		case <-time.After(n.config.DrainDelay):
		case <-api.done:
		case <-n.haltCtx.Done():
		}
	}
	n.phase.Store(health.Stopping)
}

// disconnect waits for the coordinator's background work, and closes the connections to other nodes. Last, it waits
// until all fetches of the ring table have ended. The order matters: while a connection is open, any heartbeat can
// start another fetch.
func (n *Node) disconnect() {
	if p := n.parts.Load(); p != nil {
		p.coord.Wait()
		p.peers.Close()
		n.tables.fetches.Wait()
	}
}

// runStore runs the store. At shutdown it warns if keys remain only in the journal.
func (n *Node) runStore(ctx context.Context) error {
	s := n.parts.Load().store
	err := s.Run(ctx)
	if pending := s.Status().Pending; pending > 0 {
		n.logger.Warn("some writes are still only in the journal; their key files will be written at the next start", "keys", pending)
	}
	return err
}

// flushTimeout bounds the wait for the trace collector at shutdown.
const flushTimeout = 3 * time.Second

func (n *Node) flushTraces() {
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	if err := n.tracer.Shutdown(ctx); err != nil {
		n.logger.Warn("traces were lost at shutdown", "error", err)
	}
}

// How long a starting node waits for its peers before it reports that it is ready.
const (
	peerWaitTimeout  = rollback.CallTimeout // so a member that this node cannot reach has called by then
	peerPollInterval = 10 * time.Millisecond
)

// awaitPeers waits up to peerWaitTimeout for connections to all members, so that the first requests can reach every
// replica.
func (n *Node) awaitPeers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, peerWaitTimeout)
	defer cancel()
	for !n.allPeersUp() && sleep.For(ctx, peerPollInterval) == nil {
	}
}

func (n *Node) allPeersUp() bool {
	peers := n.parts.Load().peers
	for _, m := range n.view.Load().Members {
		peers.To(m.Node)
	}
	for _, p := range peers.Status() {
		if !p.Up {
			return false
		}
	}
	return true
}
