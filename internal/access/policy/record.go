package policy

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/rules"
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

// revocation is a token's entry in Policy.Revoked.
func revocation(t *token.Token) string { return t.Name + " " + t.SHA256.String()[:16] }

// WasRevoked reports whether a token of this name was revoked.
func (p *Policy) WasRevoked(name string) bool {
	return slices.ContainsFunc(p.Revoked, func(entry string) bool { return strings.HasPrefix(entry, name+" ") })
}

// Succeed makes p the successor of old: it remembers the tokens that p lacks as revoked. Unless revive is set, it
// removes the tokens that old knows as revoked, and returns their names.
func (p *Policy) Succeed(old *Policy, revive bool) (leftOut []string, err error) {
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
	p.Revoked = p.Revoked[max(0, len(p.Revoked)-revokedMax):]
	if size := len(p.Text()); size > BytesMax && size > len(old.Text()) { // a revocation always fits
		return nil, fmt.Errorf("the policy would have %d bytes; at most %s are allowed", size, rules.FormatSize(BytesMax))
	}
	return leftOut, nil
}
