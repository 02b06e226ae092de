package versions

import (
	"strings"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// Query returns the list of the copies of the keys that q selects. Its After names a key, or continues after a Cursor.
// It has no limit, because a version may take two hidden keys.
func Query(q listing.Query) listing.Query {
	copies := listing.Query{Prefix: key.VersionsOf(q.Prefix), After: key.VersionsOf(q.After), Hidden: true}
	for _, prefix := range q.Within {
		copies.Within = append(copies.Within, key.VersionsOf(prefix))
	}
	return copies
}

// Cursor returns the After of the list that continues behind v.
func (v *Version) Cursor() string {
	return strings.TrimPrefix(string(CopyOf(v.Key, v.Stamp)), key.VersionsOf(""))
}

// A Decoder turns a list of hidden keys into versions.
type Decoder struct {
	amendment *Version // it waits for its copy
}

// Add takes the list's next item, and returns the versions that are complete.
func (d *Decoder) Add(item *listing.Item) (complete []Version) {
	owner, id := item.Key.Owner()
	if id == "" {
		return nil
	}
	node, isAmendment := strings.CutPrefix(id[16:], "-")
	stamp, err := register.ParseStamp(id[:16] + "-" + node)
	if err != nil || isAmendment && item.Damaged {
		return nil
	}
	v := earlier(owner, stamp, &item.Summary)
	if a := d.amendment; a != nil && a.Key == owner && a.Stamp == stamp {
		v.Replaced, v.ReplacedBy, v.Deleted, d.amendment = a.Replaced, a.ReplacedBy, a.Deleted, nil
	}
	v.Damaged, complete = item.Damaged, d.End()
	if isAmendment {
		d.amendment = &v
		return complete
	}
	return append(complete, v)
}

// End returns what is left at the end of the list. An amendment without its copy counts as a destroyed version.
func (d *Decoder) End() (rest []Version) {
	if d.amendment != nil {
		rest, d.amendment = []Version{*d.amendment}, nil
	}
	return rest
}
