package coordinator

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// A long value is staged: it is uploaded to the replicas first, and the write then refers to it by ID.

// maxStageUseTime is the longest time from reading a body's last byte to the last use of the staged value. First, a
// majority of the replicas finishes staging, which takes up to majorityStallTimeout. Then this node offers the write to
// one coordinator after another, for up to register.WriteTimeMax. The last coordinator may work for as long again. Its
// accept message may take DefaultTimeout to arrive.
const maxStageUseTime = majorityStallTimeout + minorityStallTimeout + 2*register.WriteTimeMax + DefaultTimeout

// Compile-time check: replicas keep a staged value for half as long again as maxStageUseTime, to allow for slow machines.
const _ = uint64(register.StageTTL - maxStageUseTime*3/2)

// stage reads the body before the write takes the key's lock, so that a slow upload delays no other write. A value that
// fits into its record is returned inline. A longer value is staged at a majority of the replicas when stage returns.
// abort ends the uploads to the other replicas; it may be nil.
func (c *Coordinator) stage(ctx context.Context, k key.Key, set ring.Set, body io.Reader, size int64) (_ register.Value, abort func(), _ error) {
	if body == nil {
		return register.Value{}, nil, nil
	}
	id, err := c.clock.Stamp(ctx, 0)
	if err != nil {
		return register.Value{}, nil, err
	}
	if size < 0 && !c.isSoleReplica(set) {
		head, err := io.ReadAll(io.LimitReader(body, register.InlineMax+1))
		if err != nil {
			return register.Value{}, nil, fmt.Errorf("read the body: %w", err)
		}
		if len(head) > register.InlineMax {
			body = io.MultiReader(bytes.NewReader(head), body)
		} else {
			body, size = bytes.NewReader(head), int64(len(head))
		}
	}
	if size < 0 || size > register.InlineMax {
		timed := &timedBody{Reader: body, began: time.Now(), laggards: []ring.NodeID{c.node}}
		defer c.timeStage(ctx, timed)
		if body = timed; !c.isSoleReplica(set) {
			return c.spread(ctx, k, set, id, timed, size)
		}
	}
	if c.isSoleReplica(set) {
		value, err := c.local.Stage(ctx, id, body, size)
		return value, nil, err
	}
	value, err := c.readInline(ctx, id, body, size)
	return value, nil, err
}

var errBodyTooLong = errors.New("the body is longer than its declared size")

// readInline reads a short value into memory. It writes nothing to disk.
func (c *Coordinator) readInline(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	value, err := c.local.Stage(ctx, id, body, size)
	if err == nil && !value.Stage.IsZero() {
		c.local.Unstage(value)
		return register.Value{}, errBodyTooLong
	}
	return value, err
}

// unstage drops the staged value of a finished write. If maybeUsed is set, an accept message that needs the value may
// still be in flight. The value is then dropped only after a delay, or left to expire if this node is the only replica.
// Unstaging has no effect on a replica that has already accepted the value.
func (c *Coordinator) unstage(set ring.Set, value register.Value, abort func(), maybeUsed bool) {
	switch {
	case value.Stage.IsZero():
	case c.isSoleReplica(set):
		if !maybeUsed {
			c.local.Unstage(value)
		}
	case maybeUsed:
		time.AfterFunc(2*c.timeout, func() {
			for node := range set.Members() {
				if r := c.replicaOn(node); r != nil && c.isUp(node) {
					r.Unstage(value)
				}
			}
		})
	default:
		abort()
	}
}
