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

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/testing/history"
)

// maxUnknownOutcomes is how many writes to a key may end with an unknown outcome before clients switch to a fresh key.
// Each unknown outcome doubles the number of cases that porcupine, the linearizability checker, may have to try.
const maxUnknownOutcomes = 6

// A client does one operation after the other.
type client struct {
	*world
	id   int
	rng  *rng
	seq  uint64                  // sequence number of the last value that this client generated
	seen map[key.Key]observation // the value and version that this client last saw for each key
}

type observation struct {
	value   uint64
	version register.Stamp
}

// runLoad sends random operations until the load phase (profile.loadDuration) ends.
func (c *client) runLoad() {
	for time.Since(c.began) < c.profile.loadDuration {
		c.sleep(c.rng.duration(c.profile.thinkTime))
		m := c.machines[c.rng.intN(len(c.machines))]
		n := m.incarnation.Load()
		if n == nil {
			c.sleep(50 * ms)
			continue
		}
		slot := c.rng.intN(c.profile.keys)
		ctx, cancel := context.WithCancel(context.Background())
		if c.rng.chance(c.profile.hangUpRate) {
			c.counts.inc("clients who hung up")
			ctx, cancel = context.WithTimeout(ctx, c.rng.duration(pick(c.rng, 3*ms, 100*ms, 3*time.Second)))
		}
		if c.rng.chance(listRate) {
			_ = c.list(ctx, n)
		} else {
			c.runOp(ctx, n, slot, pick(c.rng, c.profile.kinds...))
		}
		cancel()
	}
}

// keyAt returns the key that currently occupies a slot. Clients work on a fixed number of slots, and each slot gets a
// fresh key after maxUnknownOutcomes unknown outcomes.
func (w *world) keyAt(slot int) key.Key {
	return key.Key(fmt.Sprintf("k%d.%d", slot, w.unknownOutcomes[slot].Load()/maxUnknownOutcomes))
}

// allKeys returns every key that has occupied a slot.
func (w *world) allKeys() (keys []key.Key) {
	for slot := range w.unknownOutcomes {
		for gen := range w.unknownOutcomes[slot].Load()/maxUnknownOutcomes + 1 {
			keys = append(keys, key.Key(fmt.Sprintf("k%d.%d", slot, gen)))
		}
	}
	return keys
}

// runOp sends one operation to a node and records the answer.
func (c *client) runOp(ctx context.Context, n *incarnation, slot int, kind history.Kind) {
	k := c.keyAt(slot)
	if kind == history.Get {
		if c.rng.chance(100) {
			_, _, _ = c.get(ctx, n, k, true)
			c.counts.inc("eventual reads")
			return
		}
		_ = c.read(ctx, n, k)
		return
	}
	if kind == history.Renew {
		c.renew(ctx, n, slot)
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
		op.IfMatch = last.version.String()
	}
	var body io.Reader
	change, size := register.Change{Kind: register.Tombstone, Condition: condition}, int64(-1)
	if kind.IsPut() {
		c.seq++
		op.Value, change.Kind = uint64(c.id)<<32|c.seq, register.Data
		op.TTL = c.drawTTL()
		change.Metadata, change.Lifetime.TTL = numbered(op.Value), op.TTL
		b := c.newValue(op.Value)
		body, size = c.upload(b), pick(c.rng, int64(len(b)), -1)
	}
	began := c.tick()
	out, answered, err := send(n, func() (register.Outcome, error) { return n.chain.Expirer.Write(ctx, k, change, body, size) })
	c.recordOutcome(&op, n, out, answered, err)
	if op.Result == history.Done && kind.IsPut() {
		c.seen[k] = observation{op.Value, out.Version}
	}
	if answered && op.Result == history.Unknown && !isUnknownOutcome(err) {
		// The node says that the write had no effect. Leave the write out of the history, so that the check fails
		// if a read returns its value.
		return
	}
	ended := c.tick()
	if op.Result == history.Unknown {
		c.unknownOutcomes[slot].Add(1)
		ended = math.MaxInt64
	}
	c.recordOp(porcupine.Operation{ClientId: c.id, Input: op, Call: began, Return: ended})
	if c.profile.holdsLeases && op.Result == history.Done {
		c.holdLease(slot, op.TTL)
	}
}

