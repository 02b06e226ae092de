package api

import (
	"net/http"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
)

// This file decides what pages of other origins may do. sandbox.go confines the pages that are stored here.

// exposedHeaders are the response headers that a page of an allowed origin may read, besides those that every page may.
var exposedHeaders = []string{strings.Join([]string{
	etagHeader, "Accept-Ranges", "Allow", "Content-Encoding", "Content-Range", "Repr-Digest", "Retry-After", "WWW-Authenticate",
	apitypes.TTLHeader, apitypes.ListNarrowedHeader, apitypes.ListWarningHeader,
	apitypes.TimeHeader, apitypes.KeptSinceHeader, apitypes.FinalHeader, apitypes.UnchangedHeader,
	"Estorajed-Coordinator", "Estorajed-Hops", "Server-Timing", "Traceresponse",
}, ", ")}

const preflightMaxAge = "600" // seconds for which a browser may reuse the answer to a preflight

// crossOrigin has no trusted origins. checkOrigin handles those.
var crossOrigin http.CrossOriginProtection

// checkOrigin lets a page of an allowed origin read the response. It refuses writes from pages of all other foreign
// origins. A browser sends a plain POST without asking first, and adds the login that it remembers.
//
// Access-Control-Allow-Credentials is never sent, so an allowed page must hold a token to read anything.
func (x *exchange) checkOrigin() error {
	if err := x.checkHost(); err != nil {
		return err
	}
	r := x.request
	if len(x.server.config.AllowOrigins) > 0 {
		h := x.Header()
		h.Add("Vary", "Origin")
		if x.server.allowsOrigin(r) {
			h["Access-Control-Allow-Origin"], h["Access-Control-Expose-Headers"] = r.Header["Origin"], exposedHeaders
			return nil
		}
	}
	if crossOrigin.Check(r) == nil || isFromProxyOrigin(r) {
		return x.checkOwnForm()
	}
	return refuse(errcode.Forbidden,
		"a page of another origin (%.128q) may not send %.32s here, unless -allow-origin names that origin; nothing was done", r.Header.Get("Origin"), r.Method)
}

func (s *Server) allowsOrigin(r *http.Request) bool {
	origin := r.Header["Origin"]
	return len(origin) == 1 && slices.Contains(s.config.AllowOrigins, origin[0])
}

// isFromProxyOrigin reports whether the page came from the proxy that forwards the request. Over plain HTTP, browsers
// send no Sec-Fetch-Site, and a proxy may have replaced Host. A foreign page cannot set X-Forwarded-Host, because that
// takes a preflight.
func isFromProxyOrigin(r *http.Request) bool {
	_, host, _ := strings.Cut(r.Header.Get("Origin"), "://")
	return host != "" && host == r.Header.Get("X-Forwarded-Host") && r.Header.Get("Sec-Fetch-Site") == ""
}

// preflightRow answers the preflights of allowed origins, for every path. Browsers send no token with a preflight. The
// answer is the same for all paths, so it reveals nothing.
var preflightRow = route{grant: public, limit: noLimit, label: RouteKey, handle: (*exchange).preflight}

func (s *Server) isAllowedPreflight(r *http.Request) bool {
	return r.Method == http.MethodOptions && r.Header.Get("Access-Control-Request-Method") != "" && s.allowsOrigin(r)
}

// preflight allows every method that has a route, and all headers. The request itself is checked like any other.
func (x *exchange) preflight() error {
	h := x.Header()
	h.Set("Access-Control-Allow-Methods", strings.Join(x.server.router.methods, ", "))
	h.Set("Access-Control-Allow-Headers", "Authorization, *") // the wildcard does not cover Authorization
	if asked := x.request.Header["Access-Control-Request-Headers"]; asked != nil {
		h["Access-Control-Allow-Headers"] = asked
	}
	h.Set("Access-Control-Max-Age", preflightMaxAge)
	h.Add("Vary", "Access-Control-Request-Headers")
	x.WriteHeader(http.StatusNoContent)
	return nil
}
