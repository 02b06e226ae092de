package cluster

import (
	"context"
	"crypto/tls"
	"maps"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/base/socket"
)

// Older releases register no Guards, so this node asks their API as a client without a token would.

// probePath is cheap, exists in every release, and needs a token wherever tokens are on.
const probePath = "/_nodes_discovery_plain"

// guardProbes remembers the answers. Guards change only with a restart, which also changes the registration.
type guardProbes struct {
	mu    sync.Mutex // guards found; never held during a request
	found map[Member]Guards
}

// complete returns the members with the guards that were found.
func (p *guardProbes) complete(members []Member) []Member {
	p.mu.Lock()
	defer p.mu.Unlock()
	members = slices.Clone(members)
	for i, m := range members {
		if g, ok := p.found[m]; ok {
			members[i].Guards = g
		}
	}
	return members
}

// ask probes the members whose guards are still unknown.
func (p *guardProbes) ask(ctx context.Context, members []Member, certificates *security.Certificates) {
	found := make([]Guards, len(members))
	var wg sync.WaitGroup
	for i, m := range p.complete(members) {
		if m.Guards == (Guards{}) && m.Port != 0 {
			wg.Go(func() { found[i] = probeGuards(ctx, m, certificates) })
		}
	}
	wg.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.found == nil {
		p.found = map[Member]Guards{}
	}
	maps.DeleteFunc(p.found, func(m Member, _ Guards) bool { return !slices.Contains(members, m) })
	for i, g := range found {
		if g != (Guards{}) {
			p.found[members[i]] = g
		}
	}
}

// watchGuards keeps Status.GuardGaps up to date for members that register no guards.
func (c *Cluster) watchGuards(ctx context.Context) error {
	for {
		c.probes.ask(ctx, c.view().Members, c.config.Certificates)
		c.mu.Lock()
		c.state.guardGaps = describeGaps(c.guarded(c.state.view.Members))
		c.mu.Unlock()
		if sleep.For(ctx, pollPeriod) != nil {
			return nil
		}
	}
}

// probeGuards returns the zero value if the member gives no clear answer. If it wants a client certificate that this
// node lacks, only its tokens stay unknown.
func probeGuards(ctx context.Context, m Member, certificates *security.Certificates) Guards {
	socket.AwaitName(ctx, m.Host)
	var wantsCertificate atomic.Bool
	transport := &http.Transport{DisableKeepAlives: true, DialContext: socket.DialHTTP, TLSClientConfig: &tls.Config{
		InsecureSkipVerify: true, // this node may lack the CA; the request holds no secret, and the answer opens nothing
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			wantsCertificate.Store(true)
			if certificates == nil {
				return &tls.Certificate{}, nil
			}
			return &certificates.ClientConfig(m.Host).Certificates[0], nil
		},
	}}
	url := "://" + net.JoinHostPort(m.Host, strconv.Itoa(m.Port)) + probePath
	var g Guards
	status := probe(ctx, transport, "http"+url)
	if status == http.StatusBadRequest { // the port takes only TLS
		status = probe(ctx, transport, "https"+url)
		g.TLS, g.ClientCertificates = true, wantsCertificate.Load()
	}
	g.Tokens = status == http.StatusUnauthorized
	g.Known = g.Tokens || status == http.StatusOK
	if !g.Known && (status != 0 || !g.ClientCertificates) {
		return Guards{}
	}
	return g
}

// probe returns the status of the answer, or 0 if there is none.
func probe(ctx context.Context, transport *http.Transport, url string) int {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return 0
	}
	response.Body.Close()
	return response.StatusCode
}
