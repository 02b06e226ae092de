package api

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// A grant returns an error unless the client may send the request. It runs before the route's limit and handler, so a
// refusal does not reveal whether a key exists.
type grant func(x *exchange) error

// public allows everybody, even without a token.
func public(*exchange) error { return nil }

// anyToken allows every valid token, whatever its scopes.
func anyToken(x *exchange) error {
	return x.checkToken(func(*token.Token) error { return nil })
}

// readKey allows the tokens that may read the request's key.
func readKey(x *exchange) error { return readKeyNamed(x, x.key) }

func readKeyNamed(x *exchange, k key.Key) error {
	t, err := x.reader(string(k))
	if t == nil {
		return err
	}
	return checkPrefixes(t, "read", t.Read, string(k))
}

// reader is token, for a request that reads only keys with this prefix. If they are public, both results are nil. A
// wider list always needs a token: a client that waits to be asked for its password would take a part for the whole.
func (x *exchange) reader(prefix string) (*token.Token, error) {
	t, err := x.token()
	if (t != nil || err != nil) && x.isPublic(prefix) {
		x.isAnonymous = t == nil
		return nil, nil
	}
	return t, err
}

func (x *exchange) isPublic(prefix string) bool {
	_, public := x.rules().Public.For(key.Key(prefix))
	return public
}

// writeKey allows the tokens that may write the request's key.
func writeKey(x *exchange) error {
	return x.checkToken(func(t *token.Token) error { return checkPrefixes(t, "write", t.Write, string(x.key)) })
}

// locateKey allows the tokens that may read the key in the path's parameter.
func locateKey(x *exchange) error {
	return x.checkToken(func(t *token.Token) error {
		k, err := x.keyToLocate()
		if err != nil {
			return refuse(errcode.BadKey, "%v", err)
		}
		return checkPrefixes(t, "read", t.Read, string(k))
	})
}

// listKeys allows the tokens that may read some key with the query's prefix. It confines the list to those keys.
func listKeys(x *exchange) error {
	request, err := parseListRequest(x.request)
	if err != nil {
		return cmp.Or(anyToken(x), err)
	}
	token, err := x.reader(request.query.Prefix)
	if err != nil {
		return err
	}
	x.listing = request
	return confineQuery(&x.listing.query, token)
}

// watchKeys is like listKeys, for a stream.
func watchKeys(x *exchange) error {
	q, err := parseWatchQuery(x.request.URL.RawQuery)
	if err != nil {
		return cmp.Or(anyToken(x), err)
	}
	token, err := x.reader(q.Prefix)
	if err != nil {
		return err
	}
	x.watched = &q
	return confineQuery(x.watched, token)
}

// confineQuery limits q to the keys that the token may read, and returns an error if none are left. A nil token may
// read all keys.
func confineQuery(q *listing.Query, t *token.Token) error {
	if t == nil {
		return nil
	}
	if q.Within = append([]string{}, t.Read...); q.IsEmpty() {
		return checkPrefixes(t, "read", t.Read, q.Prefix)
	}
	return nil
}

// readMetrics allows tokens with the scope metrics or admin, and those that may read all keys. With Config.OpenMetrics
// it allows everybody.
func readMetrics(x *exchange) error {
	if x.server.config.OpenMetrics {
		return nil
	}
	return x.checkToken(func(t *token.Token) error {
		if !t.Metrics && !t.Admin && !t.Read.Match("") {
			return forbidden(t, "lacks the scope metrics")
		}
		return nil
	})
}

// admin allows tokens with the scope admin. If clients need no token, it also allows those on the same machine.
func admin(x *exchange) error {
	if !x.server.config.Tokens.Required() && x.isLocal() {
		return nil
	}
	return x.checkAdmin("without tokens, only a client on the node's own machine may change the cluster, and it must connect without a proxy")
}

// adminToken is like admin, but always needs a token. A proxy on this machine need not reveal itself, and local
// programs have the admin port.
func adminToken(x *exchange) error {
	return x.checkAdmin("this node has no tokens, so it takes commands only at its admin port: run the command on a node's machine, without -url")
}

// policyToken is adminToken for requests that the admin port does not take.
func policyToken(x *exchange) error {
	return x.checkAdmin("this needs an admin token even if clients need none; on a node's machine, run the command with sudo")
}

// reporter is admin, for a request that changes nothing.
func reporter(x *exchange) error {
	if !x.server.config.Tokens.Required() && x.isLocal() {
		return nil
	}
	return policyToken(x)
}

