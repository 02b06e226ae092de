package api

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/estorajed/estorajed/internal/model/errcode"
)

// Under the name Config.SiteHost, a node is a file server for its public keys. That origin has no login, no web UI and
// no writes. So its pages need no sandbox, and their fonts and scripts need not be opened to foreign sites.

// isSiteHost reports whether the browser has asked for the site's name. A script can add names to X-Forwarded-Host, so
// any match counts.
func (s *Server) isSiteHost(r *http.Request) bool {
	if s.config.SiteHost == "" {
		return false
	}
	for host := range strings.SplitSeq(r.Host+","+strings.Join(r.Header["X-Forwarded-Host"], ","), ",") {
		if normalHost((&url.URL{Host: strings.TrimSpace(host)}).Hostname()) == normalHost(s.config.SiteHost) {
			return true
		}
	}
	return false
}

// checkSite allows only reads of public keys and folders. It never answers 401, which would ask the viewer for a login.
func (x *exchange) checkSite() error {
	x.Header().Add("Vary", "X-Forwarded-Host") // no cache may serve this answer under the node's own name
	reads := x.request.Method == http.MethodGet || x.request.Method == http.MethodHead
	if reads && x.route.pattern == keyPattern && x.isPublic(folderOf(x.key)) {
		return nil
	}
	return refuse(errcode.Forbidden, "%s is the -site-host, which only serves public keys: use another name of the store for all else; nothing was done", x.server.config.SiteHost)
}
