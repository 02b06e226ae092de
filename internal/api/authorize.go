package api

import (
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/security"
)

// authorize returns an error unless the client's token permits the request. If Config.Tokens is nil, every request is
// permitted. The check runs before the endpoint, so a refusal does not reveal whether a key exists.
func (x *exchange) authorize() error {
	c := &x.server.config
	// Load balancers send no token. If health checks required a token, balancers would consider every node down.
	public := x.route == RouteHealth || x.route == RouteReady || x.route == RouteMetrics && c.OpenMetrics
	if c.Tokens == nil || public {
		return nil
	}
	secret, ok := security.Bearer(x.request.Header["Authorization"])
	if !ok {
		return unauthorized("a token is needed: send the header 'Authorization: Bearer TOKEN'")
	}
	if t := c.Tokens.Find(secret); t != nil {
		if clientConn := underlyingConn(x.request); clientConn != nil {
			clientConn.authenticated.Store(true)
		}
		return x.checkGrants(t)
	}
	return x.refuseWrongToken()
}

func unauthorized(text string) *refusal {
	return &refusal{
		status: http.StatusUnauthorized, reason: ReasonUnauthorized, header: map[string]string{"WWW-Authenticate": "Bearer"},
		text: text + "; nothing was done",
	}
}

// refuseWrongToken delays the answer to a wrong token, to slow down guessing. Only a limited number of answers are
// delayed at a time, so that attackers cannot occupy all connections. At the limit, refuseWrongToken answers at once
// and closes the connection.
func (x *exchange) refuseWrongToken() error {
	r := unauthorized("this token is not known here; it may have been revoked")
	select {
	case x.server.wrongTokens <- struct{}{}:
	default:
		r.header["Connection"] = "close"
		return r
	}
	defer func() { <-x.server.wrongTokens }()
	began := time.Now()
	select {
	case <-time.After(x.server.limits.WrongTokenDelay):
	case <-x.ctx.Done():
	}
	x.body.waited += time.Since(began) // the delay counts as the client's time, so the server is not reported as slow
	return r
}

// checkGrants returns an error unless the token allows the request. Three actions need a specific grant: accessing or
// locating a key, reading /metrics, and removing a node. For all other requests, any valid token will do.
func (x *exchange) checkGrants(t *security.Token) error {
	k, method := x.key, x.request.Method
	switch x.route {
	case RouteDelete:
		if !t.Admin {
			return forbidden(t, "lacks the scope admin")
		}
		return nil
	case RouteMetrics:
		if !t.Metrics && !t.Admin && !t.Read.Match("") {
			return forbidden(t, "lacks the scope metrics")
		}
		return nil
	case RouteNodes:
		k, _ = x.keyToLocate() // the error can be ignored: the endpoint rejects an invalid key later
		method = http.MethodGet
	}
	if k == "" {
		return nil
	}
	switch method {
	case http.MethodGet, http.MethodHead:
		return checkPrefixes(t, "read", t.Read, string(k))
	case http.MethodPut, http.MethodPost, http.MethodDelete:
		return checkPrefixes(t, "write", t.Write, string(k))
	}
	return nil
}

// checkPrefixes returns an error unless k starts with one of the prefixes that the token grants. scope is "read" or
// "write".
func checkPrefixes(t *security.Token, scope string, prefixes security.Prefixes, k string) error {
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

func forbidden(t *security.Token, reason string) error {
	return refuse(http.StatusForbidden, ReasonForbidden, "the token %s %s; nothing was done", t.Name, reason)
}
