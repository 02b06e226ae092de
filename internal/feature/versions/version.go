package versions

import (
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// The metadata of a value that was written under a rule.
const (
	writerField   = "writer"   // the name of the token
	followsField  = "follows"  // the version that it replaced, or apitypes.FollowsNothing; empty if that is unknown
	restoresField = "restores" // the version that a restore took it from
	leaseField    = "lease"    // set for the lease of a lock
	sinceField    = "since"    // the version that it had before its renewals
	// sinceDateField has the date of that version, a space, and the version. An earlier release may change only sinceField.
	sinceDateField = "since-date"
)

var historyFields = []string{writerField, followsField, restoresField, leaseField, sinceField, sinceDateField}

// Of a record's metadata, the index has only the type. So a copy's type is a query string with all that a list shows:
// most of the fields above, and these.
const (
	typeParameter       = "type"
	replacedByParameter = "by"
	deletedParameter    = "deleted"
	writtenParameter    = "written"
	replacedParameter   = "replaced"
	expiresParameter    = "expires"
	ownTTLParameter     = "own-ttl"
)

// A Version describes a value that a key has, or had.
type Version struct {
	Key                             key.Key
	Stamp                           register.Stamp // clients see it as the ETag
	Since                           register.Stamp // the version before its renewals; zero if there were none
	Written                         register.Date  // of the first of those; zero if a release before 0.5 did not note it
	Expires                         register.Deadline
	Size                            int64
	Permanent                       bool // it is known to have no deadline; release 0.4 noted none
	Lease, OwnTTL                   bool
	Type, Writer, Follows, Restores string

	// Only an earlier version has these. If the write that replaces it has failed, they tell of that attempt.
	Replaced   register.Date // zero like Written
	ReplacedBy string
	Deleted    bool
	Copied     register.Stamp // the version of the copy
	KeptUntil  register.Deadline
	Destroyed  bool // only this description is left
	Damaged    bool // only Key and Stamp are known
}

// CopyOf returns the hidden key that holds an earlier version of k.
func CopyOf(k key.Key, version register.Stamp) key.Key {
	return k.Version(fmt.Sprintf("%016x%08x", uint64(version.Time), uint32(version.Node)))
}

// amendmentOf returns the hidden key that corrects a copy's description. It sorts just before the copy. Release 0.4
// cannot parse its name, and so does not list it.
func amendmentOf(k key.Key, version register.Stamp) key.Key {
	return k.Version(fmt.Sprintf("%016x-%07x", uint64(version.Time), uint32(version.Node)))
}

// Current describes the value that k has.
func Current(k key.Key, r *register.Record) Version {
	v := describe(k, r.Version, r.Value.Length, r.Field)
	v.Type, v.Written, v.Expires, v.OwnTTL = r.MediaType(), r.Written(), r.Deadline(), r.Deadline() != 0 && !r.RuleLifetime().ByRule
	if v.Permanent = v.Expires == 0; !v.Since.IsZero() {
		date, _ := strings.CutSuffix(r.Field(sinceDateField), " "+v.Since.String())
		v.Written = register.Date(number(date))
	}
	return v
}

func describe(k key.Key, stamp register.Stamp, size int64, field func(name string) string) Version {
	since, _ := register.ParseStamp(field(sinceField)) // it is zero without the field
	return Version{
		Key: k, Stamp: stamp, Since: since, Size: size,
		Writer: field(writerField), Follows: field(followsField), Restores: field(restoresField), Lease: field(leaseField) != "",
	}
}

// earlier describes the version that a copy or a marker tells of.
func earlier(k key.Key, stamp register.Stamp, stored *inventory.Summary) Version {
	facts, _ := url.ParseQuery(stored.Type) // a damaged copy has none
	v := describe(k, stamp, stored.Length, facts.Get)
	v.Type, v.ReplacedBy, v.Deleted, v.OwnTTL = facts.Get(typeParameter), facts.Get(replacedByParameter), facts.Has(deletedParameter), facts.Has(ownTTLParameter)
	v.Written, v.Replaced = register.Date(number(facts.Get(writtenParameter))), register.Date(number(facts.Get(replacedParameter)))
	v.Expires = register.Deadline(number(facts.Get(expiresParameter)))
	v.Permanent = v.Expires == 0 && (v.Written != 0 || v.Replaced != 0)
	v.Copied, v.KeptUntil, v.Destroyed = stored.Version, stored.Deadline, stored.IsMarker()
	return v
}

func number(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return max(n, 0)
}

// encode returns the type from which earlier reads v.
func (v *Version) encode() string {
	facts := url.Values{}
	set := func(name string, isSet bool, value any) {
		if isSet {
			facts.Set(name, fmt.Sprint(value))
		}
	}
	for name, text := range map[string]string{
		typeParameter: v.Type, replacedByParameter: v.ReplacedBy, writerField: v.Writer, followsField: v.Follows, restoresField: v.Restores,
	} {
		set(name, text != "", text)
	}
	for name, n := range map[string]int64{writtenParameter: int64(v.Written), replacedParameter: int64(v.Replaced), expiresParameter: int64(v.Expires)} {
		set(name, n != 0, n)
	}
	for name, isSet := range map[string]bool{leaseField: v.Lease, deletedParameter: v.Deleted, ownTTLParameter: v.OwnTTL} {
		set(name, isSet, true)
	}
	set(sinceField, !v.Since.IsZero(), v.Since)
	return facts.Encode()
}

// Original returns the record of a copy as the key itself had it, but with the copy's deadline. For a marker, it
// returns no record.
func Original(copyKey key.Key, copied register.Record, version register.Stamp) (_ register.Record, wasPermanent bool) {
	v := earlier("", version, new(inventory.SummaryOf(copyKey, &copied)))
	if v.Destroyed || !copied.Present() {
		return register.Record{}, false
	}
	copied.Version, copied.History, copied.Metadata = version, nil, register.WithField(copied.Metadata, register.ContentType, v.Type)
	copied.SetWritten(v.Written)
	return copied, v.Permanent
}

// WithoutHistory returns a copy of a value's metadata that says nothing of how the value came to be.
func WithoutHistory(metadata []register.Field) []register.Field {
	return slices.DeleteFunc(slices.Clone(metadata), func(f register.Field) bool { return slices.Contains(historyFields, f.Name) })
}
