package acceptance

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

// The client asks by IP address, so its handshake names no server. Caddy must find the certificate anyway.
func TestCaddyServesClientsOverTLS(t *testing.T) {
	t.Parallel()
	certs := filepath.Join(t.TempDir(), "site")
	issueCerts(t, certs, "balancer="+harness.Host)
	site := filepath.Join(certs, "balancer")
	b, err := harness.NewBalancer(caddyBinary(t), caddyfile, t.TempDir(), 0, newFakeNode(t, respondOK).address)
	if err != nil {
		t.Fatal(err)
	}
	url := "https://" + b.Address()
	b.Env, b.Healthy = append(b.Env, "BALANCER_SCHEME=https", "BALANCER_SITE="+site), url+"/_health"
	t.Cleanup(b.Kill)
	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	if err := b.Start(ctx); err != nil {
		t.Fatal(err)
	}
	if _, text, err := doRequest(newTLSClient(t, site, false), "PUT", url+"/k", "v"); err != nil || text != "fine" {
		t.Errorf("a write over TLS got %q, %v; want the node's answer", text, err)
	}
}
