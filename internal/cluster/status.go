package cluster

import (
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// A Status describes the state of etcd and this node's share of the ring. It comes from cached data, so it is cheap to
// get but may be a few seconds old.
type Status struct {
	IsVoter   bool    // this node runs an etcd, and that etcd has not failed
	Voters    []Voter // the nodes that run etcd, sorted by name
	HasLeader bool
	Revision  int64
	Size      int64   // size of etcd's database in bytes; a non-voter reports a voter's size
	Full      bool    // etcd accepts no changes, because its database reached the quota
	Alarms    []Alarm // all active alarms, including that of the quota

	Starting          bool // this node started a moment ago, so it is normal that there is no leader yet
	Connected         bool // this node has read the cluster state from etcd and is watching for changes
	WatchRestarts     uint64
	LastError         error         // why Connected is false; nil while connected
	Failed            error         // why this node's etcd is down, or nil
	FailedPermanently bool          // this node's etcd failed, and stays down until the node restarts
	HasFiles          bool          // this node has an etcd to run, even if that has failed
	NextTry           time.Duration // time until this node's etcd is restarted; 0 if no restart is scheduled
	Tries             uint64        // number of attempts to restart etcd
	Lease             time.Duration // time left on the etcd lease that shows this node is alive; 0 if none

	Unregistered bool     // this node has new addresses, which etcd has not recorded yet
	GuardGaps    []string // a line for each guard, such as tokens, that only some nodes have
	OldReleases  []string // names of the members whose release keeps voters from being replaced
	VotersDiffer bool     // this node has found a damaged voter, but raises no alarm because of OldReleases

	Members    int
	Epoch      uint64 // epoch of the ring table in use; 0 before the first table
	Partitions int    // number of partitions in that table
	Primary    int    // partitions for which this node is first in preference order
	Replicas   int    // partitions that this node holds, but not as primary

	ExpectedPrimary, ExpectedReplicas float64 // ideal values of Primary and Replicas, given weights and zones
}

// startupGracePeriod begins when this node starts. During this period, it is normal for etcd to have no leader.
const startupGracePeriod = 10 * time.Second

// Problem describes any problem that blocks or threatens changes to the membership and the ring. The result is one line
// that includes the remedy, or "" if there is no problem.
func (s Status) Problem() string {
	var healthy, unhealthy []string
	for _, v := range s.Voters {
		if v.Healthy {
			healthy = append(healthy, v.Name)
		} else {
			unhealthy = append(unhealthy, v.Name)
		}
	}
	var parts []string
	switch {
	case s.Failed == nil:
	case s.FailedPermanently:
		parts = append(parts, fmt.Sprintf("this node's etcd has failed (%v): check its disk, then start the node again; if that does not help, 'estorajed status' has the command", s.Failed))
	default:
		parts = append(parts, fmt.Sprintf("this node's etcd does not run (%v): fix the cause, and etcd restarts by itself; next try in %v", s.Failed, s.NextTry.Round(time.Second)))
	}
	switch {
	case len(s.Voters) > 0 && !s.HasLeader && s.Starting:
		parts = append(parts, "etcd is starting")
	case len(s.Voters) > 0 && !s.HasLeader:
		parts = append(parts, fmt.Sprintf("etcd has no quorum, %d of %d voters are healthy (unhealthy: %s): start the unhealthy voters, or repair the network", len(healthy), len(s.Voters), strings.Join(unhealthy, ", ")))
	case len(s.Alarms) > 0:
		for _, a := range s.Alarms {
			parts = append(parts, a.problem())
		}
		parts = slices.Compact(parts) // each voter raises its own NOSPACE
		if len(s.OldReleases) > 0 && slices.ContainsFunc(s.Alarms, func(a Alarm) bool { return a.is(pb.AlarmType_CORRUPT) }) {
			parts = slices.Insert(parts, 0, finishUpgrade(s.OldReleases))
		}
	case s.VotersDiffer:
		parts = append(parts, errVotersDiffer.Error(), finishUpgrade(s.OldReleases))
	case !s.Connected && s.LastError != nil:
		parts = append(parts, fmt.Sprintf("etcd cannot be watched for changes (%v): check the voters and the network", s.LastError))
	}
	if s.Unregistered && len(parts) > 0 && !s.Starting {
		parts = append(parts, "the other nodes cannot use this node's new address until etcd records it; "+MovedHint)
	}
	if len(parts) == 0 {
		return ""
	}
	return strings.Join(parts, "; ") + "; members and ring do not change meanwhile"
}

// state holds the data behind Status, and the data that a Cluster needs to process the next change from etcd.
type state struct {
	view              View
	intent            Intent
	candidate         candidate
	revision          int64 // highest revision among the etcd keys when Config.OnViewChange was last called
	keys              int   // number of etcd keys when Config.OnViewChange was last called
	connected         bool
	watchRestarts     uint64
	lastError         error
	failed            error
	failedPermanently bool
	nextTry           time.Time
	tries             uint64
	leaseExpiry       time.Time
	leaseLossReported bool // the lease is lost, and Events.LeaseLost has already been called
	guardGaps         []string
	votersDiffer      bool
	replicas          int
	primary           int
	expected          float64 // how many partitions this node should hold in all, given weights and zones
}

// Status returns the current status.
func (c *Cluster) Status() Status {
	s := Status{Starting: time.Since(c.started) < startupGracePeriod}
	etcd := c.monitor.status()
	s.Voters, s.Revision, s.Size, s.Full, s.Alarms = etcd.voters, etcd.revision, etcd.size, etcd.full, etcd.alarms
	s.HasLeader = slices.ContainsFunc(s.Voters, func(v Voter) bool { return v.Leader || v.Healthy }) // a healthy voter knows a leader
	if embedded := c.localEtcd().running(); embedded != nil {
		s.IsVoter = true
		s.HasLeader = s.HasLeader || embedded.Server.Leader() != 0 // a poll that times out proves nothing
		s.Size = embedded.Server.Backend().Size()
	}
	s.OldReleases, s.HasFiles = c.oldReleases(), c.localEtcd() != nil
	if self, known := c.self(); known {
		_, s.Unregistered = c.Locate(self)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	st := &c.state
	s.GuardGaps, s.VotersDiffer = st.guardGaps, st.votersDiffer && len(s.OldReleases) > 0
	s.Connected, s.WatchRestarts, s.LastError = st.connected, st.watchRestarts, st.lastError
	s.Failed, s.FailedPermanently, s.Tries = st.failed, st.failedPermanently, st.tries
	if s.Failed != nil && !s.FailedPermanently {
		s.NextTry = max(0, time.Until(st.nextTry))
	}
	s.Lease = max(0, time.Until(st.leaseExpiry))
	s.Members = len(st.view.Members)
	if t := st.view.Table; t != nil {
		s.Epoch, s.Partitions, s.Primary, s.Replicas = t.Epoch, len(t.Sets), st.primary, st.replicas
		s.ExpectedPrimary = st.expected / float64(min(st.view.Settings.Replicas, len(st.view.Members)))
		s.ExpectedReplicas = st.expected - s.ExpectedPrimary
	}
	return s
}

// wantedCandidate returns the node that has been chosen as the next voter; see autopilot.go.
func (c *Cluster) wantedCandidate() candidate {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state.candidate
}

func (c *Cluster) view() View {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state.view
}

// setView makes v the current view.
func (c *Cluster) setView(v View) {
	var self ring.NodeID
	for _, m := range v.Members {
		if m.Name == c.config.Name {
			self = m.Node
		}
	}
	primary, replicas := countHeld(v.Table, self)
	expected := 0.0
	if v.Table != nil {
		expected = ring.ExpectedShares(c.Intent().RingMembers(v.Members), v.Settings.Replicas, len(v.Table.Sets))[self]
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state.view, c.state.primary, c.state.replicas, c.state.expected = v, primary, replicas, expected
	c.state.guardGaps = describeGaps(c.guarded(v.Members))
}

// countHeld counts the partitions that node holds as primary, and those that it holds as a non-primary replica.
func countHeld(t *ring.Table, node ring.NodeID) (primary, replicas int) {
	if t == nil {
		return 0, 0
	}
	for _, s := range t.Sets {
		switch {
		case len(s.Current) > 0 && s.Current[0] == node:
			primary++
		case slices.Contains(slices.Collect(s.Members()), node):
			replicas++
		}
	}
	return primary, replicas
}

// updateRevision records the revision and the number of etcd keys, and reports whether either has changed since the
// last call.
func (c *Cluster) updateRevision(revision int64, keys int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.state.revision == revision && c.state.keys == keys {
		return false
	}
	c.state.revision, c.state.keys = revision, keys
	return true
}

// watchEstablished records that the cluster state was read from etcd and the watch is starting.
func (c *Cluster) watchEstablished() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state.connected, c.state.lastError = true, nil
}

// watchLost records that the watch broke, or could not be started. It calls Events.WatchLost only once per outage.
func (c *Cluster) watchLost(cause error) {
	c.mu.Lock()
	wasConnected := c.state.connected
	first := c.state.lastError == nil
	c.state.connected, c.state.lastError = false, cause
	if wasConnected {
		c.state.watchRestarts++
	}
	c.mu.Unlock()
	if first && c.config.Events.WatchLost != nil {
		c.config.Events.WatchLost(cause)
	}
}

// etcdFailed records why this node's etcd is down. retryDelay is the time until the restart, or 0 if etcd will not be
// restarted. A repeated cause is reported only once.
func (c *Cluster) etcdFailed(cause error, retryDelay time.Duration) {
	c.mu.Lock()
	st := &c.state
	reported := st.failed != nil && st.failed.Error() == cause.Error() && st.failedPermanently == (retryDelay == 0)
	st.failed, st.failedPermanently, st.nextTry = cause, retryDelay == 0, time.Now().Add(retryDelay)
	c.mu.Unlock()
	switch {
	case reported:
	case retryDelay == 0 && c.config.Events.FailedPermanently != nil:
		c.config.Events.FailedPermanently(cause)
	case retryDelay > 0 && c.config.Events.Failed != nil:
		c.config.Events.Failed(cause, retryDelay)
	}
}

// etcdFailure returns why this node's etcd does not run, and whether the failure is permanent. The error is nil while
// etcd runs.
func (c *Cluster) etcdFailure() (err error, permanent bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state.failed, c.state.failedPermanently
}

// etcdRetried counts an attempt to start etcd again.
func (c *Cluster) etcdRetried() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state.tries++
}

// etcdRecovered records that this node's etcd runs.
func (c *Cluster) etcdRecovered(tries int) {
	c.mu.Lock()
	failed := c.state.failed != nil
	c.state.failed = nil
	c.mu.Unlock()
	if failed && c.config.Events.Recovered != nil {
		c.config.Events.Recovered(tries)
	}
}

func (c *Cluster) leaseHeld(until time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state.leaseExpiry, c.state.leaseLossReported = until, false
}

// leaseLost calls Events.LeaseLost, unless it has already done so since the lease was last held.
func (c *Cluster) leaseLost(cause error) {
	c.mu.Lock()
	first := !c.state.leaseLossReported
	c.state.leaseLossReported = true
	c.mu.Unlock()
	if first && c.config.Events.LeaseLost != nil {
		c.config.Events.LeaseLost(cause)
	}
}
