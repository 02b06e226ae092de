package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
)

// An UnknownError says that a write may have been applied, or may still be.
type UnknownError struct {
	Cause error // of the first attempt that was left open
	// Refused is set if the condition of a later attempt did not hold. The open attempt may be the reason.
	Refused bool
}

func (e *UnknownError) Error() string {
	if refusal, ok := errors.AsType[*StatusError](e.Cause); ok {
		return "the write may have been applied, or may still be: " + refusal.Address + " answered " + http.StatusText(refusal.Status)
	}
	return "the write may have been applied, or may still be: " + e.Cause.Error()
}

// Put stores a value at most once, and turns to another node where that is safe. body returns the value from its start,
// and replaces w.Body. If the outcome is not known, the error is an *UnknownError.
func (p *Pool) Put(ctx context.Context, key string, w Write, body func() io.Reader) (result Result, err error) {
	err = p.once(ctx, w.Condition, func(c Client) (mayBeWhole bool, err error) {
		source, attempt := &gate{source: body(), left: w.Size}, w
		if attempt.Body = source; w.Size == 0 {
			attempt.Body = nil
		}
		if result, err = c.Put(ctx, key, attempt); err == nil && result.ETag == "" {
			err = &ProtocolError{c.address, http.StatusOK}
		}
		mayBeWhole, sourceErr := source.shut()
		if sourceErr != nil {
			return false, sourceErr
		}
		return mayBeWhole, err
	})
	return result, err
}

// Delete is like Put, for a delete.
func (p *Pool) Delete(ctx context.Context, key string, cond Condition) error {
	return p.once(ctx, cond, func(c Client) (bool, error) { return true, c.Delete(ctx, key, cond) })
}

// once is Retry for a write. After an attempt with an unknown outcome, it goes on only if the write names a version,
// which never returns. Any other repeat could undo what somebody else has done since. That includes IfAbsent: it holds
// again after a delete, for the repeat or for a first attempt that arrives late.
func (p *Pool) once(ctx context.Context, cond Condition, try func(Client) (mayBeWhole bool, err error)) error {
	repeatable := cond.IfMatch != "" && cond.IfMatch != "*"
	var unknown *UnknownError
	err := p.Retry(ctx, func(c Client, progressed func()) error {
		mayBeWhole, err := try(c)
		if unknown != nil || !mayBeWhole || !LeavesOpen(err) {
			return err
		}
		if unknown = (&UnknownError{Cause: err}); !repeatable {
			return unknown
		}
		progressed() // an answer is now worth the pool's whole patience
		return err
	})
	if err == nil || unknown == nil {
		return err
	}
	if cond == IfAbsent { // the caller may look at the key next
		_ = p.turnFrom(ctx, p.currentNode())
	}
	unknown.Refused = StatusOf(err) == http.StatusPreconditionFailed
	return unknown
}

// LeavesOpen reports whether a write that has failed with err may have taken effect.
func LeavesOpen(err error) bool {
	if lost, ok := errors.AsType[*ConnectionError](err); ok {
		return !lost.NotSent()
	}
	e, ok := errors.AsType[*StatusError](err)
	if !ok || e.Status < 500 {
		return false
	}
	return e.Message == "" || e.Status == http.StatusInternalServerError || e.Status == http.StatusBadGateway || e.Status == http.StatusGatewayTimeout
}

// A gate is the body of one attempt. A node stores no value of which bytes are missing. So if the gate is shut before
// its last byte, the attempt has certainly failed.
type gate struct {
	mu     sync.Mutex // the transport may still read after the request has ended
	source io.Reader  // nil once the gate is shut
	left   int64
	err    error // of source
}

func (g *gate) Read(p []byte) (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.source == nil {
		return 0, io.ErrClosedPipe
	}
	n, err := g.source.Read(p)
	if g.left -= int64(n); err == io.EOF && g.left > 0 {
		err = errors.New("the value became shorter while it was sent; nothing was stored")
	}
	if err != io.EOF {
		g.err = err
	}
	return n, err
}

func (g *gate) shut() (passedAll bool, sourceErr error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.source = nil
	return g.left == 0, g.err
}
