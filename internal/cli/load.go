package cli

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/config"
)

// 'estorajed load' sends a mix of reads, writes and deletes, at a rate that does not strain a laptop. It generates
// traffic for watching the daemon at work; it is not a benchmark.
const (
	loadClients         = 8
	loadRequestInterval = 50 * time.Millisecond // interval between the requests of one client
	loadKeys            = 2000
	loadSmallSize       = 4 << 10   // maximum size of a normal value, in bytes
	loadLargeSize       = 512 << 10 // maximum size of a large value, in bytes
	loadLargeOneIn      = 50        // 1/loadLargeOneIn of the values are large
	loadTracedOneIn     = 20        // at most 1/loadTracedOneIn of the requests are traced, to avoid crowding out other traces
	loadReportInterval  = 10 * time.Second
	loadTimeout         = 30 * time.Second
)

// A loadGenerator sends traffic to one address.
type loadGenerator struct {
	baseURL        string // scheme, host and port
	client         http.Client
	sent, failures atomic.Int64
	denied         chan error // receives an error when the server responds with 401 or 403
}

// load sends traffic to -host and -port until ctx ends, and periodically prints request and failure counts.
func load(ctx context.Context, c config.Config, stdout, stderr io.Writer) int {
	apiClient, err := newClient(c)
	if err != nil {
		return failUsage(stderr, err)
	}
	// -host may name a load balancer or a remote node, so require the server's certificate to list that host.
	apiClient = apiClient.forNode(apitypes.Node{Scheme: "https"})
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	g := &loadGenerator{
		denied:  make(chan error, loadClients),
		baseURL: apiClient.scheme() + net.JoinHostPort(c.Host, strconv.Itoa(c.Port)),
		client:  http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: loadClients, TLSClientConfig: apiClient.tls}, Timeout: loadTimeout},
	}
	fmt.Fprintf(stdout, "%d clients read, write and delete keys with the prefix load/ at %s, until Ctrl-C\n", loadClients, g.baseURL)
	var clients sync.WaitGroup
	for range loadClients {
		clients.Go(func() { g.run(ctx) })
	}
	report := time.NewTicker(loadReportInterval)
	defer report.Stop()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case err := <-g.denied:
			stop()
			clients.Wait()
			fmt.Fprintf(stderr, "estorajed: %s\n", printable(err.Error()))
			return exitFailure
		case <-report.C:
			fmt.Fprintf(stdout, "%d requests in %v, %d failed\n", g.sent.Swap(0), loadReportInterval, g.failures.Swap(0))
		}
	}
	clients.Wait()
	return exitSuccess
}

func (g *loadGenerator) run(ctx context.Context) {
	ticker := time.NewTicker(loadRequestInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		succeeded := g.send(ctx)
		g.sent.Add(1)
		if !succeeded && ctx.Err() == nil {
			g.failures.Add(1)
		}
	}
}

// send makes one request and reports whether it was served. A 404 (no such key) or a 412 (key already exists) counts
// as served.
func (g *loadGenerator) send(ctx context.Context) bool {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("%s/load/%d", g.baseURL, rand.IntN(loadKeys)), http.NoBody)
	if err != nil {
		return false
	}
	switch roll := rand.IntN(100); {
	case roll < 65:
	case roll < 70:
		request.URL.RawQuery = "consistency=eventual"
	case roll < 75:
		request.Method = http.MethodDelete
	default:
		size := 1 + rand.IntN(loadSmallSize)
		if rand.IntN(loadLargeOneIn) == 0 {
			size = 1 + rand.IntN(loadLargeSize)
		}
		request.Method = http.MethodPut
		request.Body, request.ContentLength = io.NopCloser(bytes.NewReader(make([]byte, size))), int64(size)
		if roll < 80 {
			request.Header.Set("If-None-Match", "*")
		}
	}
	if rand.IntN(loadTracedOneIn) != 0 { // the final 00 of this header tells the node not to trace the request
		request.Header.Set("Traceparent", fmt.Sprintf("00-%016x%016x-%016x-00", rand.Uint64(), rand.Uint64(), rand.Uint64()|1))
	}
	authorize(request)
	response, err := g.client.Do(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusUnauthorized || response.StatusCode == http.StatusForbidden {
		body, _ := io.ReadAll(io.LimitReader(response.Body, maxResponseSize))
		select {
		case g.denied <- responseError(g.baseURL, response.StatusCode, body):
		default:
		}
		return false
	}
	_, err = io.Copy(io.Discard, response.Body)
	return err == nil && response.StatusCode < http.StatusInternalServerError && response.StatusCode != http.StatusTooManyRequests
}
