package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
)

const (
	// firstAttempts limits the attempts as long as nothing has worked, so that a wrong address fails quickly.
	firstAttempts = 3
	firstPause    = 50 * time.Millisecond // doubles with each failure
	longestPause  = 2 * time.Second
	probeTimeout  = 2 * time.Second // for a node to name its cluster
)

// A Pool sends requests to one node of a cluster, and turns to another when that one fails. It is safe for concurrent
// use.
type Pool struct {
	clients  []Client
	cluster  string
	patience time.Duration
	worked   atomic.Bool
	retries  atomic.Int64

	mu      sync.Mutex // held while the next node is chosen, so that requests wait for the choice
	current int
}

// A PoolConfig says which servers a Pool may use.
type PoolConfig struct {
	Clients  []Client      // the first is used first
	Cluster  string        // the id that a node must report before the pool turns to it; "" if the user named all Clients
	Patience time.Duration // how long an operation may keep failing without progress
}

// NewPool returns a pool. It opens no connection yet.
func NewPool(c PoolConfig) *Pool {
	return &Pool{clients: c.Clients, cluster: c.Cluster, patience: c.Patience}
}

// Len returns how many servers the pool may use.
func (p *Pool) Len() int { return len(p.clients) }

// Current returns the server that is in use, for a request that is not worth a retry.
func (p *Pool) Current() Client { return p.clients[p.currentNode()] }

// Retries returns how many attempts were repeated.
func (p *Pool) Retries() int64 { return p.retries.Load() }

// Close closes the connections that are kept for reuse.
func (p *Pool) Close() {
	for _, c := range p.clients {
		c.CloseIdleConnections()
	}
}

// Retry calls try until it succeeds, fails for good, or has failed for the pool's patience. A failed attempt may have
// taken effect, so try must be safe to repeat. A long attempt calls progressed whenever it has got further.
func (p *Pool) Retry(ctx context.Context, try func(c Client, progressed func()) error) error {
	var failures int
	var failingSince time.Time
	progressed := func() {
		failures = 0
		p.worked.Store(true)
	}
	for {
		p.mu.Lock()
		used := p.current
		p.mu.Unlock()
		err := try(p.clients[used], progressed)
		switch {
		case err == nil:
			progressed()
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case !isTemporary(err):
			return err
		}
		if failures++; failures == 1 {
			failingSince = time.Now()
		}
		if !p.worked.Load() && failures >= firstAttempts {
			return err
		}
		if time.Since(failingSince) > p.patience {
			return fmt.Errorf("gave up after %v: %w", p.patience, err)
		}
		p.retries.Add(1)
		if sleep.For(ctx, min(firstPause<<min(failures-1, 10), longestPause)) != nil {
			return context.Cause(ctx)
		}
		if err := p.turnFrom(ctx, used); err != nil {
			return err
		}
	}
}

// turnFrom makes the next node that answers the current one. An address may lead to another cluster from here, so the
// node must name the right one.
func (p *Pool) turnFrom(ctx context.Context, failed int) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current != failed || p.cluster == "" && len(p.clients) == 1 {
		return nil
	}
	for step := range p.clients {
		i := (failed + 1 + step) % len(p.clients)
		probe := p.clients[i]
		probe.Timeout = probeTimeout
		if p.cluster == "" {
			if _, err := probe.Ready(ctx); err == nil {
				p.current = i
				return nil
			}
			continue
		}
		switch s, err := probe.Status(ctx); {
		case err != nil || s.Cluster == "":
		case s.Cluster == p.cluster:
			p.current = i
			return nil
		case i == failed:
			return fmt.Errorf("the node on %s now belongs to another cluster", probe.address)
		}
	}
	return nil
}

// isTemporary reports whether a later attempt, or another node, may succeed.
func isTemporary(err error) bool {
	switch StatusOf(err) {
	case http.StatusRequestTimeout, http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	_, lost := errors.AsType[*ConnectionError](err)
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, plain := errors.AsType[tls.RecordHeaderError](err)
	return lost && !untrusted && !plain
}
