package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/cli/client"
)

const (
	everydayKeys      = 2000
	everydayValueSize = 1 << 10
	outstandingMax    = 4000             // requests without an answer; further ones count as failed
	clientPatience    = 15 * time.Second // after that, a request counts as failed
)

// A fixedLoad sends requests at a fixed rate, whether or not answers come, as real clients do.
type fixedLoad struct {
	nodes []client.Client
	down  atomic.Int32 // 1 + the index of a node that gets no requests, or 0
	next  atomic.Int64 // the number of the next request

	mu    sync.Mutex // guards the field below
	tally tally
}

// A tally has the requests that have ended. A latency counts from the moment at which the request was due.
type tally struct {
	sent            int
	served, refused []time.Duration // refused ones got 429
	lastErr         error
}

func (t tally) p99() time.Duration { return p99Of(t.served) }

func p99Of(latencies []time.Duration) time.Duration {
	return percentile(slices.Sorted(slices.Values(latencies)), 0.99)
}

// failed returns how many requests were neither served nor refused.
func (t tally) failed() int { return t.sent - len(t.served) - len(t.refused) }

// A mix returns the request with a number.
type mix func(n int64) client.Request

// newFixedLoad returns a load on the first nodes.
func newFixedLoad(port, nodes int) *fixedLoad {
	l := &fixedLoad{}
	for i := range nodes {
		address, _ := url.Parse(nodeURL(i, port))
		l.nodes = append(l.nodes, client.New(client.Config{URL: *address, Conns: outstandingMax}))
	}
	return l
}

func (l *fixedLoad) close() {
	for _, c := range l.nodes {
		c.CloseIdleConnections()
	}
}

func write(path string, size int, query url.Values) client.Request {
	return client.Request{Method: http.MethodPut, Path: path, Query: query, Body: bytes.NewReader(make([]byte, size))}
}

func everydayKey(n int) string { return fmt.Sprint("/hot/", n) }

func (l *fixedLoad) writeEverydayKeys(ctx context.Context) error {
	var g errgroup.Group
	g.SetLimit(manyKeysConns)
	for n := range everydayKeys {
		g.Go(func() error { return callAndDiscard(ctx, l.nodes[0], write(everydayKey(n), everydayValueSize, nil)) })
	}
	return g.Wait()
}

// readsAndWrites is one write to four reads.
func readsAndWrites(n int64) client.Request {
	if n%5 == 0 {
		return write(everydayKey(rand.IntN(everydayKeys)), everydayValueSize, nil)
	}
	return client.Request{Path: everydayKey(rand.IntN(everydayKeys))}
}

// start sends requests until stop is called, which waits for their ends. stop may be called twice.
func (l *fixedLoad) start(ctx context.Context, perSecond int, m mix) (stop func()) {
	sending, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		outstanding := make(chan struct{}, outstandingMax)
		for due := time.Now(); sending.Err() == nil; due = due.Add(time.Second / time.Duration(perSecond)) {
			time.Sleep(time.Until(due))
			select {
			case outstanding <- struct{}{}:
				began := due
				wg.Go(func() {
					l.send(ctx, m, began)
					<-outstanding
				})
			default:
				l.count(context.DeadlineExceeded, 0)
			}
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

func (l *fixedLoad) send(ctx context.Context, m mix, due time.Time) {
	ctx, cancel := context.WithTimeout(ctx, clientPatience)
	defer cancel()
	node, request := rand.IntN(len(l.nodes)), m(l.next.Add(1))
	if node == int(l.down.Load())-1 {
		node = (node + 1) % len(l.nodes)
	}
	err := callAndDiscard(ctx, l.nodes[node], request)
	if status := client.StatusOf(err); status == http.StatusNotFound && !strings.HasPrefix(request.Path, "/hot/") {
		err = nil
	}
	took := time.Since(due)
	if request.Query.Has("wait") {
		took = 0 // it was meant to wait
	}
	l.count(err, took)
}

func (l *fixedLoad) count(err error, took time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch l.tally.sent++; {
	case err == nil:
		l.tally.served = append(l.tally.served, took)
	case client.StatusOf(err) == http.StatusTooManyRequests:
		l.tally.refused = append(l.tally.refused, took)
	default:
		l.tally.lastErr = cmp.Or(err, l.tally.lastErr)
	}
}

// take returns the requests that have ended since the last call.
func (l *fixedLoad) take() (t tally) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t, l.tally = l.tally, tally{}
	return t
}
