package token

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/base/textfile"
)

// Prefix is the start of every token; the full form is esto_NAME_SECRET. The prefix lets secret scanners find
// tokens that were published by mistake.
const Prefix = "esto_"

// tokenPollInterval is the interval at which Watch polls the token file.
const tokenPollInterval = time.Second

// Tokens holds the tokens that a node accepts: those of the cluster, or else those of the latest valid version of its
// token file. The zero value has no file. Its methods may run concurrently.
type Tokens struct {
	// Node is the node's own token, which has all rights; may be nil. It and Now are set before the first request.
	Node *Token
	Now  func() time.Time // decides whether a token has ended
	// IsAlwaysRequired keeps all clients out while there is neither a file nor a policy. It is set before the first request.
	IsAlwaysRequired bool

	path       string
	lastParsed tokenFile // the last version parsed, valid or not; only Open and Watch use it
	current    atomic.Pointer[Set]
	refused    atomic.Bool

	held atomic.Pointer[Set] // the cluster's; nil if it holds none
	uses sync.Map            // name → Use
}

// A Set is one version of the token file, or of the cluster's tokens. It is never modified.
type Set struct {
	Tokens map[string]*Token
	Digest string // equal on nodes that have the same version
	Open   bool   // clients need no token
	// Revoked has a line for each former token, which ends in the Fingerprint of its secret. A file has none.
	Revoked []string

	misread []error // why grants of the file were left out
}

// Hold replaces the file's tokens by the cluster's. With nil, the file counts again.
func (t *Tokens) Hold(set *Set) {
	t.held.Store(set)
	t.uses.Range(func(name, _ any) bool {
		if t.inUse().Tokens[name.(string)] == nil {
			t.uses.Delete(name)
		}
		return true
	})
}

// OfFile returns the tokens of the file, or nil if there is no file.
func (t *Tokens) OfFile() *Set { return t.current.Load() }

var everybody, nobody = Set{Open: true}, Set{Digest: "none"}

func (t *Tokens) inUse() *Set {
	if t == nil {
		return &everybody
	}
	if t.IsAlwaysRequired {
		return cmp.Or(t.held.Load(), t.current.Load(), &nobody)
	}
	return cmp.Or(t.held.Load(), t.current.Load(), &everybody)
}

// Required reports whether clients need a token. t may be nil.
func (t *Tokens) Required() bool { return !t.inUse().Open }

// Open reads the token file. Errors are one-line messages for the user. After one, the result accepts no token.
func Open(path string) (*Tokens, error) {
	t := &Tokens{path: path, lastParsed: readTokenFile(path)}
	t.current.Store(&nobody)
	return t, t.reload()
}

// reload parses t.lastParsed and, if it is valid, makes it the current version.
func (t *Tokens) reload() error {
	set, err := t.lastParsed.parse()
	if err == nil && len(set.Tokens) == 0 && t.Count() > 0 && strings.TrimSpace(textfile.Decode([]byte(t.lastParsed.text))) == "" {
		err = t.lastParsed.errorf("it is empty; to revoke all tokens, write {} into it")
	}
	t.refused.Store(err != nil)
	if err == nil {
		t.current.Store(set)
	}
	return err
}

// Watch reloads the file when it changes, until ctx ends. After each change it reports the number of valid tokens. If
// the new file is rejected, err says why, and the previous version stays in use.
func (t *Tokens) Watch(ctx context.Context, report func(tokens int, err error)) {
	last := t.lastParsed
	for range sleep.Every(ctx, tokenPollInterval) {
		file := readTokenFile(t.path)
		if file == last && file != t.lastParsed { // two reads must agree, as the file may be half written
			t.lastParsed = file
			err := t.reload()
			report(t.Count(), err)
		}
		last = file
	}
}

// Count returns how many tokens the file has.
func (t *Tokens) Count() int {
	if set := t.current.Load(); set != nil {
		return len(set.Tokens)
	}
	return 0
}

// Digest returns a hash of the tokens in use, so that those of different nodes can be compared. It returns "" if
// clients need no token.
func (t *Tokens) Digest() string {
	if set := t.inUse(); !set.Open {
		return set.Digest
	}
	return ""
}

