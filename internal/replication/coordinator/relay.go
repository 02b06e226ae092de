package coordinator

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// A replica that lags fetches the value of an accept from one of the message's sources. It may not reach any, although
// this node does. This node then relays the bytes, and repeats the accept. To the register, that is a duplicate message.

// withRelay wraps the callback of an accept that has sources. Like a fetch, a relay may outlast its operation, so that
// a later one finds a long value in place.
func (c *Coordinator) withRelay(ctx context.Context, k key.Key, to Peer, m register.Message, deadline time.Time, done func(register.Answer, error)) func(register.Answer, error) {
	return func(a register.Answer, err error) {
		if !errors.Is(err, register.ErrNoBytes) {
			done(a, err)
			return
		}
		go func() {
			ctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline)
			defer cancel()
			defer context.AfterFunc(c.stopping, cancel)()
			if value, ok := c.relayOnce(ctx, k, to, &m); ok {
				rec := *m.Record
				rec.Value, m.Record = value, &rec
				a, err = to.Ask(ctx, k, m)
			}
			done(a, err)
		}()
	}
}

type relayID struct {
	to      ring.NodeID
	k       key.Key
	version register.Stamp
}

type sharedRelay struct {
	done  chan struct{} // closed when the fields below are set
	value register.Value
	ok    bool
}

// relayOnce lets operations share a relay, and keeps a staged value for their next rounds. Otherwise readers would
// preempt each other during each upload.
func (c *Coordinator) relayOnce(ctx context.Context, k key.Key, to Peer, m *register.Message) (_ register.Value, ok bool) {
	id := relayID{m.To, k, m.Record.Version}
	entry, joined := c.relays.LoadOrStore(id, &sharedRelay{done: make(chan struct{})})
	r := entry.(*sharedRelay)
	if joined {
		<-r.done
		return r.value, r.ok
	}
	defer close(r.done)
	forget := func() {
		c.relays.Delete(id)
		to.Unstage(r.value)
	}
	if r.value, r.ok = c.relay(ctx, k, to, m); r.value.Stage.IsZero() {
		forget()
	} else {
		time.AfterFunc(register.WriteTimeMax, forget)
	}
	return r.value, r.ok
}

// relay reads the value of m's record from a source. It returns the value inline, or staged at the peer.
func (c *Coordinator) relay(ctx context.Context, k key.Key, to Peer, m *register.Message) (_ register.Value, ok bool) {
	want, stage := &m.Record.Value, to.Stage
	if want.Length <= register.InlineMax {
		stage = c.readInline
	}
	for _, node := range c.nearestFirst(slices.Values(m.Sources)) {
		source := c.replicaOn(node)
		id, err := c.clock.Stamp(ctx, 0)
		if err != nil || source == nil || node == m.To {
			continue
		}
		rec, body, _ := source.Read(ctx, k) // without a body, the next source is asked
		if body == nil {
			continue
		}
		if rec.Version != m.Record.Version {
			body.Close()
			continue
		}
		value, err := stage(ctx, id, body, want.Length)
		if body.Close(); err == nil && value.Length == want.Length && value.Sum == want.Sum {
			return value, true
		}
		to.Unstage(register.Value{Stage: id})
	}
	return register.Value{}, false
}
