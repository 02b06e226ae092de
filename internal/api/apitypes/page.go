package apitypes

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
