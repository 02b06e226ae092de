package virtual

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/testing/history"
)

// doubtsMax is how many unknown outcomes a key may have before clients switch to a fresh key. Each unknown outcome
// doubles the number of cases that porcupine, the linearizability checker, may have to try.
const doubtsMax = 6

// A client does one operation after the other.
type client struct {
	*world
	id   int
	rng  *rng
	next uint64                  // sequence number of the last value that this client generated
	seen map[key.Key]observation // the value and version that this client last saw for each key
}

type observation struct {
	value   uint64
	version register.Stamp
}

// work sends random operations until the load phase (profile.span) ends.
func (c *client) work() {
	for time.Since(c.began) < c.p.span {
		c.sleep(c.rng.within(c.p.think))
		s := c.machines[c.rng.upTo(len(c.machines))]
		n := s.life.Load()
		if n == nil {
			c.sleep(50 * ms)
			continue
		}
		place := c.rng.upTo(c.p.keys)
		ctx, cancel := context.WithCancel(context.Background())
		if c.rng.chance(c.p.hangUp) {
			c.counts.one("clients who hung up")
			ctx, cancel = context.WithTimeout(ctx, c.rng.within(of(c.rng, 3*ms, 100*ms, 3*time.Second)))
		}
		c.do(ctx, n, place, of(c.rng, c.p.kinds...))
		cancel()
	}
}

// keyAt returns the key that currently occupies a slot. Clients work on a fixed number of slots, and each slot gets a
// fresh key after doubtsMax unknown outcomes.
func (w *world) keyAt(slot int) key.Key {
	return key.Key(fmt.Sprintf("k%d.%d", slot, w.doubts[slot].Load()/doubtsMax))
}

// do sends one operation to a node and records the answer.
func (c *client) do(ctx context.Context, n *life, place int, kind history.Kind) {
	k := c.keyAt(place)
	if kind == history.Get {
		if c.rng.chance(100) {
			_, _, _ = c.get(ctx, n, k, true)
			c.counts.one("eventual reads")
			return
		}
		_ = c.read(ctx, n, k)
		return
	}
	op := history.Operation{Key: string(k), Kind: kind}
	var condition register.Condition
	switch kind {
	case history.PutIfAbsent:
		condition.IfNoneMatch = register.Tags{Sent: true, Any: true}
	case history.PutIfMatch, history.DeleteIfMatch:
		last := c.seen[k]
		if last.version.IsZero() {
			last = observation{math.MaxUint64, register.Stamp{Time: 1, Node: 1}}
		}
		op.Expected, condition.IfMatch = last.value, register.Tags{Sent: true, Versions: []register.Stamp{last.version}}
	}
	var body io.Reader
	change, size := register.Change{Kind: register.Tombstone, Condition: condition}, int64(-1)
	if kind.Puts() {
		c.next++
		op.Value, change.Kind = uint64(c.id)<<32|c.next, register.Data
		b := c.value(op.Value)
		body, size = c.upload(b), of(c.rng, int64(len(b)), -1)
	}
	began := c.tick.Add(1)
	out, told, err := write(ctx, n, k, change, body, size)
	c.recordOutcome(&op, n, out, told, err)
	if op.Result == history.Done && kind.Puts() {
		c.seen[k] = observation{op.Value, out.Version}
	}
	if told && op.Result == history.Unknown && !unknown(err) {
		return // the node says that the write had no effect; the history check will expose a false claim
	}
	ended := c.tick.Add(1)
	if op.Result == history.Unknown {
		c.doubts[place].Add(1)
		ended = math.MaxInt64
	}
	c.note(porcupine.Operation{ClientId: c.id, Input: op, Call: began, Return: ended})
}

// write sends a change to a node, and waits until the node has answered or died.
func write(ctx context.Context, n *life, k key.Key, change register.Change, body io.Reader, size int64) (out register.Outcome, told bool, err error) {
	type answer struct {
		out register.Outcome
		err error
	}
	answers := make(chan answer, 1)
	n.clients.Go(func() {
		n.waitWhileFrozen(n.ctx)
		out, err := n.coord.Write(ctx, k, change, body, size)
		n.waitWhileFrozen(n.ctx)
		answers <- answer{out, err}
	})
	select {
	case a := <-answers:
		return a.out, !n.ended.Load(), a.err
	case <-n.ctx.Done():
		return out, false, nil
	}
}

func unknown(err error) bool {
	_, is := errors.AsType[*register.UnknownError](err)
	return is
}

