package coordinator

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/base/valueio"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/model/timing"
)

// A resumingBody reads a value from one replica, and switches to another replica if the stream fails. A damaged copy or
// a lost connection can cause such a failure. A version has the same bytes on every replica, so the read continues at
// the same offset.
type resumingBody struct {
	*Coordinator
	ctx     context.Context
	k       key.Key
	set     ring.Set
	version register.Stamp
	length  int64

	body  io.ReadSeekCloser // stream from the current replica; never nil
	tried []ring.NodeID     // replicas that were asked so far, including the first one
	pos   int64             // offset of the next byte to return
}

// wrapResumable wraps a body that comes from the given node, so that other replicas can continue the stream. A short
// local value needs no wrapper: it is in memory, and its checksum was verified. A nil body stays nil.
func (c *Coordinator) wrapResumable(ctx context.Context, k key.Key, set ring.Set, node ring.NodeID, rec *register.Record, body io.ReadSeekCloser) io.ReadSeekCloser {
	if body == nil || node == c.node && rec.Value.Length <= register.InlineMax {
		return body
	}
	return &resumingBody{
		Coordinator: c, ctx: ctx, k: k, set: set, version: rec.Version, length: rec.Value.Length,
		body: body, tried: []ring.NodeID{node},
	}
}

// Read returns the next bytes. If the replica fails and no other one can continue, Read returns the error of survive.
func (b *resumingBody) Read(p []byte) (int, error) {
	if b.pos >= b.length {
		return 0, io.EOF
	}
	if len(p) == 0 {
		return 0, nil
	}
	for {
		began := time.Now()
		n, err := b.body.Read(p[:min(int64(len(p)), b.length-b.pos)])
		timing.Add(b.ctx, timing.Fetch, time.Since(began), b.tried[len(b.tried)-1])
		b.pos += int64(n)
		if err == io.EOF && b.pos < b.length {
			err = io.ErrUnexpectedEOF
		}
		if n > 0 || err == nil || err == io.EOF {
			return n, nil // if bytes came with an error, drop the error; a broken stream fails again on the next Read
		}
		if err = b.survive(err); err != nil {
			return 0, err
		}
	}
}

// survive returns nil if another replica continues after the failure of the current one. Otherwise it returns that
// failure, wrapped in register.ErrInterrupted unless it is this node's own.
func (b *resumingBody) survive(failure error) error {
	isOwn := b.tried[len(b.tried)-1] == b.node
	switch {
	case b.resume():
		return nil
	case isOwn:
		return failure
	}
	return fmt.Errorf("%w: %w", register.ErrInterrupted, failure)
}

// resume switches to another replica that has the same version, and seeks to the current offset. It reports whether it
// succeeded.
func (b *resumingBody) resume() bool {
	for _, node := range b.nearestFirst(b.set.Members()) {
		if slices.Contains(b.tried, node) || !b.isUp(node) || b.ctx.Err() != nil {
			continue
		}
		b.tried = append(b.tried, node)
		rec, body, err := b.fetch(b.ctx, b.k, node, Peer.Read)
		if err == nil && body != nil && rec.Version == b.version {
			if _, err = body.Seek(b.pos, io.SeekStart); err == nil {
				b.body.Close()
				b.body = body
				return true
			}
		}
		if body != nil {
			body.Close()
		}
	}
	return false
}

// Seek sets where the next Read begins.
func (b *resumingBody) Seek(offset int64, whence int) (int64, error) {
	offset, err := valueio.Position(b.pos, b.length, offset, whence)
	if err != nil {
		return offset, err
	}
	b.pos = offset
	if _, err = b.body.Seek(offset, io.SeekStart); err != nil {
		err = b.survive(err)
	}
	return offset, err
}

// Close closes the body of the current replica.
func (b *resumingBody) Close() error { return b.body.Close() }
