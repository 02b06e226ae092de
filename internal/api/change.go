package api

import (
	"net"
	"net/http"
	"net/netip"

	"github.com/estorajed/estorajed/internal/model/errcode"
)

// These endpoints change the cluster. They require a token with the admin scope. If the server is configured without
// tokens, only the removal of a node is offered, to clients on the server's machine.

// command answers POST /_cluster/..., as the admin port does (package admin).
func (x *exchange) command() error {
	x.server.config.Commands.ServeHTTP(x, x.request.WithContext(x.ctx))
	return nil
}

// remove answers DELETE /_nodes/delete/{node}: the named node hands its partitions to the other nodes and leaves the
// cluster.
func (x *exchange) remove() error {
	message, err := x.server.config.Remove(x.ctx, x.params.ByName("node"))
	if err != nil {
		return refuse(errcode.CommandFailed, "%v", err)
	}
	x.sendJSON(http.StatusAccepted, map[string]string{"status": message})
	return nil
}

// isLocal reports whether the client is on this machine: its address is a loopback address, or the server's own. A
// request is not local if its headers show that it came from a proxy or a browser.
func (x *exchange) isLocal() bool {
	for _, header := range []string{"Forwarded", "X-Forwarded-For", "X-Real-Ip", "Via", "Origin"} {
		if x.request.Header.Get(header) != "" {
			return false
		}
	}
	client, err := netip.ParseAddrPort(x.request.RemoteAddr)
	if err != nil {
		return false
	}
	localAddr, _ := x.request.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return client.Addr().Unmap().IsLoopback() || localAddr != nil && client.Addr().Unmap() == localAddr.AddrPort().Addr().Unmap()
}
