package register

import "slices"

// Tags is the list of entity tags in a condition header. The zero Tags means that the header was not sent.
type Tags struct {
	Sent     bool    // the header was sent; true even if none of its tags can match
	Any      bool    // "*"
	Versions []Stamp // the tags that parse as versions; all other tags match nothing
}

func (t Tags) match(r *Record) bool {
	return r.Present() && (t.Any || slices.Contains(t.Versions, r.Version))
}

// A Condition must hold for a key's state, or the operation is refused (RFC 9110, section 13.1). The zero Condition
// always holds.
type Condition struct {
	IfMatch     Tags
	IfNoneMatch Tags
}

// Holds reports whether the condition holds for the key's current state.
func (c Condition) Holds(current *Record) bool {
	if c.IfMatch.Sent && !c.IfMatch.match(current) {
		return false
	}
	return !c.IfNoneMatch.Sent || !c.IfNoneMatch.match(current)
}

// IfVersion returns the condition that the key has the value with this version.
func IfVersion(version Stamp) Condition {
	return Condition{IfMatch: Tags{Sent: true, Versions: []Stamp{version}}}
}

// Unchanged returns the condition that the key still has the value that a read has found, or still has none.
func Unchanged(read *Record) Condition {
	if read.Present() {
		return IfVersion(read.Version)
	}
	return Condition{IfNoneMatch: Tags{Sent: true, Any: true}}
}

// A Change is what a client wants to do to a key: store a new value or delete the old one. The change is applied only
// if Condition holds.
type Change struct {
	Kind      Kind // Data or Tombstone
	Metadata  []Field
	Lifetime  Lifetime // the entry node adds it to Metadata once it has the value
	Condition Condition

	// Only the rules of a write use the fields below, at the entry node. See package chain.
	Client   Client // nil if the node itself writes
	Writer   string // the name of the client's token
	Renews   bool   // the value stays the same
	Imported bool   // the value comes from a backup, so it is no lease
	Restores Stamp  // the earlier version whose value this is
	NoQuota  bool   // the write passes any quota
	Fenced   bool   // the value may be a state of Terraform
	LockID   string // the run that saves that state; empty if it has no lock
}

// A Client is the request that a change comes from.
type Client interface {
	// HungUp reports whether the client has closed its connection.
	HungUp() bool
	// WithoutSlot runs a wait, and meanwhile frees what other requests need.
	WithoutSlot(wait func()) error
}

const leaseBytesMax = 512

// IsLease reports whether the change takes the lease of a lock: a small create-only write with a ttl of its own.
func (c *Change) IsLease(size int64) bool {
	return !c.Imported && c.Condition.IfNoneMatch.Any && 0 <= size && size <= leaseBytesMax && !c.Lifetime.ByRule && c.Lifetime.TTL != 0
}

// An Outcome is the result of a finished write, as reported to the client.
type Outcome struct {
	Version  Stamp // version that the write stored; a write that changed nothing reports the version it found
	Replaced bool  // the key had a value before the write; also true if that is unknown
	Written  Date  // of the record that the write stored; zero if that is unknown
}
