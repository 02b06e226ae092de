package apitypes

import (
	"time"

	"github.com/estorajed/estorajed/internal/model/health"
)

// A Status is the response body of /_cluster_status: the cluster as this node sees it.
type Status struct {
	Cluster        string `json:"cluster"`
	Node           string `json:"node"` // the node that answers
	Epoch          uint64 `json:"epoch"`
	Partitions     int    `json:"partitions"`
	Replicas       int    `json:"replicas"`            // number of copies of the least replicated partition
	WantedReplicas int    `json:"configured_replicas"` // the setting -replicas

	// The verdict; see ring.Health. Each partition is counted under its worst state.
	Verdict     string `json:"verdict"` // one sentence
	Degraded    int    `json:"degraded_partitions"`
	Damaged     int    `json:"damaged_partitions"`
	ReadOnly    int    `json:"read_only_partitions"`
	Unavailable int    `json:"unavailable_partitions"`
	Complete    int    `json:"complete_copies"`     // reachable complete copies of the worst partition
	Survives    int    `json:"failures_survived"`   // further nodes that may fail, whichever they are
	Outlook     string `json:"outlook,omitempty"`   // when the missing copies will be back
	ZoneRisk    string `json:"zone_risk,omitempty"` // set if the loss of one zone would stop keys from being served

	Findings []Finding `json:"findings"`      // all that needs attention, the most urgent first; nil in releases before 0.7
	Time     time.Time `json:"time,omitzero"` // of the answer, by the clock that has dated the findings

	// What findings are made from, beside the other fields.
	Faults    []health.Fault `json:"faults"`                    // the half-broken nodes; nil in releases before 0.6
	Problems  []Problem      `json:"problems,omitempty"`        // those that only the answering node can tell
	Warnings  []string       `json:"warnings,omitempty"`        // about other clusters; whole sentences, with what to do
	Forgotten []string       `json:"forgotten_nodes,omitempty"` // set if the members are too few to hold their copies

	Waiting   string     `json:"waiting,omitempty"`
	Members   []Member   `json:"members"`
	Moves     []string   `json:"moves"` // one line per moving partition, and one per node that is filling its copies
	Rebalance *Rebalance `json:"rebalance,omitempty"`
	Etcd      Etcd       `json:"etcd"`
	Repair    *Repair    `json:"repair,omitempty"` // the answering node's repair state
	Tokens    string     `json:"tokens,omitempty"` // hash of the answering node's file of client tokens
	Rules     string     `json:"rules,omitempty"`  // hash of its rules for prefixes; empty in a release without quotas
	Policy    uint64     `json:"policy,omitempty"` // serial of the cluster's tokens and rules, if it holds them
	// Exposed says whether other machines may use the answering node without a token or a certificate. Older releases
	// leave it out.
	Exposed   *bool       `json:"exposed,omitempty"`
	Own       OwnSettings `json:"own,omitzero"`
	CA        string      `json:"ca,omitempty"`               // as sha256:HEX, if the nodes sign their own certificates
	Secret    string      `json:"secret,omitempty"`           // the state of its file of -secret, if it has that setting
	Upkeep    *Upkeep     `json:"upkeep,omitempty"`           // nil in releases before 0.6, and while the cluster forms
	Restoring bool        `json:"restoring,omitempty"`        // clients get 503 until a backup is loaded
	Prefixes  []Prefix    `json:"prefixes,omitempty"`         // those that the client's token may read
	Largest   []Folder    `json:"largest_prefixes,omitempty"` // on the answering node's disk, while that is full

	Stale bool `json:"-"` // a remembered status, too old to show that the nodes' tokens or rules differ
}

// The values of Status.Secret.
const (
	SecretCurrent    = "current"
	SecretChanged    = "changed" // the file has another CA than the node
	SecretUnreadable = "unreadable"
)

// Repair says how a node's copies compare with those of the others.
type Repair struct {
	Digest     string       `json:"digest"` // hash of all local copies; equal on nodes that hold the same data
	CatchingUp bool         `json:"catching_up"`
	Peers      []PeerCopies `json:"peers"`
}

// PeerCopies says how a node's copies compare with another node's.
type PeerCopies struct {
	Name      string `json:"name"`
	OwedKeys  int    `json:"owed_keys"`            // keys whose writes the peer missed and has not received yet
	OwedGrows bool   `json:"owed_grows,omitempty"` // the peer is up, but misses writes faster than it catches up
	Differing int    `json:"differing_partitions"` // partitions that differed at the last comparison
	// AgreedSeconds is the time since the copies of both nodes last matched. It is 0 until the first match after the
	// peer came up.
	AgreedSeconds float64 `json:"agreed_seconds,omitempty"`
}

