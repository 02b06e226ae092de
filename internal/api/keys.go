package api

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/estorajed/estorajed/internal/key"
)

const keyMethods = "GET, HEAD, PUT, POST, DELETE, OPTIONS"

// serveKey answers every request that the router did not match to an endpoint: requests for keys, and for unused
// reserved names such as /_foo.
func (s *Server) serveKey(w http.ResponseWriter, r *http.Request) {
	k, err := key.FromPath(r.URL.EscapedPath())
	if err == nil {
		x := s.exchange(w, r, RouteKey)
		x.key = k
		x.run((*exchange).handleKey)
		return
	}
	if r.Method == http.MethodOptions && (r.URL.Path == "/" || r.URL.Path == "*" || r.URL.Path == "") {
		s.exchange(w, r, RouteReady).run((*exchange).serverOptions)
		return
	}
	route, err := s.invalidKeyError(r, err)
	s.exchange(w, r, route).run(func(*exchange) error { return err })
}

// handleKey waits until the concurrency limit admits the request, and then reads, writes or deletes the key.
func (x *exchange) handleKey() error {
	method := x.request.Method
	if method == http.MethodOptions {
		return x.answerOptions(keyMethods)
	}
	if err := x.acquire(&x.server.requests); err != nil {
		return err
	}
	eventual, err := wantsEventual(x.request.URL, method != http.MethodGet && method != http.MethodHead)
	if err != nil {
		return err
	}
	switch method {
	case http.MethodGet, http.MethodHead:
		return x.get(eventual)
	case http.MethodPut, http.MethodPost:
		return x.put()
	case http.MethodDelete:
		return x.delete()
	}
	return notAllowed(method, "a key", keyMethods)
}

func notAllowed(method, target, allow string) error {
	return &refusal{
		status: http.StatusMethodNotAllowed, reason: ReasonMethod,
		header: map[string]string{"Allow": allow},
		text:   fmt.Sprintf("method %.32s is not allowed for %.64s; use one of %s; nothing was done", method, target, allow),
	}
}

// wantsEventual reports whether the query asks for eventual consistency. The only known parameter is "consistency", and
// it affects only reads. Reads ignore all other parameters. Writes reject them. Otherwise, writes to /a?1 and /a?2
// would both go to the key "a", although the client probably means two keys.
func wantsEventual(u *url.URL, isWrite bool) (bool, error) {
	if u.RawQuery == "" {
		if u.ForceQuery && isWrite {
			return false, unknownQueryError("")
		}
		return false, nil
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return false, refuse(http.StatusBadRequest, ReasonBadRequest,
			"the query is malformed: %v; if the key contains a question mark, encode it as %%3F; nothing was done", err)
	}
	if isWrite {
		for name := range query {
			if name != "consistency" {
				return false, unknownQueryError(u.RawQuery)
			}
		}
	}
	values, ok := query["consistency"]
	if !ok {
		return false, nil
	}
	switch consistency := strings.Join(values, ","); consistency {
	case "linearizable":
		return false, nil
	case "eventual":
		return true, nil
	default:
		return false, refuse(http.StatusBadRequest, ReasonBadRequest,
			"consistency=%.64s is not known: leave it out, or use linearizable or eventual; nothing was done", consistency)
	}
}

func unknownQueryError(query string) error {
	return refuse(http.StatusBadRequest, ReasonBadRequest,
		"?%.64s is not part of the key, and writes accept no query parameter except consistency: if the key contains a question mark, encode it as %%3F; nothing was done", query)
}

// invalidKeyError returns the route and the error for a path that names no key. A PUT or POST to a reserved name gets
// 400, whether or not an endpoint has that name.
func (s *Server) invalidKeyError(r *http.Request, cause error) (route string, err error) {
	pathErr, ok := errors.AsType[*key.PathError](cause)
	if !ok || pathErr.Fault != key.Reserved {
		if !isKeyMethod(r.Method) && r.Method != http.MethodOptions {
			return RouteKey, notAllowed(r.Method, "a key", keyMethods)
		}
		return RouteKey, refuse(http.StatusBadRequest, ReasonBadKey, "%v; nothing was done", cause)
	}
	endpoint, _, _ := s.router.Lookup(http.MethodGet, r.URL.Path)
	switch {
	case r.Method == http.MethodPut || r.Method == http.MethodPost:
		err = refuse(http.StatusBadRequest, ReasonBadKey, "%v; nothing was written", cause)
	case endpoint != nil:
		err = notAllowed(r.Method, r.URL.Path, endpointMethods)
	case isKeyMethod(r.Method), r.Method == http.MethodOptions:
		err = refuse(http.StatusNotFound, ReasonBadKey, "there is no endpoint %.64q here; %v", r.URL.Path, cause)
	default:
		err = notAllowed(r.Method, "reserved names", endpointMethods)
	}
	return RouteReserved, err
}

func isKeyMethod(method string) bool {
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodPut, http.MethodPost, http.MethodDelete:
		return true
	}
	return false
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
	if ready := x.server.config.Ready; ready != nil && ready() != nil {
		return x.probe("ready", ready, nil)
	}
	return x.answerOptions(keyMethods)
}
