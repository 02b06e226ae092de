package cluster

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/server/v3/embed"
)

// Time limits for stopping etcd.
const (
	stopTimeout     = 10 * time.Second
	transferTimeout = 1500 * time.Millisecond // longest wait for the leadership transfer; counts towards stopTimeout
	drainTimeout    = time.Second             // longest wait for requests in flight; counts towards stopTimeout
)

// A server is one run of the etcd inside this node. A server that has failed never runs again. After the failure, the
// node goes on as a client of the other voters (the nodes that run etcd). The supervisor decides whether to start a new
// server.
//
// etcd may fail at any time and in any of its goroutines. server.fail records only the first failure, and ignores
// failures once server.stop has been called.
type server struct {
	nodeConfig     Config
	config         *embed.Config
	ports          ports
	checkClusterID func(cluster uint64) error // returns an error if the etcd cluster id is not the expected one
	drainer        *drainer

	startDone chan struct{} // closed when the attempt to start is over
	up        chan struct{} // closed when etcd has started with the expected cluster id
	down      chan struct{} // closed when etcd has failed

	mu    sync.Mutex // guards state; never held while etcd is called
	state serverState
}

// A serverState is a server's position in its lifecycle.
type serverState struct {
	started  bool        // start was called
	etcd     *embed.Etcd // nil until etcd has started
	proxy    *tlsProxy   // nil without TLS
	stopping bool        // stop was called
	err      error       // why etcd failed
	closeErr error       // error from closing the failed etcd; if set, etcd's files may not be durable
}

// closing reports whether etcd is being stopped, or has failed.
func (s serverState) closing() bool { return s.stopping || s.err != nil }

func newServer(c Config, voters []Initial, existingMembers string, p ports, checkClusterID func(cluster uint64) error) *server {
	s := &server{
		nodeConfig: c, config: etcdConfig(c, voters, existingMembers, p), ports: p, checkClusterID: checkClusterID,
		startDone: make(chan struct{}), up: make(chan struct{}), down: make(chan struct{}),
	}
	s.drainer = newDrainer(s.fail)
	// Drop etcd's log messages while etcd is closing, because they only report the shutdown.
	logFunc := func(level, message string, fields []any) {
		if c.Events.Log != nil && !s.currentState().closing() {
			c.Events.Log(level, message, fields)
		}
	}
	// Each server has its own logger, so that a late fatal message from an earlier server cannot stop this server.
	s.config.ZapLoggerBuilder = embed.NewZapLoggerBuilder(newLogger(logFunc, s.onFatal))
	s.config.GRPCAdditionalServerOptions = s.drainer.options()
	return s
}

// currentState returns a copy of s.state.
func (s *server) currentState() serverState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state
}

// running returns the running etcd, or nil if there is none.
func (s *server) running() *embed.Etcd {
	state := s.currentState()
	if state.closing() {
		return nil
	}
	return state.etcd
}

// start starts etcd in the background. The channel startDone is closed when the attempt is over. Only the first call
// has an effect.
func (s *server) start() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state.started || s.state.stopping {
		return
	}
	s.state.started = true
	go func() {
		defer close(s.startDone)
		defer s.closeLeakedListeners()
		defer func() { // etcd panics on files that it does not expect
			if cause := recover(); cause != nil {
				s.fail(fmt.Errorf("etcd does not start: panic: %v", cause))
			}
		}()
		s.ports.close()
		if s.nodeConfig.Network != nil {
			proxy, err := openTLSProxy(s.nodeConfig, s.config)
			if err != nil {
				s.fail(err)
				return
			}
			s.mu.Lock()
			s.state.proxy = proxy
			s.mu.Unlock()
		}
		etcd, err := embed.StartEtcd(s.config) // a fatal log message calls onFatal, then ends this goroutine
		if err != nil {
			s.fail(explainStartError(err, s.config.Name))
			return
		}
		s.onStart(etcd)
	}()
}

// onStart records that etcd has started. If etcd later stops on its own, the server treats that as a failure.
func (s *server) onStart(etcd *embed.Etcd) {
	s.mu.Lock()
	s.state.etcd = etcd
	state := s.state
	s.mu.Unlock()
	switch {
	case state.err != nil: // etcd failed during the start
		tearDown(etcd)
		return
	case state.stopping: // server.stop waits for the start to finish, and then closes etcd
		return
	}
	if err := s.checkClusterID(uint64(etcd.Server.Cluster().ID())); err != nil {
		s.fail(err)
		return
	}
	close(s.up)
	go func() {
		select {
		case <-etcd.Server.StopNotify():
			s.fail(errNotMember)
		case err, open := <-etcd.Err():
			if open {
				s.fail(fmt.Errorf("etcd ended: %w", err))
			}
		}
	}()
}

