package quota

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/rules"
	"github.com/estorajed/estorajed/internal/sleep"
)

const (
	evictionWait = 10 * time.Second       // how long a write waits for an eviction
	recountWait  = 500 * time.Millisecond // how long it waits for a count that confirms its refusal, if counts are that quick
	meteredShare = 6                      // a value of unknown size makes room for itself up to this fraction of the quota
	roomPoll     = 5 * time.Millisecond
	roomPollers  = 16 // further writes that wait lengthen the pause, or their polls would starve the eviction
)

// An ExceededError says that a write does not fit into its prefix's quota. Nothing was written.
type ExceededError struct {
	Prefix string
	Quota  rules.Quota
	Cost   int64
}

func (e *ExceededError) Error() string {
	remedy := "delete keys there, or ask for a larger -quota"
	if e.Quota.Evict && e.Cost <= e.Quota.Bytes {
		remedy = "too little could be evicted in time; keys with a ttl of their own or without a deadline are never evicted"
	}
	return fmt.Sprintf("the prefix %.200q has a quota of %s, which leaves no room for %s more: %s",
		e.Prefix, rules.FormatSize(e.Quota.Bytes), rules.FormatBytes(e.Cost), remedy)
}

// An Upload holds room for one write. A nil Upload has no quota.
type Upload struct {
	ledger   *Ledger
	account  *account
	ctx      context.Context
	key      key.Key
	aside    func(wait func()) error
	reserved int64
	replaces int64 // the cost of the key's value, or -1 until that is read

	value  io.Reader
	length int64 // bytes read from value
}

// Admit reserves room for a value, whose size is -1 if it is unknown. The caller must Release the Upload when the write
// has ended, even after an error. If the write must wait, aside runs the wait, and frees what other requests need.
//
// Errors: *ExceededError, those of aside and ctx.
func (l *Ledger) Admit(ctx context.Context, k key.Key, size int64, aside func(wait func()) error) (*Upload, error) {
	r, found := l.current.Load().quotas.For(k)
	if !found {
		return nil, nil
	}
	u := &Upload{ledger: l, account: r.Value, ctx: ctx, key: k, aside: aside, replaces: -1}
	if l.Rules().KeepFor(k) != 0 {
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
	refusal := u.try(cost)
	if refusal != nil && u.replaces < 0 {
		u.replaces = 0
		if rec, err := u.ledger.config.Read(u.ctx, u.key); err == nil && rec.Present() {
			u.replaces = Cost(u.key, rec.Value.Length)
		}
		refusal = u.try(cost)
	}
	if refusal != nil && u.mayWait(cost) {
		if err := u.aside(func() { refusal = u.await(cost) }); err != nil {
			return err
		}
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
func (u *Upload) try(cost int64) *ExceededError {
	a, growth := u.account, cost-max(u.replaces, 0)
	a.mu.Lock()
	defer a.mu.Unlock()
	others := a.used() + a.reserved - u.reserved
	if a.quota.Bytes != 0 && growth > u.reserved && others+growth > a.quota.Bytes {
		return &ExceededError{a.prefix, a.quota, cost}
	}
	if growth > u.reserved {
		a.reserved, u.reserved = a.reserved+growth-u.reserved, growth
	}
	return nil
}

// await asks for a count, and tries again until that has confirmed the refusal. If the quota evicts, it waits for room.
func (u *Upload) await(cost int64) *ExceededError {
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
	for {
		signal(a.wake)
		a.mu.Lock()
		mayGetRoom := a.quota.Evict && !a.stuck && !a.last.outdated && time.Since(began) < evictionWait ||
			a.last.beganAt.Before(began) && time.Since(began)+(1+busyRest)*a.last.took < recountWait
		poll := roomPoll * time.Duration(1+a.waiting/roomPollers)
		a.mu.Unlock()
		poll = poll/2 + rand.N(poll) // or the same writes would always come last
		if refusal := u.try(cost); refusal == nil || !mayGetRoom || sleep.For(u.ctx, poll) != nil {
			return refusal
		}
	}
}
