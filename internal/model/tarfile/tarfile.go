// Package tarfile is the format of a backup: a PAX tar file that ordinary tar unpacks.
//
// The first member is _estorajed/begin. The keys follow in ascending order, each with its type, encoding, deadline and
// checksums in extended attributes. The last member is _estorajed/end, with the number of keys and a hash over them. tar accepts an
// archive that is cut between two members, so only that last member proves that a backup is complete.
//
// A node and the command export both write this format. The Reader also takes archives that tar has made.
package tarfile

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
)

// MediaType is what a client accepts to get a list as an archive.
const MediaType = "application/x-tar"

// Format is the highest version of the format that this release reads.
//
// Format 2 adds deadlines. A backup is streamed, so its begin cannot know of them: it always names format 1, and the end
// names format 2 if a key had a deadline. That key's checksum covers the deadline, so a reader of format 1 refuses the
// backup instead of keeping the key for good.
const (
	Format      = 2
	firstFormat = 1
)

// The members that are no keys lie in OwnFolder. No key begins with an underscore, so their names cannot collide.
const (
	OwnFolder = "_estorajed"
	BeginName = OwnFolder + "/begin"
	EndName   = OwnFolder + "/end"
)

// GNU tar warns about unknown PAX keywords, but not about extended attributes.
const (
	recordPrefix   = "SCHILY.xattr.user.estorajed."
	recordMarker   = recordPrefix + "marker" // tells the begin and the end from copies that tar has packed again
	recordKey      = recordPrefix + "key"    // escaped; set only if the member's name is not the key
	recordType     = recordPrefix + "type"
	recordEncoding = recordPrefix + "encoding"
	recordETag     = recordPrefix + "etag"
	recordExpires  = recordPrefix + "expires"
	recordOwnTTL   = recordPrefix + "own-ttl" // outside the checksums, so that earlier releases read the backup
	recordSum      = recordPrefix + "xxh64"
	recordDamaged  = recordPrefix + "damaged"
	recordCheck    = recordPrefix + "check" // tar's own checksum covers neither these records nor a long name
)

// Errors of a Reader.
var (
	ErrCut      = errors.New("the archive is cut off")
	ErrChecksum = errors.New("its content does not match its checksum")
)

// An Entry describes one key of a backup.
type Entry struct {
	Key            string
	Size           int64
	Time           time.Time
	Exported       bool // an export made the entry, so the fields below are known
	Type, Encoding string
	ETag           string
	Expires        time.Time // zero if the key never expires
	OwnTTL         bool      // a client set the deadline, not a rule; earlier releases did not say
	Sum            uint64    // xxhash64 of the value
	Damaged        bool      // the cluster had no intact copy, so the backup has only the key's name
}

// Begin is the content of the first member.
type Begin struct {
	Format    int       `json:"format"`
	Cluster   string    `json:"cluster"`
	Prefix    Text      `json:"prefix"`
	After     Text      `json:"after,omitempty"`
	Within    []Text    `json:"within,omitempty"` // set if the token could read only keys with these prefixes
	Selection Selection `json:"selection,omitzero"`
	Time      time.Time `json:"time"`
	Ignore    []Text    `json:"ignore,omitempty"` // what the storage kept in a folder before the export; it holds no keys
}

// A Selection narrows a backup's prefix. Without Prefixes and Keys, it has all keys but those with a prefix in Except.
type Selection struct {
	Prefixes []Text `json:"prefixes,omitempty"`
	Keys     []Text `json:"keys,omitempty"`
	Except   []Text `json:"except,omitempty"`
}

// IsZero reports whether all keys are selected.
func (s Selection) IsZero() bool { return len(s.Prefixes)+len(s.Keys)+len(s.Except) == 0 }

// Has reports whether k is selected.
func (s Selection) Has(k string) bool {
	begins := func(prefix Text) bool { return strings.HasPrefix(k, string(prefix)) }
	return !slices.ContainsFunc(s.Except, begins) &&
		(len(s.Prefixes)+len(s.Keys) == 0 || slices.ContainsFunc(s.Prefixes, begins) || slices.Contains(s.Keys, Text(k)))
}

// End is the content of the last member.
type End struct {
	Format      int    `json:"format,omitempty"` // set if the keys need a higher format than the begin names
	Keys        int64  `json:"keys"`
	Hash        string `json:"sha256"`
	MayLackKeys bool   `json:"may_lack_keys,omitempty"` // see apitypes.ListWarningHeader
}

// appendFields appends all that a restore depends on, in a form that no other entry has.
func (e *Entry) appendFields(b []byte) []byte {
	for _, text := range [...]string{e.Key, e.Type, e.Encoding} {
		b = append(binary.AppendUvarint(b, uint64(len(text))), text...)
	}
	b = binary.LittleEndian.AppendUint64(b, uint64(e.Size))
	b = binary.LittleEndian.AppendUint64(b, e.Sum)
	if e.Damaged {
		return append(b, 1)
	}
	if !e.Expires.IsZero() {
		return binary.LittleEndian.AppendUint64(append(b, 2), uint64(e.Expires.UnixMilli()))
	}
	return append(b, 0)
}

// A Tally counts and hashes entries, for the End. The zero value is ready for use.
type Tally struct {
	keys   int64
	format int
	hash   hash.Hash
	fields []byte
}

// Add counts an entry, and returns the checksum of its fields.
func (t *Tally) Add(e *Entry) uint64 {
	if t.hash == nil {
		t.hash = sha256.New()
	}
	t.keys++
	if !e.Expires.IsZero() {
		t.format = Format
	}
	t.fields = e.appendFields(t.fields[:0])
	t.hash.Write(t.fields)
	return xxhash.Sum64(t.fields)
}

// End returns the end of a backup that holds the entries added so far.
func (t *Tally) End(mayLackKeys bool) End {
	if t.hash == nil {
		t.hash = sha256.New()
	}
	return End{Format: t.format, Keys: t.keys, Hash: hex.EncodeToString(t.hash.Sum(nil)), MayLackKeys: mayLackKeys}
}

// Check returns an error unless the entries added so far are those that end describes.
func (t *Tally) Check(end End) error {
	switch got := t.End(end.MayLackKeys); {
	case end.Format > Format:
		return errNewerFormat(end.Format)
	case got.Keys != end.Keys:
		return fmt.Errorf("it holds %d keys, but was written with %d", got.Keys, end.Keys)
	case got.Hash != end.Hash:
		return errors.New("its keys are not those that it was written with")
	}
	return nil
}

// FormatSum returns a checksum as xxhsum prints it.
func FormatSum(sum uint64) string {
	return hex.EncodeToString(binary.BigEndian.AppendUint64(make([]byte, 0, 8), sum))
}

// Checked returns a reader of e's value that ends with ErrChecksum, not io.EOF, if the bytes are not those of e.
func Checked(e *Entry, value io.Reader) io.Reader {
	c := &checked{source: value, want: e.Sum}
	c.sum.Reset()
	return c
}

type checked struct {
	source io.Reader
	want   uint64
	sum    xxhash.Digest
}

func (c *checked) Read(p []byte) (int, error) {
	n, err := c.source.Read(p)
	c.sum.Write(p[:n])
	if err == io.EOF && c.sum.Sum64() != c.want {
		return 0, ErrChecksum // io.ReadFull would drop an error that comes with the last bytes
	}
	return n, err
}