// checkAdmin allows tokens with the scope admin, even if clients need no token. In that case, others get this text.
func (x *exchange) checkAdmin(textIfOpen string) error {
	t, err := x.sentToken()
	switch {
	case t == nil && !x.server.config.Tokens.Required():
		return refuse(errcode.LocalOnly, "%s; nothing was done", textIfOpen)
	case t != nil && !t.Admin:
		return forbidden(t, "lacks the scope admin")
	}
	return err
}

// checkToken returns an error unless the client has a valid token that passes check. If clients need no token, every
// request is permitted.
func (x *exchange) checkToken(check func(*token.Token) error) error {
	t, err := x.token()
	if t == nil {
		return err
	}
	return check(t)
}

// token returns the client's token, or an error if it has no valid one. If it needs none, both results are nil.
func (x *exchange) token() (*token.Token, error) {
	if !x.server.config.Tokens.Required() {
		return nil, nil
	}
	return x.sentToken()
}

func (x *exchange) sentToken() (*token.Token, error) {
	secret, ok := token.Sent(x.request.Header["Authorization"])
	if !ok {
		return nil, x.unauthorized(bearerChallenge, "a token is needed: give it as the password of any user name, or send the header 'Authorization: Bearer TOKEN'")
	}
	t := x.server.config.Tokens.Find(secret)
	if t == nil {
		x.refused = x.server.config.Tokens.Refusal(secret)
		return nil, x.refuseWrongToken(secret)
	}
	x.server.config.Tokens.NoteUse(t, func() string { return describeClient(x.request) })
	if x.ResponseWriter != nil { // a twin has no connection
		x.conn.Authenticated()
	}
	x.tokenName = t.Name
	return t, nil
}

// recheckToken is checkToken for a request that has waited since its grant. Its token may have been revoked meanwhile.
func (x *exchange) recheckToken(check func(*token.Token) error) error {
	tokens := x.server.config.Tokens
	if !tokens.Required() {
		return nil
	}
	secret, _ := token.Sent(x.request.Header["Authorization"])
	if t := tokens.Find(secret); t != nil {
		return check(t)
	}
	return x.unauthorized(invalidTokenChallenge, "this token has been revoked, or has expired")
}

// recheckReader is recheckToken, unless the keys with this prefix are public.
func (x *exchange) recheckReader(prefix string, check func(*token.Token) error) error {
	if x.isPublic(prefix) {
		return nil
	}
	return x.recheckToken(check)
}

// The challenges of a 401: RFC 6750, section 3, and RFC 7617, section 2.
const (
	bearerChallenge       = `Bearer realm="estorajed"`
	invalidTokenChallenge = bearerChallenge + `, error="invalid_token"`
	basicChallenge        = `Basic realm="estorajed", charset="UTF-8"`
)

// unauthorized returns a 401 with the given Bearer challenge. Many clients send their password only after a Basic
// challenge. But that one opens a browser's dialog, which a page avoids by sending X-Requested-With.
func (x *exchange) unauthorized(challenge, text string) *refusal {
	r := &refusal{code: errcode.Unauthorized, challenges: []string{challenge}, text: text + "; nothing was done"}
	if len(x.request.Header["X-Requested-With"]) == 0 {
		r.challenges = append(r.challenges, basicChallenge)
	}
	return r
}

// refuseWrongToken answers at once. A secret is too long to guess, so a delay would only slow down the builds of those
// whose token was revoked.
func (x *exchange) refuseWrongToken(secret string) error {
	if end := x.server.config.Tokens.EndOf(secret); !end.IsZero() {
		return x.unauthorized(invalidTokenChallenge, "this token expired at "+end.Format(time.RFC3339))
	}
	if !token.IsWellFormed(secret) {
		return x.unauthorized(invalidTokenChallenge, "this token is not known here, and is incomplete or no token at all: a token is esto_NAME_ and 64 hexadecimal digits")
	}
	return x.unauthorized(invalidTokenChallenge, "this token is not known here; it may have been revoked")
}

// checkPrefixes returns an error unless k starts with one of the prefixes that the token grants. scope is "read" or
// "write".
func checkPrefixes(t *token.Token, scope string, prefixes token.Prefixes, k string) error {
	if prefixes.Match(k) {
		return nil
	}
	if len(prefixes) == 0 {
		return forbidden(t, "lacks the scope "+scope)
	}
	var quoted []string
	for _, p := range prefixes {
		quoted = append(quoted, fmt.Sprintf("%.64q", p))
	}
	return forbidden(t, fmt.Sprintf("may only %s keys that begin with %.500s", scope, strings.Join(quoted, " or ")))
}

func forbidden(t *token.Token, reason string) error {
	return refuse(errcode.TokenDenied, "the token %s %s; nothing was done", t.Name, reason)
}
