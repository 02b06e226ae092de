package quota

import (
	"context"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
)

const (
	countWait = 5 * time.Second // how long writes wait for a count at a node that cannot do without
	sharePoll = time.Second
)

// followShare asks for new counts whenever the node has gained or lost partitions, until ctx ends.
func (l *Ledger) followShare(ctx context.Context, b *book) {
	if len(b.quotas) == 0 {
		return
	}
	for range sleep.Every(ctx, sharePoll) {
		share := l.config.Share()
		for _, r := range b.quotas {
			a := r.Value
			a.mu.Lock()
			if a.last.began != 0 && a.last.share != share {
				a.last.share = share
				signal(a.wake)
			}
			a.mu.Unlock()
		}
	}
}

// stored notes that the write may have taken its room. The reservation ends with that.
func (u *Upload) stored() {
	if u == nil {
		return
	}
	a := u.account
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.last.share == 1 {
		return // Replaced tells of each write
	}
	a.admitted, a.reserved, u.reserved = a.admitted+u.reserved, a.reserved-u.reserved, 0
	if a.quota.Bytes != 0 && float64(a.admitted) > recountShare*float64(a.quota.Bytes) || a.mustEvict() {
		signal(a.wake)
	}
}

// refreshCount waits for a recent count, if the write needs one.
func (u *Upload) refreshCount(cost int64) error {
	if u.replaces < 0 && u.needsCount(cost) {
		u.readReplaced() // or each overwrite would count as growth
	}
	if !u.needsCount(cost) || !u.account.askForCount() {
		return nil
	}
	return u.withoutSlot(func() {
		for sleep.For(u.ctx, busyRestMin) == nil && u.account.isCountComing() {
		}
	})
}

// needsCount reports whether the node's own copies tell too little to admit the write. A node without copies, or
// without a count, knows nothing. One with some copies may admit a little. A cache evicts what was too much.
func (u *Upload) needsCount(cost int64) bool {
	a, more := u.account, cost-max(u.replaces, 0)-u.reserved
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.last.share == 1 || a.quota.Bytes == 0 || a.quota.Evict || more <= 0 {
		return false
	}
	return a.last.share == 0 || float64(a.admitted+a.reserved+more) > recountShare*float64(a.quota.Bytes)
}

// askForCount reports whether the write should wait for that count. While writes keep asking, none has to wait.
func (a *account) askForCount() bool {
	signal(a.wake)
	a.mu.Lock()
	if isOld := time.Since(a.last.beganAt) > 2*((1+busyRest)*a.last.took+busyRestMin); isOld && a.askedAt.IsZero() {
		a.askedAt = time.Now()
	}
	a.mu.Unlock()
	return a.isCountComing()
}

// isCountComing reports whether a count was asked for, and may still end in time. If counts fail or are slow, writes
// are held up only once.
func (a *account) isCountComing() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return !a.askedAt.IsZero() && time.Since(a.askedAt)+a.last.took < countWait
}
