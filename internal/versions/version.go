package versions

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/listing"
	"github.com/estorajed/estorajed/internal/register"
)

// The metadata of a value that was written under a rule.
const (
	writerField  = "writer"  // the name of the token
	followsField = "follows" // the version that it replaced, or apitypes.FollowsNothing; empty if that is unknown
	sinceField   = "since"   // the version that it had before its renewals
	leaseField   = "lease"   // set for the lease of a lock
)

var historyFields = []string{writerField, followsField, sinceField, leaseField}

// Of a record's metadata, the index has only the type. So a copy's type is a query string with all that a list shows:
// the fields above, and these. A list of versions then reads no key.
const (
	typeParameter       = "type"
	replacedByParameter = "by"
	deletedParameter    = "deleted"
)

// A Version describes a value that a key has, or had.
type Version struct {
	Key                   key.Key
	Stamp                 register.Stamp // clients see it as the ETag
	Written               time.Time
	Size                  int64
	Lease                 bool
	Type, Writer, Follows string

	// The last attempt to replace it sets these. With racing writers, that may not be the attempt that has won.
	Replaced   time.Time
	ReplacedBy string
	Deleted    bool
	KeptUntil  register.Deadline
}

// CopyOf returns the hidden key that holds an earlier version of k.
func CopyOf(k key.Key, version register.Stamp) key.Key {
	return k.Version(fmt.Sprintf("%016x%08x", uint64(version.Time), uint32(version.Node)))
}

// Query returns the list of the copies of the keys that q selects. Its After names a key, or continues after a Cursor.
func Query(q listing.Query) listing.Query {
	copies := listing.Query{Prefix: key.VersionsOf(q.Prefix), After: key.VersionsOf(q.After), Limit: q.Limit, Hidden: true}
	for _, prefix := range q.Within {
		copies.Within = append(copies.Within, key.VersionsOf(prefix))
	}
	return copies
}

// Cursor returns the After of the list that continues behind v.
func (v Version) Cursor() string {
	return strings.TrimPrefix(string(CopyOf(v.Key, v.Stamp)), key.VersionsOf(""))
}

// Current describes the value that k has.
func Current(k key.Key, r *register.Record) Version {
	return describe(k, r.Version, r.Value.Length, r.MediaType(), r.Field)
}

func describe(k key.Key, stamp register.Stamp, size int64, mediaType string, field func(name string) string) Version {
	since, _ := register.ParseStamp(field(sinceField)) // it is zero without the field
	return Version{
		Key: k, Stamp: stamp, Written: cmp.Or(since, stamp).Time.Wall(), Size: size, Type: mediaType,
		Writer: field(writerField), Follows: field(followsField), Lease: field(leaseField) != "",
	}
}

// Earlier describes the value that a copy holds. ok is false for any other key.
func Earlier(copied *inventory.Summary) (v Version, ok bool) {
	owner, id := copied.Key.Owner()
	if id == "" {
		return v, false
	}
	stamp, err := register.ParseStamp(id[:16] + "-" + id[16:])
	facts, _ := url.ParseQuery(copied.Type) // a damaged copy has none
	v = describe(owner, stamp, copied.Length, facts.Get(typeParameter), facts.Get)
	v.ReplacedBy, v.Deleted, v.KeptUntil = facts.Get(replacedByParameter), facts.Has(deletedParameter), copied.Deadline
	if !copied.Version.IsZero() {
		v.Replaced = copied.Version.Time.Wall()
	}
	return v, err == nil
}

// copyMetadata returns the metadata for the copy of a value that change is about to replace.
func copyMetadata(r *register.Record, change *register.Change) []register.Field {
	facts := url.Values{typeParameter: {r.MediaType()}, replacedByParameter: {change.Writer}}
	for _, name := range historyFields {
		facts.Set(name, r.Field(name))
	}
	if change.Kind == register.Tombstone {
		facts.Set(deletedParameter, "")
	}
	return withField(register.WithoutDeadline(r.Metadata), register.ContentType, facts.Encode())
}

// Original returns the record of a copy as the key itself had it, but with the copy's deadline.
func Original(copied register.Record, version register.Stamp) register.Record {
	facts, _ := url.ParseQuery(copied.MediaType()) // copyMetadata has encoded it
	copied.Version, copied.Metadata = version, withField(copied.Metadata, register.ContentType, facts.Get(typeParameter))
	return copied
}

// withField returns a copy of metadata in which a field has this value. An empty value removes the field.
func withField(metadata []register.Field, name, value string) []register.Field {
	metadata = slices.DeleteFunc(slices.Clone(metadata), func(f register.Field) bool { return f.Name == name })
	if value == "" {
		return metadata
	}
	return append(metadata, register.Field{Name: name, Value: value})
}