// A Member describes one node in a Status. UpSeconds, Expected, Storage, Requests and Traffic are set only for the
// answering node.
type Member struct {
	Node
	State       health.State `json:"state"`
	Ready       bool         `json:"ready"`
	Reason      string       `json:"reason,omitempty"`     // why it is not ready
	UpSeconds   float64      `json:"up_seconds,omitempty"` // since its process started
	DownSeconds float64      `json:"down_seconds,omitempty"`
	Weight      float64      `json:"weight"`
	Drained     bool         `json:"drained,omitempty"`   // a drain or a removal is in effect
	Leaving     bool         `json:"leaves,omitempty"`    // the node is being removed from the cluster
	Full        bool         `json:"full,omitempty"`      // its disk refuses writes for lack of space
	GaveBack    bool         `json:"gave_back,omitempty"` // it is drained because its disk filled up while it joined
	Zone        string       `json:"zone,omitempty"`
	Version     string       `json:"version"`
	Release     string       `json:"release,omitempty"`  // such as "0.3"; the releases before 0.4 do not send it
	Start       uint64       `json:"start"`              // how often the node has started on its current data directory
	Epoch       uint64       `json:"epoch,omitempty"`    // epoch of the node's ring table
	EtcdURL     string       `json:"etcd_url,omitempty"` // as in -initialCluster

	CertificateExpires string          `json:"certificate_expires,omitempty"` // RFC 3339; empty without TLS
	DiskError          string          `json:"disk_error,omitempty"`          // see health.Report
	LookupFails        bool            `json:"lookup_fails,omitempty"`        // the answering node cannot resolve its name
	Recent             health.Requests `json:"recent_requests,omitzero"`      // set only while they fail or are slow

	Partitions int      `json:"partitions"`                      // partitions that the node holds
	Incomplete int      `json:"incomplete_partitions,omitempty"` // those of them that it is still filling
	Primary    int      `json:"primary"`                         // partitions whose first replica is this node
	Expected   float64  `json:"expected_partitions,omitempty"`   // the node's fair share of partitions
	Storage    *Storage `json:"storage,omitempty"`               // the node's disk
	Requests   uint64   `json:"requests_total,omitempty"`        // requests for keys since startup
	Traffic    *Traffic `json:"traffic,omitempty"`
}

// Storage is the state of a node's disk.
type Storage struct {
	Keys       int64 `json:"keys"`
	Tombstones int64 `json:"tombstones"`
	Bytes      int64 `json:"bytes"`
	FreeBytes  int64 `json:"free_bytes"`
	SizeBytes  int64 `json:"size_bytes"`

	RefusedBytes int64 `json:"refused_bytes,omitempty"` // the disk has refused a value of this length, and has no room for it

	Index *Index `json:"index,omitempty"` // nil if the node's release has no index
}

// Index is the state of a node's sorted index of keys. The node takes part in lists only while it is ready.
type Index struct {
	Ready    bool    `json:"ready"`
	Progress float64 `json:"progress"`         // of the build, from 0 to 1
	Reason   string  `json:"reason,omitempty"` // why the index is being built, or what holds the build up
	Bytes    int64   `json:"bytes"`
}

// Etcd is the state of etcd, as seen by the answering node.
type Etcd struct {
	IsVoter   bool           `json:"votes"` // the answering node is a voter
	Voters    []health.Voter `json:"voters"`
	HasLeader bool           `json:"has_leader"`
	Connected bool           `json:"connected"` // the answering node has a working watch on etcd
	Problem   string         `json:"trouble,omitempty"`
	Alarms    []string       `json:"alarms,omitempty"`  // such as "CORRUPT for node_2"
	Failure   string         `json:"failure,omitempty"` // set if the answering node's etcd stays down: EtcdBroken or EtcdGone
	Revision  int64          `json:"revision"`
	Bytes     int64          `json:"bytes"`
}

// The values of Etcd.Failure.
const (
	EtcdBroken = "broken" // it cannot run with its files
	EtcdGone   = "gone"   // its files are missing
)

// Rebalance is the progress of moving partitions between nodes, and of filling their copies.
type Rebalance struct {
	Decider         string     `json:"decides"`                    // the node that starts and completes moves
	Hold            string     `json:"hold,omitempty"`             // "paused", "canceled", or empty
	Left            int        `json:"partitions_left"`            // partitions that still have to move, or to be filled
	Done            int        `json:"partitions_done"`            // partitions finished since this rebalancing began
	ExpectedSeconds float64    `json:"expected_seconds,omitempty"` // estimated time remaining; 0 if unknown
	WaitReason      string     `json:"waits,omitempty"`            // why no new move can start right now
	Transfers       []Transfer `json:"transfers,omitempty"`        // the partitions that are left, by pairs of nodes
}

// A Transfer sums up the partitions that one node has yet to take over from another, begun or not.
type Transfer struct {
	From       string `json:"from,omitempty"` // empty if no node gives these partitions up
	To         string `json:"to,omitempty"`   // empty if the partitions go on with fewer copies
	Partitions int    `json:"partitions"`
	Reason     string `json:"reason"`
	WaitReason string `json:"waits,omitempty"`
	InPlace    bool   `json:"-"` // the node only fills copies that it holds already
}

// Invites reports whether machines join with 'estorajed invite'.
func (s Status) Invites() bool { return s.CA != "" && s.Policy != 0 }
