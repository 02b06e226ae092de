package coordinator

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/model/timing"
)

const (
	fetchesMax        = 4               // attempts per read; a read restarts if no replica can supply the bytes
	remoteReadTimeout = 2 * time.Second // time for another node to begin its answer; then the next one is asked
)

// Read returns the key's state and, if it is Present, a reader positioned at the start of its value. The caller closes
// the reader, and must not cancel ctx until then. If eventual is set, Read returns a single replica's copy, which may
// be outdated. Errors: *register.DamageError, register.ErrOverload, *register.QuorumError, context errors.
func (c *Coordinator) Read(ctx context.Context, k key.Key, eventual bool) (register.Record, io.ReadSeekCloser, error) {
	if err := c.admit(ctx); err != nil {
		return register.Record{}, nil, err
	}
	defer c.running.Add(-1)
	defer c.latencies.observeSince(time.Now())
	if rec, body, ok, err := c.readSoleCopy(ctx, k); ok {
		return rec, body, err
	}
	_, set := c.locate(k)
	switch {
	case eventual:
		return c.readAny(ctx, k, set)
	case set.Holds(c.node) && c.canCoordinate(c.node):
		rec, body, err := c.read(ctx, k, set)
		if !errors.Is(err, errOutdated) {
			return rec, body, err
		}
	}
	return c.forwardRead(ctx, k, set)
}

// readSoleCopy reads a key whose only replica is this node. It returns isSoleCopy == false for any other key. It also
// returns false if the key's replica set changed during the read. After such a change, the local copy alone may not be
// a quorum, and the new replicas may never accept its record.
func (c *Coordinator) readSoleCopy(ctx context.Context, k key.Key) (rec register.Record, body io.ReadSeekCloser, isSoleCopy bool, err error) {
	_, set := c.locate(k)
	if !c.isSoleReplica(set) {
		return register.Record{}, nil, false, nil
	}
	rec, body, err = c.local.Read(ctx, k)
	if _, current := c.locate(k); current.Epoch == set.Epoch {
		return rec, body, true, err
	}
	if body != nil {
		body.Close()
	}
	return register.Record{}, nil, false, nil
}

// forwardRead asks a replica to coordinate the read. It tries the live replicas, the nearest first, and finally this
// node itself.
func (c *Coordinator) forwardRead(ctx context.Context, k key.Key, set ring.Set) (register.Record, io.ReadSeekCloser, error) {
	prev, deadline := ring.NodeID(0), time.Now().Add(c.timeout)
	var cause error
	for _, node := range c.nearestFirst(set.Members()) {
		if node == c.node || !c.canCoordinate(node) || !time.Now().Before(deadline) {
			continue
		}
		c.reportRead(ctx, prev, node, cause)
		prev = node
		rec, body, err := c.fetch(ctx, k, node, Peer.Get)
		if err == nil {
			return rec, c.wrapResumable(ctx, k, set, node, &rec, body), nil
		}
		if ctx.Err() != nil {
			return register.Record{}, nil, ctx.Err()
		}
		cause = err
	}
	c.reportRead(ctx, prev, c.node, cause)
	return c.read(ctx, k, set)
}

// reportRead emits the Forwarded or TakenOver event for a read. The parameter "to" is the next node to ask, and "from"
// is the node that just failed, or 0.
func (c *Coordinator) reportRead(ctx context.Context, from, to ring.NodeID, cause error) {
	switch {
	case from != 0 && c.events.TakenOver != nil:
		c.events.TakenOver(ctx, from, to, cause)
	case from == 0 && to != c.node && c.events.Forwarded != nil:
		c.events.Forwarded(ctx, to, ReasonNoCopy)
	}
}

// read coordinates a linearizable read at this node.
//
// If this node holds a copy, a single read of the store returns both the record and its bytes. That record serves as
// this node's answer to the Look, the message that asks each replica for its record. This shortcut is safe because:
//
//   - As in any answer to a Look, the record is durable, and was read after the round began.
//   - The answer also holds this node's floor: the time up to which it may have purged tombstones. The floor is read
//     after the record. So if a purge has removed the record, the floor is at or above the tombstone's time.
//   - The bytes belong to the same record that counts towards the quorum.
//
// If a majority shows the same ballot as the local copy, read returns the local bytes. If the local copy differs or is
// damaged, the bytes come from a replica that showed the chosen version.
func (c *Coordinator) read(ctx context.Context, k key.Key, set ring.Set) (register.Record, io.ReadSeekCloser, error) {
	deadline := time.Now().Add(c.timeout)
	var cause error
	for range fetchesMax {
		p := proposer{Coordinator: c, k: k, op: register.NewRead(), deadline: deadline, opensValue: set.Holds(c.node)}
		rec, body, err := p.read(ctx)
		if cause = err; !errors.Is(err, errValueUnavailable) {
			return rec, body, err
		}
	}
	return register.Record{}, nil, c.newQuorumError(k, set, cause, nil)
}

var errValueUnavailable = errors.New("no replica could supply the value: it is unreadable, or is being replaced faster than it can be read")