// recordOutcome updates op with the node's response to a write. told is false if the node died before responding.
func (c *client) recordOutcome(op *history.Operation, n *life, out register.Outcome, told bool, err error) {
	c.counts.one("operations")
	switch {
	case !told || unknown(err):
		c.counts.one("told unknown")
	case errors.Is(err, register.ErrPrecondition):
		op.Result = history.Refused
		c.counts.one("told refused")
	case err != nil:
		c.counts.one("told nothing happened")
	case !op.Kind.Puts() && !out.Replaced:
		op.Result = history.Absent
		c.counts.one("told nothing there")
	default:
		op.Result, op.Created = history.Done, !out.Replaced
		c.counts.one("told done")
	}
}

// read performs a linearizable read and, if it succeeds, adds it to the history.
func (c *client) read(ctx context.Context, n *life, k key.Key) error {
	began := c.tick.Add(1)
	got, version, err := c.get(ctx, n, k, false)
	if err != nil {
		return err
	}
	c.counts.one("reads")
	c.seen[k] = observation{got, version}
	if got == 0 {
		delete(c.seen, k)
	}
	op := history.Operation{Key: string(k), Kind: history.Get, Result: history.Done, Got: got}
	c.note(porcupine.Operation{ClientId: c.id, Input: op, Call: began, Return: c.tick.Add(1)})
	return nil
}

var errDied = errors.New("the node died")

// get reads a key at a node and checks every byte.
func (c *client) get(ctx context.Context, n *life, k key.Key, eventual bool) (got uint64, version register.Stamp, err error) {
	type answer struct {
		rec register.Record
		b   []byte
		err error
	}
	answers := make(chan answer, 1)
	n.clients.Go(func() {
		n.waitWhileFrozen(n.ctx)
		rec, body, err := n.coord.Read(ctx, k, eventual)
		var b []byte
		if body != nil {
			b, err = io.ReadAll(body)
			body.Close()
		}
		n.waitWhileFrozen(n.ctx)
		answers <- answer{rec, b, err}
	})
	var a answer
	select {
	case a = <-answers:
	case <-n.ctx.Done():
		return 0, version, errDied
	}
	if n.ended.Load() { // a crash sets this flag before it cancels n.ctx
		return 0, version, errors.Join(a.err, errDied)
	}
	if a.err != nil {
		return 0, version, errors.Join(a.err, ctx.Err(), n.ctx.Err())
	}
	if !a.rec.Present() {
		return 0, version, nil
	}
	if got = number(a.b); got == 0 || !bytes.Equal(a.b, content(got, len(a.b))) || int64(len(a.b)) != a.rec.Value.Length {
		c.fail("%s: %v returned a value that no client wrote (got %d bytes, its record says %d)", k, n.id, len(a.b), a.rec.Value.Length)
	}
	return got, a.rec.Version, nil
}

// value returns a value with the given identifying number and a random size.
func (c *client) value(number uint64) []byte {
	size := 8 + c.rng.upTo(200)
	if c.rng.chance(c.p.long) {
		size = register.InlineMax + 1 + c.rng.upTo(250_000)
	}
	return content(number, size)
}

// content returns the value with the given number and size. The first 8 bytes hold the number; the rest depends on the
// number and the size.
func content(number uint64, size int) []byte {
	b := make([]byte, 0, size+8)
	for x := number; len(b) < size; x = x*0x9e3779b97f4a7c15 + uint64(size) {
		b = binary.LittleEndian.AppendUint64(b, x)
	}
	return b[:size]
}

func number(b []byte) uint64 {
	if len(b) < 8 {
		return 0
	}
	return binary.LittleEndian.Uint64(b)
}

var errBrokenOff = errors.New("the client aborted the upload")

// An upload is a value that comes from a client. The client may be slow, or abort the upload.
type upload struct {
	*client
	rest       []byte
	pause      time.Duration // the longest pause before each Read
	abortAfter int           // bytes left until the upload is aborted, or -1 if it is not to be aborted
}

func (c *client) upload(b []byte) io.Reader {
	u := &upload{client: c, rest: b, abortAfter: -1}
	if c.rng.chance(c.p.slow) {
		c.counts.one("slow uploads")
		u.pause = of(c.rng, 20*ms, 500*ms, 3*time.Second)
	}
	if c.rng.chance(c.p.broken) {
		c.counts.one("uploads broken off")
		u.abortAfter = c.rng.upTo(len(b))
	}
	return u
}

func (u *upload) Read(b []byte) (int, error) {
	u.sleep(u.rng.within(u.pause))
	switch {
	case u.abortAfter == 0:
		return 0, errBrokenOff
	case len(u.rest) == 0:
		return 0, io.EOF
	}
	n := copy(b[:min(len(b), 32<<10)], u.rest)
	if u.abortAfter > 0 {
		n = min(n, u.abortAfter)
		u.abortAfter -= n
	}
	u.rest = u.rest[n:]
	return n, nil
}
