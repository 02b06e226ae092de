package acceptance

import (
	"path/filepath"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// The client asks by IP address, so its handshake names no server. Caddy must find the certificate anyway.
func TestCaddyServesClientsOverTLS(t *testing.T) {
	t.Parallel()
	certs := filepath.Join(t.TempDir(), "site")
	issueCerts(t, certs, "balancer="+harness.Host)
	site := filepath.Join(certs, "balancer")
	b := rig.StartBalancer(t, []string{newFakeNode(t, respondOK).address}, "BALANCER_SCHEME=https", "BALANCER_SITE="+site)
	if _, text, err := doRequest(newTLSClient(t, site, false), "PUT", "https://"+b.Address()+"/k", "v"); err != nil || text != "fine" {
		t.Errorf("a write over TLS got %q, %v; want the node's answer", text, err)
	}
}
