// Package policy holds what a cluster is configured with once: its tokens, and its rules for prefixes. It does no I/O.
//
// A policy is one YAML text (this file, parse.go). Each change makes a new Record of it, and the record with the highest serial
// wins everywhere (record.go). So the nodes agree however a record reaches them: from etcd, from a peer or from disk.
package policy

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// The limits of a policy.
const (
	BytesMax    = 512 << 10 // of its text
	prefixesMax = 2000      // that have rules; each has a count of its keys, and metrics
	revokedMax  = 1000      // revoked tokens that are remembered
)

// A Policy is the parsed text. The zero value lets no client in.
type Policy struct {
	Open      bool // clients need no token, except for changes of the cluster
	Restoring bool // a backup is yet to be loaded, so clients get 503
	Tokens    map[string]*token.Token
	Rules     rules.Table
	Revoked   []string // the name, any end, and the start of the hash of each revoked token, oldest first

	// EndsRestoring means that the text says 'restoring: false'. It belongs to one change, and is not stored.
	EndsRestoring bool
}

// A document is the YAML of a Policy.
type document struct {
	Open      bool                    `yaml:"open,omitempty"`
	Restoring bool                    `yaml:"restoring,omitempty"`
	Tokens    map[string]*token.Token `yaml:"tokens"`
	Expire    list                    `yaml:"expire,omitempty"`
	Quota     list                    `yaml:"quota,omitempty"`
	Keep      list                    `yaml:"keep,omitempty"`
	Audit     list                    `yaml:"audit,omitempty"`
	Public    list                    `yaml:"public,omitempty"`
	Revoked   list                    `yaml:"revoked,omitempty"`
}

// rules returns the lists in the order of rules.Kinds.
func (d *document) rules() []*list { return []*list{&d.Expire, &d.Quota, &d.Keep, &d.Audit, &d.Public} }

// A list has the rules of one kind, or the revoked tokens.
type list []string

func (l list) MarshalYAML() (any, error) { return token.Portable(l), nil }

// A printed text stands between these lines. Without the last one it was cut, and what is left might grant more.
const (
	firstLine = "# The tokens and rules of an estorajed cluster. To change them: estorajed policy apply FILE\n"
	lastLine  = "# End of the policy. Keep this line."
)

// Text returns the policy as YAML. Equal policies have equal texts.
func (p *Policy) Text() string {
	d := document{Open: p.Open, Restoring: p.Restoring, Tokens: p.Tokens, Revoked: p.Revoked}
	for i, kind := range rules.Kinds {
		*d.rules()[i] = p.Rules.Sorted(kind)
	}
	return firstLine + token.EncodeYAML(d) + lastLine + "\n"
}

// ChangeText is Text for a request that replaces the policy.
func (p *Policy) ChangeText() string {
	if p.EndsRestoring {
		return "restoring: false\n" + p.Text()
	}
	return p.Text()
}

// ErrRestoring refuses to drop a policy that keeps clients out.
var ErrRestoring = errors.New("the cluster waits for its backup, and only the policy keeps clients out: run 'estorajed recover' first, or apply a policy with 'restoring: false'")

// TokenFile returns a token file that grants what the policy's tokens grant now. It cannot hold their ends.
func (p *Policy) TokenFile(now time.Time) string {
	tokens := map[string]token.Token{}
	for name, t := range p.Tokens {
		if !t.Ended(now) {
			entry := *t
			entry.Expires = time.Time{}
			tokens[name] = entry
		}
	}
	return token.EncodeYAML(tokens)
}

// IsHuge reports whether the tokens' prefixes alone are beyond BytesMax. Only the aliases of a token file lead there.
// Text and TokenFile would take much memory then.
func (p *Policy) IsHuge() bool {
	size := 0
	for _, t := range p.Tokens {
		for _, prefix := range slices.Concat(t.Read, t.Write) {
			if size += len(prefix) + 2; size > BytesMax {
				return true
			}
		}
	}
	return false
}

// Sorted returns the tokens in the order of their names.
func (p *Policy) Sorted() []*token.Token {
	return slices.SortedFunc(maps.Values(p.Tokens), func(a, b *token.Token) int { return strings.Compare(a.Name, b.Name) })
}
