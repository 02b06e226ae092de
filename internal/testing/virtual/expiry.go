package virtual

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/estorajed/estorajed/internal/feature/expiry"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/testing/history"
)

// withExpiry gives the puts of a profile a TTL, and lets its clients renew.
func (p profile) withExpiry(r *rng) profile {
	p.maxTTL = pick(r, 50*ms, 500*ms, 5*time.Second)
	p.kinds = append(p.kinds, history.Renew, history.Get, history.Get)
	return p
}

// leaseProfile lets clients hold a lock, and renew it at its very deadline while the others read it. Random operations
// seldom hit that moment.
func leaseProfile(seed uint64) profile {
	p, r := newProfile(seed), newRNG(seed, 6)
	p.nodes, p.replicas, p.keys, p.clients, p.thinkTime, p.loadDuration = 3, 3, 1, 6, 40*ms, 20*time.Second
	p.kinds = []history.Kind{history.Get, history.Get, history.Get, history.Get, history.PutIfAbsent}
	p.maxTTL, p.holdsLeases, p.maxSkew, p.faultInterval, p.maxFreeze = 600*ms, true, 11*time.Hour, pick(r, 1500*ms, 5*time.Second), 4*time.Second
	p.maxDelay, p.lateRate, p.dropRate, p.slowSyncRate, p.longValueRate, p.slowUploadRate = pick(r, 10*ms, 30*ms), 0, 0, 0, 20, 20
	p.initialSkew = pick(r, -p.maxSkew, 0, p.maxSkew)
	return p
}

func (in *incarnation) runExpirer(ctx context.Context) error {
	err := in.chain.Expirer.Run(ctx)
	s := in.chain.Expirer.Status()
	for range s.ExpiredByReads + s.ExpiredBySweep {
		in.counts.inc("keys expired")
	}
	return err
}

func (in *incarnation) sweeps(k key.Key) bool {
	_, part := locate(k)
	for _, node := range in.saved.Load().Sets[part].Current {
		if node == in.id || in.linkTo(node).Up() {
			return node == in.id
		}
	}
	return false
}

// tick returns the next moment on the clients' shared clock, in nanoseconds. No two events share a moment.
func (w *world) tick() int64 {
	for {
		last := w.lastTick.Load()
		if next := max(last+1, int64(time.Since(w.began))); w.lastTick.CompareAndSwap(last, next) {
			return next
		}
	}
}

// drawTTL returns the TTL of a put or a renewal.
func (c *client) drawTTL() time.Duration {
	if c.profile.maxTTL == 0 || !c.profile.holdsLeases && c.rng.chance(200) {
		return 0
	}
	return c.profile.maxTTL/2 + c.rng.duration(c.profile.maxTTL/2)
}

// holdLease renews a key about when it is due, until a renewal fails. It begins with the TTL of a put.
func (c *client) holdLease(slot int, ttl time.Duration) {
	for ttl != 0 && time.Since(c.began) < c.profile.loadDuration {
		c.sleep(ttl - c.rng.duration(10*c.profile.maxDelay))
		n := pick(c.rng, c.machines...).incarnation.Load()
		if n == nil {
			return
		}
		ttl = c.renew(context.Background(), n, slot)
	}
}

// renew renews a key, half of the time with If-Match. It returns the new TTL, or 0 if the renewal failed.
func (c *client) renew(ctx context.Context, n *incarnation, slot int) time.Duration {
	k := c.keyAt(slot)
	op, last := history.Operation{Key: string(k), Kind: history.Renew, TTL: c.drawTTL()}, c.seen[k]
	if last.value != 0 && c.rng.chance(500) {
		op.Expected, op.IfMatch = last.value, last.version.String()
	}
	began := c.tick()
	out, answered, err := send(n, func() (register.Outcome, error) {
		return expiry.Renew(ctx, n.chain.Expirer, k, register.Lifetime{TTL: op.TTL}, func(current *register.Record) error {
			if op.Expected != 0 && current.Version != last.version {
				return register.ErrPrecondition
			}
			return nil
		})
	})
	ended := c.tick()
	switch {
	case !answered || isUnknownOutcome(err):
		c.unknownOutcomes[slot].Add(1)
		ended = math.MaxInt64
	case errors.Is(err, expiry.ErrAbsent):
		op.Result = history.Absent
		c.counts.inc("renewals too late")
	case errors.Is(err, register.ErrPrecondition):
		op.Result = history.Refused
	case err != nil:
		return 0
	default:
		op.Result, op.ETag = history.Done, out.Version.String()
		c.counts.inc("renewals")
		if op.Expected != 0 {
			c.seen[k] = observation{last.value, out.Version}
		}
	}
	c.recordOp(porcupine.Operation{ClientId: c.id, Input: op, Call: began, Return: ended})
	if op.Result != history.Done {
		return 0
	}
	return op.TTL
}

// describeUnswept describes a node that still has a copy of a due key.
func (w *world) describeUnswept() string {
	for _, m := range w.machines {
		scan, err := m.incarnation.Load().store.Scan(inventory.ScanRequest{Limit: inventory.ScanEntriesMax})
		if err != nil {
			return fmt.Sprintf("%v cannot read its index: %v", m.id, err)
		}
		for _, e := range scan.Entries {
			if e.Deadline != 0 && e.Deadline.Time().Before(time.Now()) {
				return fmt.Sprintf("%v still has %s, which was due at %v", m.id, e.Key, e.Deadline)
			}
		}
	}
	return ""
}
