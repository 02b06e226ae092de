package main

import (
	"context"
	"fmt"
	"time"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

const (
	lightConns     = 8 // connections that keep the servers busy without making requests queue
	catchUpTimeout = 5 * time.Minute
)

func millis(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// spawnNode starts a new process for the stopped node i.
func (b *bench) spawnNode(ctx context.Context, s *side, i int, extraFlags ...string) error {
	dir := b.nodeDir(s, i)
	p, err := b.spawn(ctx, serverCore, dir+".log", append(s.command(i, nodeName(i), dir), extraFlags...)...)
	if err == nil {
		s.servers[i].process = p
	}
	return err
}

// awaitConverged waits until all nodes show the same digest of their copies.
func (s *side) awaitConverged(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	return poll.Await(ctx, s.checkConverged)
}

// checkConverged returns nil if all nodes have equally many keys, and show the same digest of their copies.
func (s *side) checkConverged() error {
	var first copies
	for i := range s.servers {
		c, err := s.fetchCopies(i)
		if err != nil {
			return err
		}
		if i == 0 {
			first = c
		}
		if c.digest != first.digest || c.keys != first.keys {
			return fmt.Errorf("the copies differ: %+v on %s, but %+v on %s", first, nodeName(0), c, nodeName(i))
		}
	}
	return nil
}

// copies describes what one node holds.
type copies struct {
	digest string
	keys   int
	ready  bool // the node serves requests
}

// fetchCopies asks the i-th node what it holds.
func (s *side) fetchCopies(i int) (copies, error) {
	status, err := s.status(i)
	if err != nil {
		return copies{}, err
	}
	for _, m := range status.Members {
		if m.Storage != nil && status.Repair != nil {
			return copies{status.Repair.Digest, int(m.Storage.Keys), m.Ready}, nil
		}
	}
	return copies{}, fmt.Errorf("%s reports no digest", nodeName(i))
}