// read runs the operation, and then opens the value of the resulting record. The error is errValueUnavailable if no
// replica can supply the bytes.
func (p *proposer) read(ctx context.Context) (register.Record, io.ReadSeekCloser, error) {
	defer p.close()
	if err := p.run(ctx); err != nil {
		return register.Record{}, nil, err
	}
	state, err := p.op.State()
	if err != nil || !state.Present() {
		return state, nil, err
	}
	if localCopy := &p.ensureFanout().localCopy; localCopy.body != nil && localCopy.record.Version == state.Version {
		body := localCopy.body
		localCopy.body = nil
		return localCopy.record, p.wrapResumable(ctx, p.k, p.set, p.node, &localCopy.record, body), nil
	}
	return p.fetchVersion(ctx, state.Version)
}

// fetchVersion fetches the bytes of a version: first from the replicas that showed that version, then from the
// others.
func (p *proposer) fetchVersion(ctx context.Context, version register.Stamp) (register.Record, io.ReadSeekCloser, error) {
	lastErr := errValueUnavailable
	for _, showed := range [...]bool{true, false} {
		for _, node := range p.nearestFirst(p.set.Members()) {
			if p.showed(node, version) != showed || !p.isUp(node) {
				continue
			}
			rec, body, err := p.fetch(ctx, p.k, node, Peer.Read)
			if err == nil && rec.Version == version && body != nil {
				return rec, p.wrapResumable(ctx, p.k, p.set, node, &rec, body), nil
			}
			if body != nil {
				body.Close()
			}
			if ctx.Err() != nil {
				return register.Record{}, nil, ctx.Err()
			}
			if err != nil {
				lastErr = fmt.Errorf("%w: %s: %w", errValueUnavailable, p.name(node), err)
			}
		}
	}
	return register.Record{}, nil, lastErr
}

// showed reports whether the node's latest answer reported or accepted the given version.
func (p *proposer) showed(node ring.NodeID, version register.Stamp) bool {
	for _, ex := range p.fanout.exchanges {
		if ex.node == node {
			return ex.err == nil && ex.version == version
		}
	}
	return false
}

// readAny returns the first copy that it gets. It tries this node's own copy, then the live replicas, then the others.
// It skips nodes that are still joining the partition, because such a node may lack keys.
func (c *Coordinator) readAny(ctx context.Context, k key.Key, set ring.Set) (register.Record, io.ReadSeekCloser, error) {
	var exchanges []exchange
	var cause error
	nodes := []ring.NodeID{c.node}
	if !slices.Contains(set.Current, c.node) {
		nodes = c.nearestFirst(slices.Values(set.Current))
	}
	for i := 0; i < len(set.Current) && ctx.Err() == nil; i++ {
		if i == len(nodes) { // only now, because the own copy nearly always answers
			nodes = c.nearestFirst(slices.Values(set.Current))
		}
		c.reportRead(ctx, 0, nodes[i], nil)
		rec, body, err := c.fetch(ctx, k, nodes[i], Peer.Read)
		if err == nil {
			return rec, c.wrapResumable(ctx, k, set, nodes[i], &rec, body), nil
		}
		exchanges, cause = append(exchanges, exchange{node: nodes[i], err: err}), err
	}
	if ctx.Err() != nil {
		return register.Record{}, nil, ctx.Err()
	}
	return register.Record{}, nil, c.newQuorumError(k, set, cause, exchanges)
}

// A peerRead is Peer.Read or Peer.Get.
type peerRead func(Peer, context.Context, key.Key) (register.Record, io.ReadSeekCloser, error)

// fetch gets a record and its bytes from a node. The node must begin its answer within remoteReadTimeout. The bytes may
// take as long as ctx allows.
func (c *Coordinator) fetch(ctx context.Context, k key.Key, node ring.NodeID, readFn peerRead) (register.Record, io.ReadSeekCloser, error) {
	defer timing.Begin(ctx).End(timing.Fetch, node)
	if node == c.node {
		return c.local.Read(ctx, k)
	}
	peer := c.peer(node)
	if peer == nil {
		return register.Record{}, nil, register.ErrUnreachable
	}
	fetchCtx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(remoteReadTimeout, func() { cancel(context.DeadlineExceeded) })
	rec, body, err := readFn(peer, fetchCtx, k)
	if !timer.Stop() && err == nil {
		err = context.DeadlineExceeded // the timer fired just as the answer came, so the body is already cancelled
	}
	// Advance the clock, so that the client's next write gets a higher version than rec. Merge refuses a time that is
	// too far ahead. That error does not fail the read.
	_ = c.clock.Merge(rec.Ballot.Time)
	if err != nil || body == nil {
		if body != nil {
			body.Close()
		}
		if context.Cause(fetchCtx) == context.DeadlineExceeded {
			err = ErrLate
		}
		cancel(nil)
		return rec, nil, err
	}
	return rec, &cancelOnClose{body, cancel}, nil
}

// cancelOnClose wraps a body, and keeps the body's context alive until the body is closed.
type cancelOnClose struct {
	io.ReadSeekCloser
	cancel context.CancelCauseFunc
}

func (c *cancelOnClose) Close() error {
	defer c.cancel(nil)
	return c.ReadSeekCloser.Close()
}
