package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/server/v3/embed"

	"github.com/estorajed/estorajed/internal/base/sleep"
)

// Bounds of the exponential backoff between restarts of etcd. The backoff resets once etcd has run for restartWaitMax.
const (
	restartWaitMin = 5 * time.Second
	restartWaitMax = 5 * time.Minute
)

// A supervisor runs this node's etcd, and restarts it after a retryable failure.
//
// etcd trusts its files, and cannot retract what it told the other voters (the nodes that run etcd). So a restart is
// safe only if the files hold the previous run's whole state, and that run has fully ended. These rules ensure both:
//
//   - etcd is never restarted after a failed sync. The kernel may have dropped the write, but kept its pages in the
//     cache, marked clean. A new etcd would read data that no disk holds, treat it as durable, and acknowledge it to
//     the other voters. So an operator must check the disk first. Any error that might come from a sync counts as a
//     failed sync (see retryable). This includes errors from closing etcd after an earlier failure.
//   - All files are synced before each start. They may hold data that the last etcd wrote but did not sync, and the new
//     etcd would treat that data as durable.
//   - Nothing else may hold locks on the files. When etcd fails while it serves, some of its goroutines may run
//     forever. While they hold the lock on the write-ahead log (WAL), they may still vote. While they hold the lock on
//     the database, they may still write to it. So before each start, the supervisor checks that nobody holds these
//     locks.
//   - The files must be those that etcd's last run left. For the first run, they must be those that the node found at
//     startup. An operator who replaces the files must restart the node. The new files may be an outdated copy, and the
//     node checks that with its peers at startup.
//   - Some failures are never retried: damaged files, a panic, an interrupted first start, and removal from etcd's
//     members.
type supervisor struct {
	cluster     *Cluster
	joinMembers string                                              // etcd's members; "" unless joining a running etcd
	expelled    atomic.Bool                                         // this etcd was removed, or failed to join
	runEtcd     func(ctx context.Context, onStarted func()) failure // runServer, except in tests

	ctx    context.Context // canceled by supervisor.stop
	cancel context.CancelFunc
	done   chan struct{} // closed once etcd will not be restarted again

	mu       sync.Mutex // guards the fields below
	started  bool       // start was called
	reserved *ports     // listeners that reserve etcd's ports until its first start
	current  *server
	files    []string // etcd's WAL files, as found at startup or after etcd's last run
	lastErr  error    // why etcd's previous run ended; nil until a run has ended
}

// A failure says why etcd is down, and whether a restart may be tried.
type failure struct {
	err       error
	retryable bool
}

