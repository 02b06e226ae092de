package apitypes

import (
	"cmp"
	"net/url"
	"slices"
	"strings"
)

// A Prefix describes the keys for which it is the longest prefix with a rule. The empty prefix has all other keys. Sizes
// count one copy of each key, in whole blocks of 4 KiB.
type Prefix struct {
	Prefix string `json:"prefix"` // for people; see ListEntry.Key
	Path   string `json:"path"`   // the exact prefix, percent-encoded

	ExpireSeconds float64 `json:"expire_seconds,omitempty"`
	Renew         bool    `json:"renew,omitempty"`
	KeepSeconds   float64 `json:"keep_seconds,omitempty"`
	Public        bool    `json:"public,omitempty"`
	Audit         bool    `json:"audit,omitempty"`
	Quota         int64   `json:"quota_bytes,omitempty"`
	Evict         bool    `json:"evict,omitempty"`

	Counted   bool  `json:"counted"` // the node's latest count of the prefix has succeeded
	Keys      int64 `json:"keys"`
	Bytes     int64 `json:"bytes"`
	QuotaUsed int64 `json:"quota_used_bytes,omitempty"` // includes the longer prefixes that have no quota of their own

	// Since the node's start. `estorajed status` and /_overview add up those of all nodes.
	Hits      uint64 `json:"hits"`
	Misses    uint64 `json:"misses"`
	Refused   uint64 `json:"refused"`
	Evictions uint64 `json:"evictions"`
}

// Within returns s without what it says of the prefixes that a client may not read.
func (s Status) Within(mayRead func(prefix string) bool) Status {
	s.Prefixes = slices.DeleteFunc(slices.Clone(s.Prefixes), func(p Prefix) bool { return !mayReadPath(mayRead, p.Path) })
	s.Largest = Outermost(slices.DeleteFunc(slices.Clone(s.Largest), func(f Folder) bool { return !mayReadPath(mayRead, f.Path) }))
	if s.Upkeep != nil && s.Upkeep.Backup != nil && !mayRead("") { // a backup has the keys of others, so only its age is told
		u, b := *s.Upkeep, s.Upkeep.Backup
		u.Backup = &Backup{Made: b.Made, Verified: b.Verified, Selected: b.Selected}
		s.Upkeep = &u
	}
	return s
}

// A Folder is the room that the keys with a prefix take on one node. The empty prefix has only the keys in no folder.
type Folder struct {
	Path  string `json:"path"` // percent-encoded
	Keys  int64  `json:"keys"`
	Bytes int64  `json:"bytes"` // counted like those of a Prefix
}

// Outermost returns the folders that lie in no other, largest first. Of those with one path, the largest stays.
func Outermost(folders []Folder) (outer []Folder) {
	byPath := func(a, b Folder) int { return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(b.Bytes, a.Bytes)) }
	for _, f := range slices.SortedFunc(slices.Values(folders), byPath) {
		if n := len(outer); n == 0 || !outer[n-1].contains(f) {
			outer = append(outer, f)
		}
	}
	slices.SortStableFunc(outer, func(a, b Folder) int { return cmp.Compare(b.Bytes, a.Bytes) })
	return outer
}

func (f Folder) contains(other Folder) bool {
	return f.Path == other.Path || f.Path != "" && strings.HasPrefix(other.Path, f.Path)
}

func mayReadPath(mayRead func(prefix string) bool, path string) bool {
	prefix, err := url.PathUnescape(path)
	return err == nil && mayRead(prefix)
}

// A RuleResult is the answer to PATCH /{key}?ttl=rule.
type RuleResult struct {
	Effect        RuleEffect `json:"effect"`
	OwnTTL        bool       `json:"own_ttl,omitempty"`        // the key's deadline did not come from a rule
	ExpireSeconds float64    `json:"expire_seconds,omitempty"` // of the rule that covers the key; 0 is never
	Rules         string     `json:"rules"`                    // see Status.Rules
}

// A RuleEffect says what today's rule does to a key that exists.
type RuleEffect string

// The effects. Only the first three write the key.
const (
	DeadlineAdded    RuleEffect = "added"
	DeadlineReplaced RuleEffect = "replaced"
	DeadlineRemoved  RuleEffect = "removed"
	KeptCurrent      RuleEffect = "current" // the key has today's rule already
	KeptOwnTTL       RuleEffect = "own_ttl"
	KeptLock         RuleEffect = "lock"
)

// Writes reports whether the effect changes the key.
func (e RuleEffect) Writes() bool {
	return e == DeadlineAdded || e == DeadlineReplaced || e == DeadlineRemoved
}
