package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// A pace says how race spreads its attempts.
type pace struct {
	every time.Duration    // between the starts of two attempts
	limit time.Duration    // of each attempt
	final func(error) bool // whether an error ends the race
}

// race calls try until it succeeds, fails for good, or ctx ends. Unlike Retry, it starts the attempt at the next node
// while earlier ones still run. So a node that hangs costs little time, and a cluster that is slow still gets through.
// If ctx ends, the error is that of the last attempt.
func race[T any](ctx context.Context, p *Pool, pace pace, try func(context.Context, Client) (T, error)) (none T, lastErr error) {
	type result struct {
		node  int
		value T
		err   error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result)
	first := p.currentNode()
	for attempt, next := 0, time.After(0); ; {
		select {
		case <-next:
			r := result{node: (first + attempt) % len(p.clients)}
			attempt, next = attempt+1, time.After(pace.every)
			go func() {
				limited, cancel := context.WithTimeout(ctx, pace.limit)
				defer cancel()
				if r.node != first && p.cluster != "" {
					r.err = p.checkCluster(limited, p.clients[r.node])
				}
				if r.err == nil {
					r.value, r.err = try(limited, p.clients[r.node])
				}
				select {
				case results <- r:
				case <-ctx.Done():
				}
			}()
		case r := <-results:
			if r.err == nil {
				p.mu.Lock()
				p.current = r.node
				p.mu.Unlock()
				p.worked.Store(true)
			}
			if lastErr = r.err; r.err == nil || pace.final(r.err) {
				return r.value, r.err
			}
		case <-ctx.Done():
			return none, cmp.Or(lastErr, fmt.Errorf("no answer from %s", p.clients[first].address))
		}
	}
}

func (p *Pool) currentNode() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.current
}

// checkCluster returns an error unless c leads to the pool's cluster. The error is temporary, as other nodes may do.
func (p *Pool) checkCluster(ctx context.Context, c Client) error {
	s, err := c.Status(ctx)
	if err == nil && s.Cluster != p.cluster {
		err = fmt.Errorf("it does not belong to the cluster %s", p.cluster)
	}
	if _, typed := err.(*ConnectionError); err != nil && (!typed || !isTemporary(err)) {
		return &ConnectionError{Address: c.address, Err: errors.New(err.Error())}
	}
	return err
}
