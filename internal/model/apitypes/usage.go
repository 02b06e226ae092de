package apitypes

import "time"

// Top is the response body of /_top: who loads the cluster now. Each list has the busiest first.
type Top struct {
	Tokens  []Load   `json:"tokens"`
	Clients []Load   `json:"clients"` // empty unless All
	Keys    []Load   `json:"keys"`    // only those that the caller may read
	All     bool     `json:"all"`     // false if the lists have only the traffic of the caller's token
	Missing []string `json:"missing"` // the nodes whose traffic is not counted
}

// A Load is the recent traffic of one token, address or key.
type Load struct {
	Name   string   `json:"name"`             // a key is percent-encoded; "" stands for the requests without a valid token
	Tokens []string `json:"tokens,omitempty"` // those that an address has used, or that were used for a key
	Rates
}

// Rates are amounts per second.
type Rates struct {
	Requests float64 `json:"requests_per_second"`
	Errors   float64 `json:"errors_per_second"` // refused or failed; not everyday answers such as 404 and 412
	BytesIn  float64 `json:"bytes_in_per_second"`
	BytesOut float64 `json:"bytes_out_per_second"`
}

// TokenUses is the response body of /_tokens.
type TokenUses struct {
	Tokens  []TokenUse `json:"tokens"`  // all, sorted by name
	Missing []string   `json:"missing"` // the nodes that may know of later uses
}

// A TokenUse says when a token was last accepted, and from where.
type TokenUse struct {
	Name    string    `json:"name"`
	LastUse time.Time `json:"last_use,omitzero"`
	From    string    `json:"from,omitempty"` // an address, or "CLIENT via PROXY"
}

// MissingHeader is set on the answer of /_report. It names the nodes that the archive lacks, with commas between them.
const MissingHeader = "Estorajed-Missing"
