package listing

import (
	"math"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/register"
)

// batchGrowth is the factor by which a short page asks for more in each round, because it is passing tombstones.
const batchGrowth = 4

// A Cursor is the progress of one list. Until it is Done, its runner makes a Round, resolves the undecided candidates
// of the round's Decision, and calls Advance.
type Cursor struct {
	query  Query
	ranges []string // the prefixes that are not finished: sorted, and none begins with another
	from   string   // all keys below it are decided
	left   int      // items that may still be listed
	batch  int      // a round looks at this many keys, even if fewer are left
}

// NewCursor returns the cursor at the start of a list.
func NewCursor(q Query) *Cursor {
	c := &Cursor{query: q, ranges: q.Ranges(), left: q.Limit, batch: 1}
	if q.Limit <= 0 {
		c.left = math.MaxInt
	}
	switch folder := inventory.Folder(q.After, q.Prefix, q.Delimiter); {
	case folder != "":
		c.skipTo(inventory.PrefixEnd(folder))
	case q.After != "":
		c.skipTo(successor(q.After))
	}
	return c
}

// IsEmpty reports whether no key can have both the Prefix and one of the prefixes in Within.
func (q Query) IsEmpty() bool { return len(q.Ranges()) == 0 }

// Ranges returns the fewest prefixes that cover the keys of the query, sorted.
func (q Query) Ranges() (ranges []string) {
	if q.Within == nil {
		return []string{q.Prefix}
	}
	for _, allowed := range slices.Sorted(slices.Values(q.Within)) {
		switch {
		case strings.HasPrefix(q.Prefix, allowed):
			return []string{q.Prefix}
		case len(ranges) > 0 && strings.HasPrefix(allowed, ranges[len(ranges)-1]):
		case strings.HasPrefix(allowed, q.Prefix):
			ranges = append(ranges, allowed)
		}
	}
	return ranges
}

// Done reports whether the list is complete.
func (c *Cursor) Done() bool { return c.left == 0 || len(c.ranges) == 0 }

// FolderQuery returns the list that decides whether an undecided folder exists.
func (c *Cursor) FolderQuery(folder *Candidate) Query {
	return Query{Prefix: string(folder.Key), Limit: 1, Within: c.query.Within, Unsettled: c.query.Unsettled}
}

// Advance moves the cursor past a decision whose candidates are all resolved, and returns the page to show.
func (c *Cursor) Advance(d Decision) Page {
	page := Page{Items: make([]Item, 0, min(len(d.Candidates), c.left)), MayLackKeys: d.mayLackKeys}
	for i := range d.Candidates {
		candidate := &d.Candidates[i]
		page.MayLackKeys = page.MayLackKeys || candidate.mayLackKeys
		if candidate.Kind == register.Data && len(page.Items) < c.left {
			page.Items = append(page.Items, candidate.Item)
		}
	}
	if c.query.Limit > 0 {
		c.left -= len(page.Items)
	}
	c.batch = min(c.batch*batchGrowth, inventory.ScanEntriesMax)
	c.skipTo(d.end)
	return page
}

// skipTo records that all keys below end are decided.
func (c *Cursor) skipTo(end string) {
	c.from = end
	for len(c.ranges) > 0 && !endsBefore(end, inventory.PrefixEnd(c.ranges[0])) {
		c.ranges = c.ranges[1:]
	}
}

// endsBefore reports whether a is below b. Both are exclusive ends, for which "" stands above all keys.
func endsBefore(a, b string) bool { return a != "" && (b == "" || a < b) }

// successor returns the least string above k.
func successor(k string) string { return k + "\x00" }
