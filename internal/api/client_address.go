package api

import (
	"net/http"
	"net/netip"
	"strings"
)

// ClientAddress returns the client's address, and that of the connection. They differ if a load balancer has added an
// entry to X-Forwarded-For. But any client can send that header.
func ClientAddress(r *http.Request) (client, remote netip.Addr) {
	connection, _ := netip.ParseAddrPort(r.RemoteAddr)
	remote = connection.Addr()
	if forwardedFor := r.Header["X-Forwarded-For"]; len(forwardedFor) > 0 {
		last := forwardedFor[len(forwardedFor)-1]
		if addr, err := netip.ParseAddr(strings.TrimSpace(last[strings.LastIndexByte(last, ',')+1:])); err == nil {
			return addr.WithZone(""), remote // a zone may be any text
		}
	}
	return remote, remote
}

func describeClient(r *http.Request) string {
	client, remote := ClientAddress(r)
	if client != remote {
		return client.String() + " via " + remote.String()
	}
	return client.String()
}
