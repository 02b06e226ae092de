package apitypes

// A Version is one element of "versions" in /_versions. Times are RFC 3339 with milliseconds, by the nodes' clocks.
type Version struct {
	Key     string `json:"key"`  // see ListEntry
	Path    string `json:"path"` // see ListEntry
	ETag    string `json:"etag"`
	Size    int64  `json:"size"`
	Type    string `json:"content_type,omitempty"`
	Written string `json:"written"`
	Writer  string `json:"writer,omitempty"`  // the name of the token; empty without tokens, or if no rule covered the write
	Follows string `json:"follows,omitempty"` // the ETag that it replaced, or FollowsNothing; empty if that is unknown
	Lease   bool   `json:"lease,omitempty"`   // it was written as the lease of a lock
	Current bool   `json:"current,omitempty"` // the key has this value now; the fields below are then empty

	Replaced   string `json:"replaced,omitempty"`
	ReplacedBy string `json:"replaced_by,omitempty"` // the name of a token; empty for an expiry
	Deleted    bool   `json:"deleted,omitempty"`     // a delete or an expiry has replaced it
	KeptUntil  string `json:"kept_until,omitempty"`
	Damaged    bool   `json:"damaged,omitempty"`
	Cursor     string `json:"cursor,omitempty"` // the value of the parameter after that continues the list; percent-encoded
}

// FollowsNothing says that a value was written while its key had none. As the ETag of a restore, it deletes the key.
const FollowsNothing = "nothing"

// LockType tells a lock of Terraform from every other value, however similar. Unlike a field of its own, a type survives
// a backup.
const LockType = "application/vnd.estorajed.lock+json"

// ByRuleHeader in a write with ?ttl says that this time is the rest of what a rule of -expire gave. If such a rule
// covers the key, the value is renewed and evicted as if the rule had set its deadline.
const ByRuleHeader = "Estorajed-Ttl-By-Rule"
