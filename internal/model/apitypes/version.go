package apitypes

import "time"

// A Version is one element of "versions" in /_versions. Times are RFC 3339 with milliseconds, by the nodes' clocks.
type Version struct {
	Key      string `json:"key"`  // see ListEntry
	Path     string `json:"path"` // see ListEntry
	ETag     string `json:"etag"`
	Size     int64  `json:"size"`
	Type     string `json:"content_type,omitempty"`
	Written  string `json:"written"`
	Writer   string `json:"writer,omitempty"`   // the name of the token; empty without tokens, or if no rule covered the write
	Follows  string `json:"follows,omitempty"`  // the ETag that it replaced, or FollowsNothing; empty if that is unknown
	Lease    bool   `json:"lease,omitempty"`    // it was written as the lease of a lock
	Restores string `json:"restores,omitempty"` // the ETag that a restore took its value from
	Expires  string `json:"expires,omitempty"`  // the deadline that it has, or had
	OwnTTL   bool   `json:"own_ttl,omitempty"`  // that deadline is not a rule's
	// Permanent says that it had no deadline. Of a version that release 0.4 has kept, that is unknown.
	Permanent bool `json:"permanent,omitempty"`
	// These say that a release before 0.5 left only a ballot in place of the date. See ApproximateBy.
	WrittenApproximate  bool `json:"written_approximate,omitempty"`
	ReplacedApproximate bool `json:"replaced_approximate,omitempty"`
	Current             bool `json:"current,omitempty"` // the key has this value now; the fields below are then empty

	Replaced   string `json:"replaced,omitempty"`
	ReplacedBy string `json:"replaced_by,omitempty"` // the name of a token; empty for an expiry
	Deleted    bool   `json:"deleted,omitempty"`     // a delete or an expiry has replaced it
	KeptUntil  string `json:"kept_until,omitempty"`
	Damaged    bool   `json:"damaged,omitempty"`
	Destroyed  bool   `json:"destroyed,omitempty"` // listed only with MarkersHeader
	Cursor     string `json:"cursor,omitempty"`    // the value of the parameter after that continues the list; percent-encoded

	LateWarning
}

// ApproximateBy is how late an approximate date may be, if all clocks were right. It is never early.
const ApproximateBy = 10 * time.Second

// The headers of /_versions. Nodes before release 0.5 neither know nor send them.
const (
	// MarkersHeader in the request for a list asks for the destroyed versions too.
	MarkersHeader = "Estorajed-Markers"
	// TimeHeader has the time of a list by the nodes' clocks.
	TimeHeader = "Estorajed-Time"
	// KeptSinceHeader has the time after which no replaced value of the listed keys is missing. It is KeptNever if
	// a rule is missing, and KeptUnknown beside older members.
	KeptSinceHeader = "Estorajed-Kept-Since"
	KeptNever       = "never"
	KeptUnknown     = "unknown"
	// FinalHeader says that a destroy holds against writes under way. It is missing beside older nodes, and on a full disk.
	FinalHeader = "Estorajed-Final"
)

// ImportHeader says that a write puts a saved value back. That value is no lease. If the key already is as the write
// would leave it, judged by the write's sha-256 digest, nothing is written, and the answer has UnchangedHeader.
const ImportHeader = "Estorajed-Import"

// UnchangedHeader says that an import or a restore had nothing to do.
const UnchangedHeader = "Estorajed-Unchanged"

// FollowsNothing says that a value was written while its key had none. As the ETag of a restore, it deletes the key.
const FollowsNothing = "nothing"

// LockType tells a lock of Terraform from every other value, however similar. Unlike a field of its own, a type survives
// a backup.
const LockType = "application/vnd.estorajed.lock+json"

// ByRuleHeader in a write with ?ttl says that this time is the rest of what a rule of -expire gave. If such a rule
// covers the key, the value is renewed and evicted as if the rule had set its deadline.
const ByRuleHeader = "Estorajed-Ttl-By-Rule"
