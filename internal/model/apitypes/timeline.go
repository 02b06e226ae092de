package apitypes

import "time"

// A Timeline is the response body of /_events: what has happened to the cluster.
type Timeline struct {
	Since   time.Time `json:"since"`
	Time    time.Time `json:"time"`              // of the answer, by the clock that has dated the events
	Events  []Event   `json:"events"`            // by their begin, oldest first
	Trouble string    `json:"trouble,omitempty"` // counts the outages, crashes and warnings of the last day
	Missing []string  `json:"missing"`           // the nodes that have not told their part

	Traffic map[string]Series `json:"traffic,omitempty"` // by node; only in /_overview
}

// An Event is one line of a Timeline.
type Event struct {
	Time     time.Time `json:"time"`
	End      time.Time `json:"end"` // equals Time if it has no length
	Ongoing  bool      `json:"ongoing,omitempty"`
	Count    int       `json:"count"`   // more than 1 if it came and went between Time and End
	Seconds  float64   `json:"seconds"` // for how long it was there
	Code     string    `json:"code"`    // of a finding, or of one of the other events
	Severity string    `json:"severity"`
	Node     string    `json:"node,omitempty"` // empty unless it concerns one node
	Text     string    `json:"text"`
	SeenBy   []string  `json:"seen_by,omitempty"`
}

// A Series has a node's requests for keys, in steps of equal length. The lists have one element for each step.
type Series struct {
	From        time.Time `json:"from"`
	StepSeconds float64   `json:"step_seconds"`
	Seconds     []float32 `json:"seconds"` // in which the node has counted; 0 if it has no data
	Requests    []uint32  `json:"requests"`
	Errors      []uint32  `json:"errors"`
	P99         []float32 `json:"p99_seconds"` // of the step's slowest ten seconds
}

// A Viewer says which details of events a client may see.
type Viewer struct {
	Admin    bool // those of the policy
	ReadsAll bool // those that name prefixes or backups
}
