// Package token makes the tokens of clients, and looks them up. Package api enforces their permissions.
//
// A token file holds each token's hash and permissions, never its secret.
package token

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/rules"
)

// A Token is an entry of the token file: the hash of a secret, and the permissions that the secret grants.
type Token struct {
	Name    string    `yaml:"-"` // the entry's key in the YAML mapping
	SHA256  digest    `yaml:"sha256"`
	Expires time.Time `yaml:"expires,omitempty"` // zero means never; only the cluster's tokens have an end
	Read    Prefixes  `yaml:"read,flow,omitempty"`
	Write   Prefixes  `yaml:"write,flow,omitempty"`
	Metrics bool      `yaml:"metrics,omitempty"`
	Admin   bool      `yaml:"admin,omitempty"`
}

// Prefixes are prefixes of keys; "" matches all keys.
type Prefixes []string

// Match reports whether k begins with one of the prefixes.
func (p Prefixes) Match(k string) bool {
	return slices.ContainsFunc(p, func(prefix string) bool { return strings.HasPrefix(k, prefix) })
}

// MarshalYAML implements yaml.Marshaler.
func (p Prefixes) MarshalYAML() (any, error) { return Portable(p), nil }

// A digest is the SHA-256 of a secret. The token file stores it in hexadecimal.
type digest [sha256.Size]byte

func (d digest) MarshalYAML() (any, error) { return d.String(), nil }

func (d digest) String() string { return hex.EncodeToString(d[:]) }

// Fingerprint tells a secret from earlier ones of the same name.
func (d digest) Fingerprint() string { return hex.EncodeToString(d[:8]) }

var tokenName = regexp.MustCompile(`^[A-Za-z0-9._-]{1,63}$`)

const secretDigits = 64 // length of a secret, in hexadecimal digits

// NewSecret gives t the hash of a new secret. It returns the token that the client must send.
func (t *Token) NewSecret() string {
	random := make([]byte, secretDigits/2)
	rand.Read(random) // never fails
	secret := hex.EncodeToString(random)
	t.SHA256 = sha256.Sum256([]byte(secret))
	return Prefix + t.Name + "_" + secret
}

// Ended reports whether the token's lifetime is over.
func (t *Token) Ended(now time.Time) bool { return !t.Expires.IsZero() && !now.Before(t.Expires) }

// Validate returns an error if the token's name or permissions are invalid.
func (t *Token) Validate() error {
	switch {
	case !tokenName.MatchString(t.Name):
		return fmt.Errorf("the name %.70q is invalid: a token name is 1 to 63 characters from A-Z a-z 0-9 . _ -", t.Name)
	case len(t.Read)+len(t.Write) == 0 && !t.Metrics && !t.Admin:
		return fmt.Errorf("the token %s has no permissions: give it read, write, metrics or admin", t.Name)
	}
	for _, prefix := range slices.Concat(t.Read, t.Write) {
		if strings.HasPrefix(prefix, "/") {
			return fmt.Errorf("the token %s has the prefix %.64q, but %w", t.Name, prefix, rules.CheckPrefix(prefix))
		}
	}
	return nil
}

// Advice returns what may be a mistake in the prefixes of a valid token, such as a star, which matches only a star.
func (t *Token) Advice() (advice []string) {
	for _, prefix := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(t.Read, t.Write)))) {
		if doubt := rules.DoubtFolder(prefix); doubt != "" {
			advice = append(advice, fmt.Sprintf("the token %s has the prefix %.64q, but %s", t.Name, prefix, strings.Replace(doubt, fmt.Sprintf("%.64q ", prefix), "it ", 1)))
		}
	}
	return advice
}

// Twins returns the names of two tokens that have the same secret, and that match.
func Twins(tokens map[string]*Token, match func(a, b string) bool) (a, b string) {
	first := map[digest]string{}
	for _, name := range slices.Sorted(maps.Keys(tokens)) {
		if other, found := first[tokens[name].SHA256]; found && match(other, name) {
			return other, name
		}
		first[tokens[name].SHA256] = name
	}
	return "", ""
}
