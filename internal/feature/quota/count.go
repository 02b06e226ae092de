package quota

import (
	"context"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// The pause after a count is a multiple of its duration, so counting takes a fixed share of the time at any size.
const (
	idleRest     = 300
	idleRestMin  = 2 * time.Second
	idleRestMax  = time.Hour
	busyRest     = 10 // if a count was asked for
	busyRestMin  = 20 * time.Millisecond
	failureRest  = 2 * time.Second
	recountShare = 0.02 // changes of this share of a quota ask for a count
)

// A count is what one list of a prefix has found.
type count struct {
	began    register.Time // zero before the first count
	beganAt  time.Time
	took     time.Duration
	outdated bool    // a later count has failed
	share    float64 // see Config.Share; followShare keeps it up to date
	leads    bool    // see Config.IsEvictor

	keys, bytes  int64 // see Status
	quotaBytes   int64
	versionBytes int64   // those of them that earlier versions take
	keptBytes    int64   // those of them that present values under -keep take
	fixedBytes   int64   // those of them that cannot be evicted
	renewFrom    float64 // reads renew the entries with this wear, or more; 0 if there is no need
}

// runAccount counts an account, and evicts for it, until ctx ends.
func (l *Ledger) runAccount(ctx context.Context, b *book, a *account) {
	a.mu.Lock()
	if a.last.began == 0 {
		a.askedAt = time.Now() // a write that came while the node started has waited in vain
	}
	a.mu.Unlock()
	for ctx.Err() == nil {
		began := time.Now()
		victims, err := l.count(ctx, b, a)
		took := time.Since(began)
		if err != nil {
			_ = sleep.For(ctx, max(failureRest, took))
			continue
		}
		l.evict(ctx, a, victims)
		ended := time.Now()
		rested := func() bool { return time.Since(ended) >= max(busyRest*took, busyRestMin) || a.isUrgent() }
		select {
		case <-time.After(min(max(idleRest*took, idleRestMin), idleRestMax)):
		case <-a.wake:
		case <-ctx.Done():
		}
		for !rested() && sleep.For(ctx, busyRestMin) == nil {
		}
	}
}

// count lists the account's prefix. It returns the entries that would be evicted first.
func (l *Ledger) count(ctx context.Context, b *book, a *account) (victims []entry, err error) {
	c := count{began: l.config.Now(), beganAt: time.Now(), leads: l.config.IsEvictor(key.Key(a.prefix))}
	a.mu.Lock()
	quota, counted, admitted := a.quota, a.change, a.admitted
	a.churn = 0
	a.mu.Unlock()
	var order evictionOrder
	spared := map[register.Stamp]bool{}
	add := func(item *listing.Item) {
		if item.IsMarker() {
			return
		}
		cost := Cost(item.Key, item.Length)
		owner, _ := item.Key.Owner()
		if r, _ := b.accounts.For(owner); r.Value == a {
			if c.bytes += cost; owner == item.Key {
				c.keys++
			}
		}
		if r, _ := b.quotas.For(owner); r.Value != a {
			return
		}
		c.quotaBytes += cost
		if owner != item.Key {
			c.versionBytes += cost
		} else if b.table.KeepFor(owner) != 0 {
			c.keptBytes += cost
		}
		switch {
		case !quota.Evict || item.Deadline == 0 || owner != item.Key:
		case a.spared[item.Version]:
			spared[item.Version] = true
		default:
			order.add(entry{item.Key, item.Version, cost, wear(item.Version, item.Deadline, c.began)})
		}
	}
	addPage := func(p listing.Page) error {
		for i := range p.Items {
			add(&p.Items[i])
		}
		return nil
	}
	if err = l.config.List(ctx, listing.Query{Prefix: a.prefix, Estimate: true}, addPage); err == nil {
		err = l.config.List(ctx, listing.Query{Prefix: key.VersionsOf(a.prefix), Estimate: true, Hidden: true}, addPage)
	}
	c.took, c.share, c.fixedBytes = time.Since(c.beganAt), l.config.Share(), c.quotaBytes-order.bytes
	c.renewFrom = order.renewFrom(quota.Bytes - c.fixedBytes)
	a.mu.Lock()
	defer a.mu.Unlock()
	if err != nil {
		a.last.outdated = ctx.Err() == nil
		return nil, err
	}
	// A change during the list may count twice. It is also churn, so it asks for the next count if it matters.
	a.last, a.change, a.spared = c, a.change-counted, spared
	a.admitted, a.askedAt = a.admitted-admitted, time.Time{}
	a.stuck = a.stuck && order.entries == 0
	return order.oldest(), nil
}