// isStopping reports whether etcd has begun to stop. etcd may be nil.
func isStopping(etcd *embed.Etcd) bool {
	if etcd == nil {
		return false
	}
	select {
	case <-etcd.Server.StoppingNotify():
		return true
	default:
		return false
	}
}

// closeLeakedListeners closes the listeners of an etcd that failed during its start. They cannot be closed directly,
// because no reference to them is left. A forced garbage collection makes the Go runtime close their sockets.
func (s *server) closeLeakedListeners() {
	if s.currentState().etcd == nil {
		runtime.GC()
	}
}

// onFatal is called when etcd would otherwise exit the process or panic. It may be called again while the failed etcd
// is being closed. If that later error is not retryable (a failed sync, for example), etcd's files may not be durable.
// onFatal then records the error in closeErr, so that the supervisor does not restart etcd.
func (s *server) onFatal(err error) {
	s.mu.Lock()
	if s.state.err != nil && s.state.closeErr == nil && !retryable(err) {
		s.state.closeErr = err
	}
	s.mu.Unlock()
	s.fail(err)
}

// fail records the cause of a failure, and closes what is left of etcd. Only the first call has an effect.
//
// A voter that was removed stops by itself. Its listeners then report errors, and requests panic on its closed database.
// These only follow from the stop, so they must not count as a permanent failure.
func (s *server) fail(err error) {
	if isStopping(s.currentState().etcd) {
		err = errNotMember
	}
	s.mu.Lock()
	first := !s.state.closing()
	if first {
		s.state.err = err
	}
	etcd := s.state.etcd
	s.mu.Unlock()
	if !first {
		return
	}
	s.drainer.shut()
	s.closeProxy()
	if etcd != nil {
		tearDown(etcd)
	}
	close(s.down)
}

// closeProxy closes the proxy on etcd's ports, if there is one; see tls_proxy.go.
func (s *server) closeProxy() {
	s.mu.Lock()
	proxy := s.state.proxy
	s.state.proxy = nil
	s.mu.Unlock()
	if proxy != nil {
		proxy.close()
	}
}

// tearDown closes what is left of an etcd that failed. It closes the listeners first, so that other nodes notice at
// once. It closes the rest in the background, because closing a failed etcd may hang or panic.
func tearDown(etcd *embed.Etcd) {
	for _, l := range etcd.Clients {
		l.Close()
	}
	for _, p := range etcd.Peers {
		p.Close()
	}
	go func() {
		defer func() { _ = recover() }()
		etcd.Close()
	}()
}

// stop closes etcd. It hands over the leadership and lets requests finish, but takes no longer than stopTimeout in all.
// The limit is needed because these steps may hang without a quorum, or after a failure.
func (s *server) stop() {
	s.mu.Lock()
	started := s.state.started
	s.state.stopping = true
	s.mu.Unlock()
	s.ports.close()
	if !started {
		return
	}
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		<-s.startDone
		if state := s.currentState(); state.etcd != nil && state.err == nil {
			s.closeHealthy(state.etcd)
		}
	}()
	waitClosed(stopTimeout, closed)
	s.closeProxy()
}

// closeHealthy closes an etcd that has not failed. It limits the time for the leadership transfer, because etcd itself
// would try for a long time to find a new leader, even when no other voter is left.
func (s *server) closeHealthy(etcd *embed.Etcd) {
	transferred := make(chan struct{})
	go func() { // returns at the latest when etcd stops
		defer close(transferred)
		_ = etcd.Server.TryTransferLeadershipOnShutdown()
	}()
	waitClosed(transferTimeout, transferred)
	if waitClosed(drainTimeout, s.drainer.shut()) {
		etcd.Server.HardStop() // safe: no request is in flight
	}
	etcd.Close()
}

// waitClosed waits for the channel to be closed, and reports whether that happened within the time limit.
func waitClosed(timeout time.Duration, done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	case <-time.After(timeout):
		return false
	}
}

// explainStartError rewords an etcd startup error for the operator.
func explainStartError(err error, name string) error {
	if strings.Contains(err.Error(), "has already been bootstrapped") {
		return wrongDirectoryError(name)
	}
	return fmt.Errorf("etcd does not start: %w", err)
}
