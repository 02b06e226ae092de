// Package apitypes holds the JSON bodies of the HTTP API. It imports nothing, so a client needs none of the server's
// code. The names of the fields are released: they may be added to, but never changed.
package apitypes

// A Node is a member of the cluster that serves the API.
type Node struct {
	ID      uint32 `json:"id"`
	Name    string `json:"name"`
	Address string `json:"address"`          // host:port of its API
	Scheme  string `json:"scheme,omitempty"` // "https", or "" for http
}

// Placement describes a key's partition and replicas.
type Placement struct {
	Partition int    `json:"partition"`
	Epoch     uint64 `json:"epoch"`              // version of the table that assigns partitions to nodes
	Replicas  []Node `json:"replicas"`           // in preference order
	Copies    []Copy `json:"copies,omitempty"`   // in the order of Replicas; set only for ?copies=true
	KeyHash   string `json:"key_hash,omitempty"` // as in the log; set only for clients that may read /_requests
}

// A Copy describes one replica's copy of a key.
type Copy struct {
	Node    string `json:"node"`
	State   string `json:"state"`            // value, deleted, none, damaged or unknown
	Reason  string `json:"reason,omitempty"` // why the state is damaged or unknown
	ETag    string `json:"etag,omitempty"`   // the same on all replicas that hold the same version
	Bytes   int64  `json:"bytes,omitempty"`
	Type    string `json:"content_type,omitempty"`
	Time    string `json:"written,omitempty"` // time of the write, by the nodes' clocks
	Expires string `json:"expires,omitempty"` // the deadline, RFC 3339; empty if the value never expires
}

// TTLHeader is set on the answers to reads and writes of a value that expires. It holds the seconds that are left,
// rounded, and at least 1.
const TTLHeader = "Estorajed-Ttl"

// A Result is the body of a successful probe or admin command.
type Result struct {
	Status  string `json:"status"`
	Trouble string `json:"trouble,omitempty"` // what is wrong although the node serves
	CutOff  string `json:"cut_off,omitempty"` // from what the node is cut off, so that another may know better
	// Without answers /_ready?without=NODE: CompleteWithout, or what is missing without that node.
	Without string `json:"without,omitempty"`
}

// CompleteWithout means that each partition has a majority of complete copies on the other nodes.
const CompleteWithout = "complete"
