package api

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/model/errcode"
)

// checkQuery rejects a write's parameters, except "consistency" and those in allowed. Otherwise, writes to /a?1 and /a?2
// would both go to the key "a", although the client probably means two keys.
func checkQuery(u *url.URL, allowed ...string) error {
	if u.RawQuery == "" && !u.ForceQuery {
		return nil
	}
	if _, err := consistencyOf(u); err != nil {
		return err
	}
	for name := range u.Query() {
		if name != "consistency" && !slices.Contains(allowed, name) {
			return unknownQueryError(u.RawQuery)
		}
	}
	if u.RawQuery == "" {
		return unknownQueryError("")
	}
	return nil
}

// consistencyOf reports whether a read asks for eventual consistency. It ignores all other parameters.
func consistencyOf(u *url.URL) (eventual bool, err error) {
	if u.RawQuery == "" {
		return false, nil
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return false, refuse(errcode.BadRequest,
			"the query is malformed: %v; if the key contains a question mark, encode it as %%3F; nothing was done", err)
	}
	switch consistency := strings.Join(query["consistency"], ","); {
	case !query.Has("consistency"), consistency == "linearizable":
		return false, nil
	case consistency == "eventual":
		return true, nil
	default:
		return false, refuse(errcode.BadRequest,
			"consistency=%.64s is not known: leave it out, or use linearizable or eventual; nothing was done", consistency)
	}
}

func unknownQueryError(query string) error {
	return refuse(errcode.BadRequest,
		"?%.64s is not part of the key, and writes accept no query parameter except consistency, ttl (PUT, POST, PATCH) and ID (PUT, POST, UNLOCK): if the key contains a question mark, encode it as %%3F; nothing was done", query)
}

// keyOptions answers OPTIONS for a key.
func (x *exchange) keyOptions() error { return x.answerOptions(x.server.router.keyMethods()) }

// pathOptions answers OPTIONS for a reserved path.
func (x *exchange) pathOptions() error {
	return x.answerOptions(x.server.router.pathMethods(x.request.URL.Path))
}

// answerOptions responds with 200 and lists the given methods in the Allow header.
func (x *exchange) answerOptions(methods string) error {
	h := x.Header()
	h["Allow"], h["Content-Length"] = []string{methods}, zeroLength
	x.WriteHeader(http.StatusOK)
	return nil
}

// serverOptions answers OPTIONS for the whole server, at / or *. HAProxy uses this request as its default health check,
// so the answer also shows whether the node is ready.
func (x *exchange) serverOptions() error {
	if x.refuseUnready() {
		return nil
	}
	return x.keyOptions()
}
