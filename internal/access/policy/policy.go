// Package policy holds what a cluster is configured with once: its tokens, and its rules for prefixes. It does no I/O.
//
// A policy is one YAML text (this file). Each change makes a new Record of it, and the record with the highest serial
// wins everywhere (record.go). So the nodes agree however a record reaches them: from etcd, from a peer or from disk.
package policy

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/rules"
	"github.com/estorajed/estorajed/internal/textfile"
)

// The limits of a policy.
const (
	BytesMax    = 512 << 10 // of its text
	prefixesMax = 2000      // that have rules; each has a count of its keys, and metrics
	revokedMax  = 1000      // revoked tokens that are remembered
)

// A Policy is the parsed text. The zero value lets no client in.
type Policy struct {
	Open    bool // clients need no token, except for changes of the cluster
	Tokens  map[string]*token.Token
	Rules   rules.Table
	Revoked []string // the name and the start of the hash of each revoked token, oldest first
}

// A document is the YAML of a Policy.
type document struct {
	Open    bool                    `yaml:"open,omitempty"`
	Tokens  map[string]*token.Token `yaml:"tokens"`
	Expire  list                    `yaml:"expire,omitempty"`
	Quota   list                    `yaml:"quota,omitempty"`
	Keep    list                    `yaml:"keep,omitempty"`
	Audit   list                    `yaml:"audit,omitempty"`
	Public  list                    `yaml:"public,omitempty"`
	Revoked list                    `yaml:"revoked,omitempty"`
}

const fields = "open, tokens, expire, quota, keep, audit, public or revoked; a token has sha256, expires, read, write, metrics or admin"

// rules returns the lists in the order of rules.Kinds.
func (d *document) rules() []*list { return []*list{&d.Expire, &d.Quota, &d.Keep, &d.Audit, &d.Public} }

// A list may also be written as a single item.
type list []string

func (l *list) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind == yaml.ScalarNode {
		*l = list{n.Value}
		return nil
	}
	return n.Decode((*[]string)(l))
}

// A printed text stands between these lines. Without the last one it was cut, and what is left might grant more.
const (
	firstLine = "# The tokens and rules of an estorajed cluster. To change them: estorajed policy apply FILE\n"
	lastLine  = "# End of the policy. Keep this line."
)

// Parse reads a policy, however an editor has saved it. Errors are one-line messages for the user.
func Parse(file []byte) (*Policy, error) {
	if len(file) > 4*BytesMax { // comments and UTF-16 need room
		return nil, fmt.Errorf("it is longer than %s", rules.FormatSize(4*BytesMax))
	}
	if text := textfile.Decode(file); strings.Contains(text, firstLine) && !strings.Contains(text, lastLine) {
		return nil, fmt.Errorf("it was cut short: its last line must be %q", lastLine)
	}
	var d *document
	if err := token.DecodeYAML(file, &d, fields); err != nil {
		return nil, err
	}
	if d == nil {
		return nil, errors.New("it is empty; to remove all tokens and rules, write 'tokens: {}'")
	}
	p := &Policy{Open: d.Open, Tokens: map[string]*token.Token{}, Revoked: d.Revoked}
	for name, t := range d.Tokens {
		if t != nil {
			t = new(*t) // entries may be aliases of each other
			t.Expires = t.Expires.UTC()
		}
		p.Tokens[name] = t
	}
	if err := token.CheckTokens(p.Tokens, file); err != nil {
		return nil, err
	}
	for i, kind := range rules.Kinds {
		text := strings.Join(*d.rules()[i], " ")
		if strings.ContainsRune(text, '\uFFFD') {
			return nil, fmt.Errorf("%s has a character that is not UTF-8: save the file as UTF-8", kind)
		}
		if err := p.Rules.Set(kind, text); err != nil {
			return nil, fmt.Errorf("%s: %w", kind, err)
		}
	}
	if n := len(p.Rules.Prefixes()); n > prefixesMax {
		return nil, fmt.Errorf("%d prefixes have rules; at most %d may", n, prefixesMax)
	}
	return p, p.Rules.Check()
}

// Text returns the policy as YAML. Equal policies have equal texts.
func (p *Policy) Text() string {
	d := document{Open: p.Open, Tokens: p.Tokens, Revoked: p.Revoked}
	for i, kind := range rules.Kinds {
		*d.rules()[i] = p.Rules.Sorted(kind)
	}
	return firstLine + token.EncodeYAML(d) + lastLine + "\n"
}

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

// Sorted returns the tokens in the order of their names.
func (p *Policy) Sorted() []*token.Token {
	return slices.SortedFunc(maps.Values(p.Tokens), func(a, b *token.Token) int { return strings.Compare(a.Name, b.Name) })
}
