package quota

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/feature/cas"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

const (
	evictionWait = 10 * time.Second       // how long a write waits for an eviction
	recountWait  = 500 * time.Millisecond // how long it waits for a count that confirms its refusal, if counts are that quick
	meteredShare = 6                      // a value of unknown size makes room for itself up to this fraction of the quota
	roomPoll     = 5 * time.Millisecond
)

// A Limiter wraps Keys, so that clients' writes stay within the quotas.
type Limiter struct {
	cas.Keys
	Ledger *Ledger
}

// Write is Keys.Write. Further errors: those of Ledger.Admit.
func (l Limiter) Write(ctx context.Context, k key.Key, change register.Change, body io.Reader, size int64) (register.Outcome, error) {
	if change.Kind != register.Data || change.Client == nil || change.NoQuota || change.Renews || change.IsLease(size) || len(l.Ledger.current.Load().quotas) == 0 {
		return l.Keys.Write(ctx, k, change, body, size)
	}
	upload, err := l.Ledger.Admit(ctx, k, size, change.Client.WithoutSlot)
	defer upload.Release()
	if err != nil {
		return register.Outcome{}, err
	}
	if size < 0 {
		body = upload.Metered(body)
	}
	outcome, err := l.Keys.Write(ctx, k, change, body, size)
	if _, unknown := errors.AsType[*register.UnknownError](err); err == nil || unknown {
		upload.stored()
	}
	return outcome, err
}

// An Upload holds room for one write. A nil Upload has no quota.
type Upload struct {
	ledger      *Ledger
	account     *account
	ctx         context.Context
	key         key.Key
	withoutSlot func(wait func()) error
	kept        bool // the key is under -keep
	reserved    int64
	replaces    int64 // the cost of the key's value, or -1 until that is read

	value  io.Reader
	length int64 // bytes read from value
}

// Admit reserves room for a value, whose size is -1 if it is unknown. The caller must Release the Upload when the write
// has ended, even after an error. If the write must wait, withoutSlot runs the wait, and frees what other requests need.
//
// Errors: *ExceededError, those of withoutSlot and ctx.
func (l *Ledger) Admit(ctx context.Context, k key.Key, size int64, withoutSlot func(wait func()) error) (*Upload, error) {
	r, found := l.current.Load().quotas.For(k)
	if !found {
		return nil, nil
	}
	u := &Upload{ledger: l, account: r.Value, ctx: ctx, key: k, withoutSlot: withoutSlot, replaces: -1}
	if u.kept = l.config.Rules().KeepFor(k) != 0; u.kept {
		u.replaces = 0 // the value that it replaces stays
	}
	return u, u.reserve(Cost(k, max(size, 0)))
}

// Metered returns a reader that reserves room as it goes, for a value of unknown size. It fails as Admit does.
func (u *Upload) Metered(value io.Reader) io.Reader {
	if u == nil {
		return value
	}
	u.value = value
	return u
}

func (u *Upload) Read(p []byte) (int, error) {
	n, err := u.value.Read(p)
	u.length += int64(n)
	if err := u.reserve(Cost(u.key, u.length)); err != nil {
		return 0, err
	}
	return n, err
}

// Release ends the reservation.
func (u *Upload) Release() {
	if u != nil {
		u.account.mu.Lock()
		defer u.account.mu.Unlock()
		u.account.reserved -= u.reserved
	}
}

// reserve raises the reservation to cost.
func (u *Upload) reserve(cost int64) error {
	if err := u.refreshCount(cost); err != nil {
		return err
	}
	refusal := u.try(cost, false)
	if refusal != nil && u.replaces < 0 {
		u.readReplaced()
		refusal = u.try(cost, false)
	}
	if refusal != nil && u.mayWait(cost) {
		if err := u.withoutSlot(func() { u.await(cost) }); err != nil {
			return err
		}
	}
	if refusal != nil {
		refusal = u.try(cost, true) // only a lack of room refuses a write
	}
	switch {
	case refusal == nil:
		return nil
	case u.ctx.Err() != nil:
		return u.ctx.Err()
	}
	signal(u.account.wake) // the figures may be old
	return refusal
}

// readReplaced finds out how much room the write gives back.
func (u *Upload) readReplaced() {
	u.replaces = 0
	if rec, err := u.ledger.config.Read(u.ctx, u.key); err == nil && rec.Present() {
		u.replaces = Cost(u.key, rec.Value.Length)
	}
}

// mayWait reports whether a count or an eviction could make room. A write that cannot fit must not empty the cache first.
// Neither must one of unknown size, which may never fit.
func (u *Upload) mayWait(cost int64) bool {
	a := u.account
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case !a.quota.Evict:
		return cost <= a.quota.Bytes
	case u.value != nil && cost > a.quota.Bytes/meteredShare:
		return false
	}
	return cost <= a.quota.Bytes-a.last.fixedBytes+u.replaces
}

// try raises the reservation if there is room now. A value may always be replaced by one that is no larger.
//
// Out of turn, a new write leaves room for those that wait for an eviction. Otherwise later writes could starve them.
func (u *Upload) try(cost int64, hasTurn bool) *ExceededError {
	a, growth := u.account, cost-max(u.replaces, 0)
	a.mu.Lock()
	defer a.mu.Unlock()
	others := a.used() + a.reserved - u.reserved
	if a.quota.Evict && !hasTurn && u.reserved == 0 {
		others += a.queued
	}
	if a.quota.Bytes != 0 && growth > u.reserved && others+growth > a.quota.Bytes {
		return &ExceededError{a.prefix, a.quota, cost, u.remedy(cost, others+growth-a.quota.Bytes)}
	}
	if growth > u.reserved {
		a.reserved, u.reserved = a.reserved+growth-u.reserved, growth
	}
	return nil
}

// await asks for a count, and tries again until that has confirmed the refusal. If the quota evicts, it waits for room.
func (u *Upload) await(cost int64) {
	a, began := u.account, time.Now()
	a.mu.Lock()
	a.waiting, a.wanted, a.queued = a.waiting+1, max(a.wanted, cost), a.queued+cost
	a.mu.Unlock()
	defer func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.queued -= cost
		if a.waiting--; a.waiting == 0 {
			a.wanted = 0
		}
	}()
	queue := a.newWrites
	if u.reserved > 0 {
		queue = a.underWay // a new write may need the room that this one holds
	}
	if queue.Acquire(u.ctx, 1) != nil { // those ahead began earlier, so their patience ends first
		return
	}
	defer queue.Release(1)
	for {
		signal(a.wake)
		a.mu.Lock()
		patience := recountWait
		if a.last.share < 1 && !a.last.outdated { // this node may not have seen a delete
			patience = countWait
		}
		mayGetRoom := a.quota.Evict && !a.stuck && !a.last.outdated && time.Since(began) < evictionWait ||
			a.last.beganAt.Before(began) && time.Since(began)+(1+busyRest)*a.last.took < patience
		a.mu.Unlock()
		if u.try(cost, true) == nil || !mayGetRoom || sleep.For(u.ctx, roomPoll) != nil {
			return
		}
	}
}
