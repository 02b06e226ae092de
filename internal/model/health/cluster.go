package health

import (
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// A Report is what a node says of itself. Every answer to a heartbeat carries it.
type Report struct {
	Ready bool          // the node takes requests
	Epoch uint64        // epoch of the node's ring table
	Clock register.Time // time of the node's hybrid logical clock
	State State

	Stored, Bound register.Time // see replica.ClockReport

	Policy, SavedPolicy uint64 // serials of the policy that the node obeys, and of the one on its disk

	Full        bool            // the node's disk has no room for writes
	Incomplete  ring.Partitions // see ring.Condition
	Damaged     ring.Partitions // see ring.Condition
	Unreachable []ring.NodeID   // the members that the node cannot reach
	Behind      []ring.NodeID   // the members that have yet to receive writes that they missed, from this node
	Lossy       []ring.NodeID   // the members that the node's large packets do not reach

	Lags map[ring.NodeID]time.Duration // by member: the age of the oldest write that the node has yet to bring there
	At   time.Time                     // by the receiver's clock, the report is no older than this; zero before the first heartbeat

	Remoteness time.Duration // the median round trip to the node's peers
	SlowSync   time.Duration // how long a sync of its journal takes; 0 unless that is slow

	Paths      []Path
	SyncTime   time.Duration // how long its disk has lately taken for a sync; unlike SlowSync, without the queue
	Pause      time.Duration // for how long its process has just stood still; 0 unless that was long
	RepairIdle time.Duration // for how long it has had incomplete or damaged copies, and mended nothing

	// Releases before 0.7 leave these out.
	Delay         time.Duration            // how long its work has lately waited for a processor, on average
	NoDescriptors bool                     // it cannot open files
	DiskError     string                   // the system's error by which its disk has failed
	Requests      Requests                 // see RequestWindow.Add
	Dropouts      map[ring.NodeID]Dropouts // by member; the times are by the receiver's clock
}

// condition returns the condition of a node that is up, and has sent this report.
func (r Report) condition() ring.Condition {
	if r.State.UnfitCause() != "" {
		return ring.Condition{} // its copies give no answers, as if it were down
	}
	c := ring.Condition{Up: true, ReadOnly: r.Full || r.State == ReadOnly, Incomplete: r.Incomplete, Damaged: r.Damaged}
	if !r.Ready && r.State == Serving { // see Facts.OldTable
		c.StuckAt = r.Epoch
	}
	return c
}

// A Cluster holds the facts of a cluster, as one node sees it.
type Cluster struct {
	Self      ring.NodeID
	Now       time.Time
	Table     *ring.Table
	Replicas  int                      // the setting
	MaxVoters int                      // the setting
	Members   []ring.Member            // with the operator's drains and weights
	Forgotten []string                 // nodes that were given up, and have no successor
	Reports   map[ring.NodeID]Report   // of the members that are up
	Name      func(ring.NodeID) string // also knows former members
	Faults    []Fault                  // see Diagnose
	Asked     time.Time                // unless it is zero, a node is behind while it may lack any write from before; see Cluster.Behind
}

func (c Cluster) member(node ring.NodeID) (m ring.Member, found bool) {
	if i := slices.IndexFunc(c.Members, func(m ring.Member) bool { return m.ID == node }); i >= 0 {
		return c.Members[i], true
	}
	return m, false
}

func (c Cluster) isUp(node ring.NodeID) bool {
	_, up := c.Reports[node]
	return up
}

func (c Cluster) conditions() map[ring.NodeID]ring.Condition {
	conditions := make(map[ring.NodeID]ring.Condition, len(c.Reports))
	behind := c.Behind()
	for id, r := range c.Reports {
		condition := r.condition()
		condition.Behind = behind[id]
		conditions[id] = condition
	}
	return conditions
}

// Names returns the names of nodes, in their order.
func (c Cluster) Names(nodes []ring.NodeID) []string {
	names := make([]string, len(nodes))
	for i, node := range nodes {
		names[i] = c.Name(node)
	}
	return names
}

// list names nodes in a sentence.
func (c Cluster) list(nodes []ring.NodeID) string {
	return strings.Join(slices.Sorted(slices.Values(c.Names(nodes))), ", ")
}

// Join makes one sentence of the clauses that are not empty.
func Join(clauses ...string) string {
	return strings.Join(slices.DeleteFunc(clauses, func(text string) bool { return text == "" }), "; ")
}
