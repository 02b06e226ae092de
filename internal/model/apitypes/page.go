package apitypes

import (
	"slices"

	"github.com/estorajed/estorajed/internal/model/health"
)

// Grants is the response body of /_token: what the request's token may do.
type Grants struct {
	Required     bool     `json:"required"` // the node has a token file
	Name         string   `json:"name,omitempty"`
	Read         []string `json:"read"` // prefixes of keys, encoded like ListEntry.Path; "" stands for all keys
	Write        []string `json:"write"`
	Metrics      bool     `json:"metrics"` // /metrics and /_requests are allowed
	Admin        bool     `json:"admin"`
	MaxValueSize int64    `json:"max_value_size"` // in bytes
}

// An Overview is the response body of /_overview: what `estorajed status` shows, with advice and the ring.
type Overview struct {
	Status
	Members       []OverviewMember `json:"members"`         // sorted by name
	Moves         []string         `json:"moves,omitempty"` // hides Status.Moves, which Ring replaces
	Headline      string           `json:"headline"`        // the verdict in a few words
	Summary       []string         `json:"summary"`         // the verdict, followed by all else that needs attention
	Severity      string           `json:"severity"`        // one of the Severity constants
	EtcdSummary   string           `json:"etcd_summary"`
	RingSummary   string           `json:"ring_summary"`
	BackupSummary string           `json:"backup_summary"`
	Advice        []Advice         `json:"advice"`
	Ring          []RingSpan       `json:"ring"` // in the order of the partitions

	Links []health.LinkState `json:"links"` // from each node that this one reaches

	Timeline *Timeline `json:"timeline,omitempty"` // only if the request asks for it
}

// An OverviewMember is a Member, with what that node says of itself.
type OverviewMember struct {
	Member
	Missed      int    `json:"missed_keys"` // keys whose writes the node has yet to receive
	CatchingUp  bool   `json:"catching_up"`
	StateText   string `json:"state_text"`
	VersionText string `json:"version_text"`
}

// Traffic counts a node's requests for keys since its start.
type Traffic struct {
	At       float64  `json:"at"` // when they were counted, in seconds on the node's monotonic clock
	Requests uint64   `json:"requests"`
	Errors   uint64   `json:"errors"`  // 5xx and 429
	Latency  []Bucket `json:"latency"` // cumulative; slower requests are in no bucket
}

// A Bucket counts the requests that took at most Seconds.
type Bucket struct {
	Seconds float64 `json:"le"`
	Count   uint64  `json:"count"`
}

// A RingSpan describes neighbouring partitions that are alike.
type RingSpan struct {
	Owners  []string `json:"owners"`            // in preference order
	Next    []string `json:"next,omitempty"`    // the owners after the move; set only while the partitions move
	Missing []string `json:"missing,omitempty"` // the owners whose copies the verdict does not count
	State   string   `json:"state,omitempty"`   // degraded, damaged, read_only or unavailable; empty if healthy
	Count   int      `json:"count"`
}

// RecentRequests is the response body of /_requests.
type RecentRequests struct {
	Node        string    `json:"node"`
	SlowSeconds float64   `json:"slow_seconds"`      // a request that takes longer is slow; long values get more time
	Capacity    int       `json:"capacity"`          // the most requests that the node keeps
	Requests    []Request `json:"requests"`          // newest first
	Missing     []string  `json:"missing,omitempty"` // the nodes that have not answered, if all were asked
}

// WithoutClients returns r without the clients' addresses.
func (r RecentRequests) WithoutClients() RecentRequests {
	r.Requests = slices.Clone(r.Requests)
	for i := range r.Requests {
		r.Requests[i].Client = ""
	}
	return r
}

// A Request describes a request that was slow, has failed or was refused. It never holds a key.
type Request struct {
	Time        string  `json:"time"` // when it ended; RFC 3339 with milliseconds
	Node        string  `json:"node"` // that has answered it
	Method      string  `json:"method"`
	Route       string  `json:"route"`
	KeyHash     string  `json:"key_hash,omitempty"` // as in the log
	Token       string  `json:"token,omitempty"`    // its name
	Status      int     `json:"status"`
	Seconds     float64 `json:"seconds"`
	Slow        bool    `json:"slow"`
	Coordinator string  `json:"coordinator,omitempty"`
	TraceID     string  `json:"trace_id,omitempty"`
	Error       string  `json:"error,omitempty"`
	Client      string  `json:"client,omitempty"` // its address; only for admins
	Steps       []Step  `json:"steps,omitempty"`  // of a slow request, longest first
}

// A Step is a part of a request's time.
type Step struct {
	Name      string   `json:"name"`
	Seconds   float64  `json:"seconds"`
	WaitedFor []string `json:"waited_for,omitempty"` // nodes; set only if the step took a tenth of the time or more
}
