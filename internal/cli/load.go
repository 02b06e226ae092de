package cli

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cli/client"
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

// A loadGenerator sends traffic to one server.
type loadGenerator struct {
	client         client.Client
	sent, failures atomic.Int64
	denied         chan error // receives an error when the server refuses the token, or is not trusted
}

// load sends traffic until ctx ends, and periodically prints request and failure counts.
func load(ctx context.Context, in *invocation) error {
	t, err := findTarget(in)
	if err != nil {
		return usageError{err}
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	g := &loadGenerator{client: t.node, denied: make(chan error, loadClients)}
	g.client.Timeout = loadTimeout
	fmt.Fprintf(in.stdout, "%d clients read, write and delete keys with the prefix load/ at %s, until Ctrl-C\n", loadClients, g.client.URL())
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
			return err
		case <-report.C:
			fmt.Fprintf(in.stdout, "%d requests in %v, %d failed\n", g.sent.Swap(0), loadReportInterval, g.failures.Swap(0))
		}
	}
	clients.Wait()
	return nil
}

func (g *loadGenerator) run(ctx context.Context) {
	for range sleep.Every(ctx, loadRequestInterval) {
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
	request := client.Request{Path: fmt.Sprint("/load/", rand.IntN(loadKeys)), Header: http.Header{}}
	switch roll := rand.IntN(100); {
	case roll < 65:
	case roll < 70:
		request.Query = url.Values{"consistency": {"eventual"}}
	case roll < 75:
		request.Method = http.MethodDelete
	default:
		size := 1 + rand.IntN(loadSmallSize)
		if rand.IntN(loadLargeOneIn) == 0 {
			size = 1 + rand.IntN(loadLargeSize)
		}
		request.Method, request.Body = http.MethodPut, bytes.NewReader(make([]byte, size))
		if roll < 80 {
			request.Header.Set("If-None-Match", "*")
		}
	}
	if rand.IntN(loadTracedOneIn) != 0 { // the final 00 of this header tells the node not to trace the request
		request.Header.Set("Traceparent", fmt.Sprintf("00-%016x%016x-%016x-00", rand.Uint64(), rand.Uint64(), rand.Uint64()|1))
	}
	response, err := g.client.Call(ctx, request)
	switch status := client.StatusOf(err); {
	case status == http.StatusUnauthorized || status == http.StatusForbidden || isUntrusted(err):
		select {
		case g.denied <- err:
		default:
		}
		return false
	case err != nil:
		return status == http.StatusNotFound || status == http.StatusPreconditionFailed
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	return err == nil
}
