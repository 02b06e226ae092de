package inventory

import (
	"errors"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// Limits of one Scan.
const (
	ScanEntriesMax = 4096
	ScanBytesMax   = 512 << 10 // of keys and types together; the last entry may exceed it
)

// A ScanRequest asks a node's index for its entries in key order.
type ScanRequest struct {
	Prefix string // only keys that begin with it
	From   string // only keys that are not below it
	// With a Delimiter, the scan shows a folder's entries up to and including its first value, and then skips the rest
	// of that folder. See Folder.
	Delimiter string
	Limit     int // 1 to ScanEntriesMax
}

// A Scan answers a ScanRequest. It has an entry for every record that the node had accepted before the scan began, from
// the request's From up to End. Tombstones are entries, too.
type Scan struct {
	Entries []Summary // ascending by key
	End     string    // exclusive, and above From; "" if the scan reached the end of the prefix
	Suspect []LeafID  // in these leaves, records may be missing or outdated
	// Indexed are those of Suspect in which only files are missing: each key still has its entry. Other nodes are not
	// told: it matters only for a sole replica.
	Indexed []LeafID
}

// A Summary is what the index keeps of a record. If the node cannot vouch for its copy, Ballot is zero.
type Summary struct {
	Key             key.Key
	Kind            register.Kind
	Ballot, Version register.Stamp
	Length          int64
	Type            string // the stored content type, or ""
	Deadline        register.Deadline
	Written         register.Date // zero also if a release before 0.5 has indexed the record
}

// Date returns the time of the write, as people see it.
func (s *Summary) Date() time.Time { return s.Written.Or(s.Version).Time() }

// SummaryOf returns the summary of a record.
func SummaryOf(k key.Key, rec *register.Record) Summary {
	return Summary{Key: k, Kind: rec.Kind, Ballot: rec.Ballot, Version: rec.Version, Length: rec.Value.Length, Type: rec.MediaType(), Deadline: rec.Deadline(), Written: rec.Written()}
}

// MarkerType begins the type of a marker: an empty hidden key that tells of an earlier version. See package versions.
const MarkerType = "marker&"

// IsMarker reports whether the record is a marker. Like a tombstone, it counts for no quota.
func (s *Summary) IsMarker() bool { return s.Key.IsHidden() && strings.HasPrefix(s.Type, MarkerType) }

// ErrIndexBuilding is the answer to a ScanRequest while the node builds its index.
var ErrIndexBuilding = errors.New("its index of keys is being built")

// Folder returns k up to and including the first delimiter after the prefix. It returns "" if there is none.
func Folder(k, prefix, delimiter string) string {
	rest, found := strings.CutPrefix(k, prefix)
	if i := strings.Index(rest, delimiter); found && delimiter != "" && i >= 0 {
		return k[:len(prefix)+i+len(delimiter)]
	}
	return ""
}

// PrefixEnd returns the least string that is above all strings with the prefix. It returns "" if there is none.
func PrefixEnd(prefix string) string {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] != 0xff {
			return prefix[:i] + string([]byte{prefix[i] + 1})
		}
	}
	return ""
}

// A ScanAnswer is a Scan as a replica gives it to a list. It says where the replica has a vote.
type ScanAnswer struct {
	// Epoch is the epoch of the replica's ring table. If it differs from the list's epoch, the other fields are empty.
	Epoch    uint64
	Abstains []int // partitions that the replica holds, but in which it has no vote now
	Scan
}

// ErrScanUnsupported says that a node runs a release that has no index of keys.
var ErrScanUnsupported = errors.New("its release cannot list keys")
