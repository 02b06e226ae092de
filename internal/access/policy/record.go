package policy

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// A Record is one version of a cluster's policy, as etcd, the peers and the data directory have it. The zero value
// means that the cluster has never had one.
type Record struct {
	Serial uint64 `json:"serial"`
	By     string `json:"by"`             // the name of the token that made the change
	Text   string `json:"text,omitempty"` // empty once the policy is dropped
	// Revoked is Policy.Revoked of a policy that was dropped, for the next one.
	Revoked []string `json:"revoked,omitempty"`
}

// ByExpiry is Record.By of the change that removes expired tokens.
const ByExpiry = "@expiry"

// Held reports whether the cluster holds the tokens and rules. Otherwise each node uses its own.
func (r *Record) Held() bool { return r.Text != "" }

// Next returns the record that follows r. The serial is at least the time in milliseconds. So a cluster whose etcd was
// rebuilt does not use a serial again.
func (r *Record) Next(text, by string, now time.Time) Record {
	return Record{Serial: max(r.Serial+1, uint64(max(now.UnixMilli(), 0))), By: by, Text: text}
}

// Lost stands in for a record that a node cannot read. It lets no client in, and yields to any real record.
func Lost() Record { return Record{Serial: LostSerial, By: "nobody", Text: new(Policy).Text()} }

// LostSerial is the serial of Lost.
const LostSerial = 1

// Encode returns the record as JSON.
func (r *Record) Encode() []byte {
	b, _ := json.Marshal(r) // numbers and strings can always be encoded
	return b
}

// revocation is a token's entry in Policy.Revoked. Older releases read only its first word and its last.
func revocation(t *token.Token) string {
	if t.Expires.IsZero() {
		return t.Name + " " + t.SHA256.Fingerprint()
	}
	return t.Name + " " + t.Expires.Format(time.RFC3339) + " " + t.SHA256.Fingerprint()
}

// trimRevoked forgets the tokens that have ended anyway before any others. So tokens for jobs push out no revocation
// that matters.
func (p *Policy) trimRevoked(now time.Time) {
	excess := len(p.Revoked) - revokedMax
	p.Revoked = slices.DeleteFunc(slices.Clone(p.Revoked), func(entry string) bool {
		words := strings.Fields(entry)
		if excess <= 0 || len(words) != 3 {
			return false
		}
		end, err := time.Parse(time.RFC3339, words[1])
		if err != nil || end.After(now) {
			return false
		}
		excess--
		return true
	})
	p.Revoked = p.Revoked[max(0, excess):]
}

// WasRevoked reports whether a token of this name was revoked.
func (p *Policy) WasRevoked(name string) bool {
	return slices.ContainsFunc(p.Revoked, func(entry string) bool { return strings.HasPrefix(entry, name+" ") })
}

// Succeed makes p the successor of old: it remembers the tokens that p lacks as revoked. Unless revive is set, it
// removes the tokens that old knows as revoked, and returns their names. A recovery goes on unless p ends it.
func (p *Policy) Succeed(old *Policy, revive bool) (leftOut []string, err error) {
	p.Restoring = p.Restoring || old.Restoring && !p.EndsRestoring
	for _, entry := range p.Revoked {
		if p.Tokens[entry] != nil && !slices.Contains(old.Revoked, entry) {
			return nil, fmt.Errorf("the name %s under 'revoked' revokes nothing: remove that line, and remove the token from 'tokens'", entry)
		}
	}
	revoked, present := map[string]bool{}, map[string]bool{}
	hashOf := func(entry string) string { return entry[strings.LastIndexByte(entry, ' ')+1:] }
	entries := slices.Concat(old.Revoked, p.Revoked)
	for _, entry := range entries {
		revoked[hashOf(entry)] = true
	}
	p.Tokens = maps.Clone(p.Tokens)
	for _, t := range p.Sorted() {
		if hash := hashOf(revocation(t)); revoked[hash] && !revive {
			leftOut = append(leftOut, t.Name)
			delete(p.Tokens, t.Name)
		} else {
			present[hash] = true
		}
	}
	for _, t := range old.Sorted() {
		entries = append(entries, revocation(t))
	}
	p.Revoked = slices.DeleteFunc(entries, func(entry string) bool {
		skip := present[hashOf(entry)]
		present[hashOf(entry)] = true // each stands once
		return skip
	})
	isOld := func(name string) bool {
		return old.Tokens[name] != nil && old.Tokens[name].SHA256 == p.Tokens[name].SHA256
	}
	// Twins that come together are from an earlier release, and keep their meaning.
	if a, b := token.Twins(p.Tokens, func(a, b string) bool { return isOld(a) != isOld(b) }); a != "" {
		return nil, fmt.Errorf("the tokens %s and %s have the same sha256, so revoking one would leave the secret at work: make a token for each with 'estorajed token'", a, b)
	}
	return leftOut, nil
}

// ExpiredKept is how long a token stays in the policy after its end. Meanwhile its clients are told why they get 401,
// and -like can make its successor.
const ExpiredKept = 3 * 24 * time.Hour

// ExpiredMax is how many tokens stay after their end. Each change rewrites them all, so those of jobs must not pile up.
const ExpiredMax = 200

// Fit removes the tokens that ended ExpiredKept ago, and the earliest beyond ExpiredMax, or all that have ended if room
// is short. They are not remembered as revoked. Fit also limits Revoked, and returns the text.
func (p *Policy) Fit(old *Policy, now time.Time) (text string, err error) {
	p.Tokens = maps.Clone(p.Tokens)
	p.trimRevoked(now)
	p.trimExpired(now)
	for _, limit := range []time.Time{now.Add(-ExpiredKept), now} {
		maps.DeleteFunc(p.Tokens, func(_ string, t *token.Token) bool { return t.Ended(limit) })
		if text = p.Text(); len(text) <= BytesMax {
			return text, nil
		}
	}
	if len(text) > len(old.Text()) { // a revocation always fits
		return "", fmt.Errorf("the policy would have %d bytes; at most %s are allowed", len(text), rules.FormatSize(BytesMax))
	}
	return text, nil
}

func (p *Policy) trimExpired(now time.Time) {
	expired := slices.DeleteFunc(p.Sorted(), func(t *token.Token) bool { return !t.Ended(now) })
	slices.SortStableFunc(expired, func(a, b *token.Token) int { return a.Expires.Compare(b.Expires) })
	for _, t := range expired[:max(0, len(expired)-ExpiredMax)] {
		delete(p.Tokens, t.Name)
	}
}