func newSupervisor(c *Cluster, p ports) *supervisor {
	s := &supervisor{cluster: c, reserved: &p, done: make(chan struct{})}
	// Ignoring an error from walFiles is safe. s.files then stays empty, so precheck treats any WAL files that it finds
	// as replaced, and etcd does not start.
	s.files, _ = walFiles(c.config.Dir)
	s.runEtcd = s.runServer
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// start starts etcd in the background. Only the first call has an effect.
func (s *supervisor) start() {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.started || s.ctx.Err() != nil {
		return
	}
	s.started = true
	go s.run()
}

// run starts and restarts etcd, until stop is called or a failure is not retryable.
func (s *supervisor) run() {
	defer close(s.done)
	wait := restartWaitMin
	for tries := 0; ; tries++ {
		var began time.Time
		f := s.runEtcd(s.ctx, func() {
			began = time.Now()
			s.cluster.etcdRecovered(tries)
		})
		switch {
		case s.ctx.Err() != nil:
			return
		case errors.Is(f.err, errNotMember), s.joinMembers != "" && began.IsZero():
			// Either this node's etcd is no longer a member, or it failed while joining and has never voted.
			s.expelled.Store(true)
			return
		case !f.retryable:
			s.cluster.etcdFailed(f.err, 0)
			return
		case !began.IsZero() && time.Since(began) >= restartWaitMax:
			wait, tries = restartWaitMin, 0
		}
		s.cluster.etcdFailed(f.err, wait)
		if sleep.For(s.ctx, wait) != nil {
			return
		}
		s.cluster.etcdRetried()
		wait = min(2*wait, restartWaitMax)
	}
}

// runServer starts etcd if precheck passes, and waits until etcd fails. If ctx ends first, the result does not matter.
func (s *supervisor) runServer(ctx context.Context, onStarted func()) failure {
	c := s.cluster.config
	p, err := s.ports(ctx)
	if err != nil {
		return failure{err, true}
	}
	if f := s.precheck(); f.err != nil {
		p.close()
		return f
	}
	hadFiles := hasFiles(c.Dir)
	server := newServer(c, s.cluster.voters, s.joinMembers, p, s.cluster.monitor.checkClusterID)
	if !s.setCurrent(server) {
		p.close()
		return failure{}
	}
	server.start()
	select {
	case <-ctx.Done():
		return failure{}
	case <-server.up:
		preallocate(c.Dir)
		onStarted()
	case <-server.down:
	}
	select {
	case <-ctx.Done():
		return failure{}
	case <-server.down:
	}
	final := server.currentState()
	files, err := walFiles(c.Dir)
	if err != nil {
		return failure{err: errors.Join(final.err, err)}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastErr, s.files = final.err, files
	firstStartFailed := !hadFiles && server.currentState().etcd == nil
	return failure{final.err, !firstStartFailed && retryable(final.err)}
}

// ports returns the reserved listeners on the first call, and opens new ones on later calls.
func (s *supervisor) ports(ctx context.Context) (ports, error) {
	s.mu.Lock()
	reserved := s.reserved
	s.reserved = nil
	s.mu.Unlock()
	if reserved != nil {
		return *reserved, nil
	}
	return openPorts(ctx, s.cluster.config)
}

// precheck returns why etcd must not start now, or the zero failure.
func (s *supervisor) precheck() failure {
	if f := s.checkLeftovers(); f.err != nil {
		return f
	}
	dir := s.cluster.config.Dir
	if err := syncFiles(dir); err != nil {
		return failure{fmt.Errorf("etcd's files cannot be synced: %w", err), retryable(err)}
	}
	if err := checkSpace(dir); err != nil {
		return failure{err, true}
	}
	if err := checkDatabase(s.cluster.config); err != nil {
		return failure{err: fmt.Errorf("etcd's database is damaged: %w", err)}
	}
	return failure{}
}

// checkLeftovers returns a failure if etcd's files may not be durable, are still locked, or were replaced.
func (s *supervisor) checkLeftovers() failure {
	dir := s.cluster.config.Dir
	s.mu.Lock()
	expected, lastErr, last := s.files, s.lastErr, s.current
	s.mu.Unlock()
	if last != nil {
		if closeErr := last.currentState().closeErr; closeErr != nil {
			return failure{err: fmt.Errorf("%w; and, while etcd was being closed, %w", lastErr, closeErr)}
		}
	}
	files, err := walFiles(dir)
	if err != nil {
		return failure{err, true}
	}
	name, err := findLocked(dir)
	if err != nil {
		return failure{err, true}
	}
	switch {
	case name != "" && lastErr == nil:
		return failure{fmt.Errorf("%s is locked by another process: stop that process", name), true}
	case name != "":
		return failure{fmt.Errorf("%s is locked by leftover goroutines of the failed etcd (%w): if the lock persists, start the node again", name, lastErr), true}
	case !slices.Equal(files, expected):
		return failure{err: fmt.Errorf("the files in %s are not those expected: they were replaced after this node started or after its etcd last failed", dir)}
	}
	return failure{}
}

// setCurrent records the current server. It returns false instead if the supervisor has been stopped.
func (s *supervisor) setCurrent(server *server) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return false
	}
	s.current = server
	return true
}

func (s *supervisor) server() *server {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current
}

// running returns the running etcd, or nil if there is none.
func (s *supervisor) running() *embed.Etcd {
	if s == nil {
		return nil
	}
	if server := s.server(); server != nil {
		return server.running()
	}
	return nil
}

// closing reports whether etcd is being stopped, or has failed.
func (s *supervisor) closing() bool {
	if s == nil {
		return false
	}
	server := s.server()
	return s.ctx.Err() != nil || server != nil && server.currentState().closing()
}

// stop closes the running etcd and prevents restarts.
func (s *supervisor) stop() {
	s.mu.Lock()
	s.cancel()
	started, reserved, server := s.started, s.reserved, s.current
	s.reserved = nil
	s.mu.Unlock()
	if reserved != nil {
		reserved.close()
	}
	if server != nil {
		server.stop()
	}
	if started {
		waitClosed(stopTimeout, s.done)
	}
}
