package apitypes

import (
	"slices"
	"time"
)

// A Finding is one thing that needs attention. The findings of one code may share their text, which then names all
// their nodes.
type Finding struct {
	Code     string    `json:"code"`
	Severity string    `json:"severity"`        // one of the Severity constants, but not SeverityOK
	Node     string    `json:"node,omitempty"`  // empty if it concerns the whole cluster
	Peers    []string  `json:"peers,omitempty"` // the other ends, if it lies in links
	Since    time.Time `json:"since,omitzero"`  // when the answering node first saw it; unknown in releases before 0.7
	Text     string    `json:"text"`            // a clause, without a full stop
	Step     string    `json:"next_step"`
	Command  string    `json:"command,omitempty"` // of Step
	Further  []Advice  `json:"further_steps,omitempty"`

	Size float64 `json:"-"` // grows with the number in Text; an event keeps the worst
	Past bool    `json:"-"` // it comes and goes, and is not there now
}

// Matches reports whether both are the same finding, perhaps at different times.
func (f Finding) Matches(other Finding) bool { return f.Code == other.Code && f.Node == other.Node }

// Steps returns all that an operator can do about f.
func (f Finding) Steps() []Advice { return slices.Concat([]Advice{{f.Step, f.Command}}, f.Further) }

// The severities of findings. That of a cluster is the worst of its findings, but never SeverityNotice.
const (
	SeverityOK      = "ok"
	SeverityNotice  = "notice"  // nothing is wrong
	SeverityWarning = "warning" // something needs attention
	SeverityOutage  = "outage"  // keys are not served at this node, or requests fail at most nodes
)

// An Advice is one thing that an operator can do.
type Advice struct {
	Text    string `json:"text"`
	Command string `json:"command"` // quoted for a shell; may be empty
}

// A Problem is something that only a node itself can tell. It becomes a Finding with the same code.
type Problem struct {
	Code string `json:"code"`
	Text string `json:"text"` // speaks of "this node"
}

// The values of Problem.Code.
const (
	EtcdTrouble        = "etcd_trouble"
	ClockWrong         = "clock_wrong"
	CertificateExpired = "certificate_expired"
	ConnectionsUsedUp  = "connections_used_up"
	GuardsDiffer       = "guards_differ"
	TokenFileIgnored   = "token_file_ignored"
)
