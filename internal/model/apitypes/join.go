package apitypes

import (
	"encoding/json"
	"time"
)

// InvitationLifetime is how long an invitation can be used.
const InvitationLifetime = 2 * time.Hour

// An Invitation is the response body of /_invite.
type Invitation struct {
	Address  string `json:"address"` // of the inviting node's API
	CA       string `json:"ca"`      // see Status.CA
	Secret   string `json:"secret"`
	Replaces bool   `json:"replaces,omitempty"` // the name is a member's
}

// A JoinRequest is the request body of /_join.
type JoinRequest struct {
	Secret    string    `json:"secret"`
	Directory string    `json:"directory"` // the id of the machine's data directory; only that machine may ask again
	Name      string    `json:"name"`
	NameGiven bool      `json:"name_given"` // otherwise the invitation's name takes its place
	Host      string    `json:"host"`
	Ports     []int     `json:"ports"` // on which the machine listens meanwhile; the first is that of the API
	Time      time.Time `json:"time"`
}

// A JoinAnswer is the response body of /_join.
type JoinAnswer struct {
	Name   string          `json:"name"`
	CA     string          `json:"ca"`     // PEM
	CAKey  string          `json:"ca_key"` // PEM
	Policy json.RawMessage `json:"policy"` // a policy.Record
	Voters []string        `json:"voters"` // those that are up, as entries of -initialCluster
	Probe  []string        `json:"probe"`  // the addresses that the new node must reach
}
