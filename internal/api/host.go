package api

import (
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/model/errcode"
)

// checkHost guards against DNS rebinding. A web site can point its own name at 127.0.0.1, and its pages then count as
// the node's own. Tokens and TLS prevent that by themselves.
//
// Only headers that no page can set exempt a request: Host, Via, which balancers add, and those that begin with Sec-.
func (x *exchange) checkHost() error {
	r := x.request
	if x.server.config.Tokens.Required() || r.TLS != nil || !isFromBrowser(r.Header) || len(r.Header["Via"]) > 0 {
		return nil
	}
	local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	name := normalHost((&url.URL{Host: r.Host}).Hostname())
	if _, err := netip.ParseAddr(name); err == nil || local == nil || !local.IP.IsLoopback() || name == "localhost" || strings.HasSuffix(name, ".localhost") ||
		slices.ContainsFunc(x.server.config.AllowHosts, func(allowed string) bool { return normalHost(allowed) == name }) {
		return nil
	}
	return refuse(errcode.Forbidden,
		"a browser may not reach this node under the name %.128q, which any web site could point here: use localhost or an IP address, or add the name with -allow-host; nothing was done", name)
}

func normalHost(name string) string { return strings.TrimSuffix(strings.ToLower(name), ".") }

// isFromBrowser reports whether a request may come from a browser. A page can change Accept-Language, but not remove it.
// Node.js sends that header too, and is the only one to send Sec-Fetch-Mode without Sec-Fetch-Site.
func isFromBrowser(h http.Header) bool {
	if len(h["Sec-Fetch-Mode"]) > 0 {
		return len(h["Sec-Fetch-Site"]) > 0
	}
	agent := h.Get("User-Agent")
	return h["Accept-Language"] != nil || h["Origin"] != nil || h["Sec-Fetch-Site"] != nil ||
		strings.HasPrefix(agent, "Mozilla/") && !strings.Contains(agent, "PowerShell")
}
