// Package secret reads and writes the file of -secret: all that empty nodes need to form a cluster with TLS and tokens.
package secret

import (
	"bytes"
	"crypto/sha256"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/base/textfile"
)

// A File is the parsed text.
type File struct {
	CA, CAKey []byte // as PEM
	Pin       security.Pin
	Token     string // of the first admin
}

const tokenName = "admin"

// New returns a file with this CA and a new token.
func New(ca, caKey []byte) (File, error) {
	pin, err := security.CheckCA(ca, caKey)
	return File{ca, caKey, pin, (&token.Token{Name: tokenName}).NewSecret()}, err
}

// Text returns what Parse reads.
func (f File) Text() []byte {
	return fmt.Appendf(nil, "# The secret of an estorajed cluster: its first admin token, and its CA. Whoever has it has full access.\n%s\n%s\n%s\n",
		f.Token, bytes.TrimSpace(f.CA), bytes.TrimSpace(f.CAKey))
}

var (
	tokenLine = regexp.MustCompile(`(?m)^` + token.Prefix + tokenName + `_[0-9a-f]{64}$`)
	indent    = regexp.MustCompile(`(?m)^[ \t]+|[ \t]+$`)
)

// Parse reads a file, however an editor or a password manager has saved it. Its errors quote nothing of it.
func Parse(text []byte) (f File, err error) {
	rest := indent.ReplaceAll([]byte(textfile.Decode(text)), nil)
	f.Token = string(tokenLine.Find(rest))
	for block, rest := pem.Decode(rest); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			f.CA = append(f.CA, pem.EncodeToMemory(block)...)
		} else {
			f.CAKey = pem.EncodeToMemory(block)
		}
	}
	if f.Token == "" || f.CA == nil || f.CAKey == nil {
		return File{}, errors.New("it lacks the token, the certificate or the key: give the whole file that 'estorajed secret' has written")
	}
	if f.Pin, err = security.CheckCA(f.CA, f.CAKey); err != nil {
		return File{}, fmt.Errorf("its CA is damaged: %w", err)
	}
	return f, nil
}

// FirstPolicy returns the policy with which a cluster forms. It is the same at each node that has the file.
func (f File) FirstPolicy(restoring bool) string {
	all := token.Prefixes{""}
	admin := &token.Token{Name: tokenName, Read: all, Write: all, Admin: true}
	admin.SHA256 = sha256.Sum256([]byte(strings.TrimPrefix(f.Token, token.Prefix+tokenName+"_")))
	return (&policy.Policy{Restoring: restoring, Tokens: map[string]*token.Token{tokenName: admin}}).Text()
}
