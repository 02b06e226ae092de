package security

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/estorajed/estorajed/internal/sleep"
)

// TokenPrefix is the start of every token; the full form is esto_NAME_SECRET. The prefix lets secret scanners find
// tokens that were published by mistake.
const TokenPrefix = "esto_"

// tokenPollInterval is the interval at which Watch polls the token file.
const tokenPollInterval = time.Second

// Tokens holds the entries from the latest valid version of a token file. Its methods may run concurrently.
type Tokens struct {
	path       string
	lastParsed tokenFile // the last version parsed, valid or not; only OpenTokens and Watch use it
	current    atomic.Pointer[tokenSet]
	refused    atomic.Bool
}

// A tokenSet holds one parsed version of the token file.
type tokenSet struct {
	tokens map[string]*Token
	digest string // hash of the file's contents; equal on nodes that have the same file
}

// OpenTokens reads the token file. Errors are one-line messages for the user.
func OpenTokens(path string) (*Tokens, error) {
	t := &Tokens{path: path, lastParsed: readTokenFile(path)}
	return t, t.reload()
}

// reload parses t.lastParsed and, if it is valid, makes it the current version.
func (t *Tokens) reload() error {
	tokens, err := t.lastParsed.parse()
	if err == nil && len(tokens) == 0 && t.Count() > 0 && isBlank([]byte(t.lastParsed.text)) {
		err = t.lastParsed.errorf("it is empty; to revoke all tokens, write {} into it")
	}
	t.refused.Store(err != nil)
	if err == nil {
		sum := sha256.Sum256([]byte(t.lastParsed.text))
		t.current.Store(&tokenSet{tokens, hex.EncodeToString(sum[:8])})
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

// Count returns how many tokens are valid.
func (t *Tokens) Count() int {
	if set := t.current.Load(); set != nil {
		return len(set.tokens)
	}
	return 0
}

// Digest returns a hash of the token file in use, so that the files of different nodes can be compared. It returns ""
// if there is no token file.
func (t *Tokens) Digest() string {
	if t == nil {
		return ""
	}
	return t.current.Load().digest
}

// Advice returns that of each token in use; see Token.Advice. t may be nil.
func (t *Tokens) Advice() (advice []string) {
	if t == nil || t.Count() == 0 {
		return nil
	}
	for _, token := range t.current.Load().tokens {
		if err := token.Advice(); err != nil {
			advice = append(advice, err.Error())
		}
	}
	slices.Sort(advice)
	return advice
}

// Refused reports whether the newest version of the file was rejected.
func (t *Tokens) Refused() bool { return t != nil && t.refused.Load() }

// Find returns the token file's entry for a client's token, or nil if the token is not valid. It compares the secret in
// constant time.
func (t *Tokens) Find(token string) *Token {
	rest, prefixed := strings.CutPrefix(token, TokenPrefix)
	sep := max(0, strings.LastIndexByte(rest, '_'))
	entry, known := t.current.Load().tokens[rest[:sep]]
	if !known {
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

// SentToken returns the token in a request's Authorization header. That is a bearer token (RFC 6750), or the password of
// Basic authentication (RFC 7617), whose user name is ignored. There must be exactly one such header.
func SentToken(authorization []string) (token string, ok bool) {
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
	token = CleanToken(token)
	return token, token != ""
}

// CleanToken removes what files and editors put around a token: line ends, byte-order marks and quotes.
func CleanToken(token string) string {
	return strings.TrimFunc(token, func(r rune) bool {
		return r == utf8.RuneError || unicode.In(r, unicode.White_Space, unicode.Cf, unicode.Quotation_Mark)
	})
}

// LooksLikeToken reports whether token has the form of those that AddToken makes.
func LooksLikeToken(token string) bool {
	return strings.HasPrefix(token, TokenPrefix) && len(token)-strings.LastIndexByte(token, '_')-1 == secretDigits
}