// Advice returns the grants of the file that were left out, and then what may be a mistake; see Token.Advice. t may be
// nil.
func (t *Tokens) Advice() (advice []string) {
	if t == nil || t.OfFile() == nil {
		return nil
	}
	set := t.OfFile()
	for _, why := range set.misread {
		advice = append(advice, why.Error()+"; this grant is left out")
	}
	if a, b := Twins(set.Tokens, func(_, _ string) bool { return true }); a != "" {
		advice = append(advice, fmt.Sprintf("the tokens %s and %s have the same sha256, so the secret works until both are removed", a, b))
	}
	for _, name := range slices.Sorted(maps.Keys(set.Tokens)) {
		if len(advice) < adviceMax {
			advice = append(advice, set.Tokens[name].Advice()...)
		}
	}
	return advice[:min(len(advice), adviceMax)]
}

// Refused reports whether the newest version of the file was rejected.
func (t *Tokens) Refused() bool { return t != nil && t.refused.Load() }

// Find returns the entry for a client's token, or nil if the token is not valid. It compares the secret in constant
// time. t may be nil.
func (t *Tokens) Find(token string) *Token {
	entry := t.find(token)
	if entry != nil && !entry.Expires.IsZero() && entry.Ended(t.Now()) {
		return nil
	}
	return entry
}

// EndOf returns when a token ends that Find would accept but for its end, or else the zero time.
func (t *Tokens) EndOf(token string) time.Time { return cmp.Or(t.find(token), &Token{}).Expires }

// The reasons for which a token is refused.
const (
	Expired = "expired"
	Revoked = "revoked"
	Unknown = "unknown" // anybody can make such a token up, with any name
)

// A Refusal says which token was refused, and why.
type Refusal struct{ Name, Reason string }

// Refusal describes a token that Find does not accept. It is zero unless the token has the right form, so the name is
// safe to log. t may be nil.
func (t *Tokens) Refusal(token string) Refusal {
	if !IsWellFormed(token) {
		return Refusal{}
	}
	sep := len(token) - secretDigits - 1
	name, fingerprint := token[min(len(Prefix), sep):sep], digest(sha256.Sum256([]byte(token[sep+1:]))).Fingerprint()
	isThis := func(line string) bool {
		return strings.HasSuffix(line, fingerprint) && strings.HasPrefix(line, name+" ")
	}
	switch {
	case !tokenName.MatchString(name):
		return Refusal{}
	case t.find(token) != nil:
		return Refusal{name, Expired}
	case slices.ContainsFunc(t.inUse().Revoked, isThis):
		return Refusal{name, Revoked}
	}
	return Refusal{name, Unknown}
}

func (t *Tokens) find(token string) *Token {
	rest, prefixed := strings.CutPrefix(token, Prefix)
	sep := max(0, strings.LastIndexByte(rest, '_'))
	entry, known := t.inUse().Tokens[rest[:sep]]
	switch {
	case known:
	case t != nil && t.Node != nil && t.Node.Name == rest[:sep]:
		entry, known = t.Node, true
	default:
		entry = &Token{}
	}
	secret := rest[min(sep+1, len(rest)):]
	sum := sha256.Sum256([]byte(secret))
	same := subtle.ConstantTimeCompare(sum[:], entry.SHA256[:]) == 1
	// The length check rejects short, hand-made secrets, which could be guessed.
	if !same || !known || !prefixed || len(secret) != secretDigits {
		return nil
	}
	return entry
}

// Sent returns the token in a request's Authorization header. That is a bearer token (RFC 6750), or the password of
// Basic authentication (RFC 7617), whose user name is ignored. There must be exactly one such header.
func Sent(authorization []string) (token string, ok bool) {
	if len(authorization) != 1 {
		return "", false
	}
	scheme, token, _ := strings.Cut(strings.TrimSpace(authorization[0]), " ")
	switch {
	case strings.EqualFold(scheme, "Basic"):
		login, err := base64.StdEncoding.DecodeString(strings.TrimSpace(token))
		if err != nil {
			return "", false
		}
		_, token, _ = strings.Cut(string(login), ":")
	case !strings.EqualFold(scheme, "Bearer"):
		return "", false
	}
	token = Clean(token)
	return token, token != ""
}

// Clean removes what files and editors put around a token: line ends, byte-order marks and quotes.
func Clean(token string) string {
	return strings.TrimFunc(token, func(r rune) bool {
		return r == utf8.RuneError || unicode.In(r, unicode.White_Space, unicode.Cf, unicode.Quotation_Mark)
	})
}

// IsWellFormed reports whether token has the form of those that Add makes.
func IsWellFormed(token string) bool {
	return strings.HasPrefix(token, Prefix) && len(token)-strings.LastIndexByte(token, '_')-1 == secretDigits
}