// send runs a write at a node, and waits until the node has answered or died.
func send(n *incarnation, write func() (register.Outcome, error)) (out register.Outcome, answered bool, err error) {
	type answer struct {
		out register.Outcome
		err error
	}
	answers := make(chan answer, 1)
	n.clients.Go(func() {
		n.waitWhileFrozen(n.ctx)
		out, err := write()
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

func isUnknownOutcome(err error) bool {
	_, ok := errors.AsType[*register.UnknownError](err)
	return ok
}

// recordOutcome updates op with the node's response to a write. The argument 'answered' is false if the node died
// before responding.
func (c *client) recordOutcome(op *history.Operation, n *incarnation, out register.Outcome, answered bool, err error) {
	c.counts.inc("operations")
	switch {
	case !answered || isUnknownOutcome(err):
		c.counts.inc("told unknown")
	case errors.Is(err, register.ErrPrecondition):
		op.Result = history.Refused
		c.counts.inc("told refused")
	case err != nil:
		c.counts.inc("told nothing happened")
	case !op.Kind.IsPut() && !out.Replaced:
		op.Result = history.Absent
		c.counts.inc("told nothing there")
	default:
		op.Result, op.Created = history.Done, !out.Replaced
		c.counts.inc("told done")
	}
}

// read performs a linearizable read and, if it succeeds, adds it to the history.
func (c *client) read(ctx context.Context, n *incarnation, k key.Key) error {
	began := c.tick()
	got, version, err := c.get(ctx, n, k, false)
	if err != nil {
		return err
	}
	c.counts.inc("reads")
	c.seen[k] = observation{got, version}
	if got == 0 {
		delete(c.seen, k)
	}
	op := history.Operation{Key: string(k), Kind: history.Get, Result: history.Done, Got: got}
	c.recordOp(porcupine.Operation{ClientId: c.id, Input: op, Call: began, Return: c.tick()})
	return nil
}

var errDied = errors.New("the node died")

// get reads a key at a node and checks every byte.
func (c *client) get(ctx context.Context, n *incarnation, k key.Key, eventual bool) (got uint64, version register.Stamp, err error) {
	type answer struct {
		rec register.Record
		b   []byte
		err error
	}
	answers := make(chan answer, 1)
	n.clients.Go(func() {
		n.waitWhileFrozen(n.ctx)
		rec, body, err := n.chain.Expirer.Read(ctx, k, eventual)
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
	if n.ended.Load() { // n.ctx alone is not enough: a crash sets this flag before it cancels n.ctx
		return 0, version, errors.Join(a.err, errDied)
	}
	if a.err != nil {
		return 0, version, errors.Join(a.err, ctx.Err(), n.ctx.Err())
	}
	if !a.rec.Present() {
		return 0, version, nil
	}
	if got = valueNumber(a.b); got == 0 || !bytes.Equal(a.b, valueBytes(got, len(a.b))) || int64(len(a.b)) != a.rec.Value.Length {
		c.fail("%s: %v returned a value that no client wrote (got %d bytes, its record says %d)", k, n.id, len(a.b), a.rec.Value.Length)
	}
	return got, a.rec.Version, nil
}

// newValue returns a value with the given identifying number and a random size.
func (c *client) newValue(number uint64) []byte {
	size := 8 + c.rng.intN(200)
	if c.rng.chance(c.profile.longValueRate) {
		size = register.InlineMax + 1 + c.rng.intN(250_000)
	}
	return valueBytes(number, size)
}

// valueBytes returns the value with the given number and size. The first 8 bytes hold the number; the rest depends on
// the number and the size.
func valueBytes(number uint64, size int) []byte {
	b := make([]byte, 0, size+8)
	for x := number; len(b) < size; x = x*0x9e3779b97f4a7c15 + uint64(size) {
		b = binary.LittleEndian.AppendUint64(b, x)
	}
	return b[:size]
}

func valueNumber(b []byte) uint64 {
	if len(b) < 8 {
		return 0
	}
	return binary.LittleEndian.Uint64(b)
}

var errUploadAborted = errors.New("the client aborted the upload")

// An upload is a value that comes from a client. The client may be slow, or abort the upload.
type upload struct {
	*client
	rest       []byte
	maxPause   time.Duration // the longest pause before each Read
	abortAfter int           // bytes left until the upload is aborted, or -1 for an upload that completes
}

func (c *client) upload(b []byte) io.Reader {
	u := &upload{client: c, rest: b, abortAfter: -1}
	if c.rng.chance(c.profile.slowUploadRate) {
		c.counts.inc("slow uploads")
		u.maxPause = pick(c.rng, 20*ms, 500*ms, 3*time.Second)
	}
	if c.rng.chance(c.profile.abortRate) {
		c.counts.inc("uploads broken off")
		u.abortAfter = c.rng.intN(len(b))
	}
	return u
}

func (u *upload) Read(b []byte) (int, error) {
	u.sleep(u.rng.duration(u.maxPause))
	switch {
	case u.abortAfter == 0:
		return 0, errUploadAborted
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
