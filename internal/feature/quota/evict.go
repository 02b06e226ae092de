package quota

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// Shares of a quota.
const (
	evictAbove = 0.94
	evictDown  = 0.90
	// A read renews an entry once newer ones fill this share. So an entry stays if it is read while the rest is written.
	// A smaller share comes closer to an exact LRU, but rewrites more values.
	renewBehind = 0.33
	// Writes that wait or are under way get room up to this share. Beyond it they wait for each other, and leave the cache its entries.
	reservedMax = 0.3
)

const (
	victimsMax       = 1 << 16 // entries that one count keeps for eviction
	sampleMax        = 1 << 12 // entries from which it estimates the order of the others
	evictConcurrency = 128
)

// An entry is a value with a deadline.
type entry struct {
	key     key.Key
	version register.Stamp
	cost    int64
	wear    float64
}

// wear returns the part of a value's lifetime that has passed. The most worn entry is evicted first. With one lifetime
// that is the least recently used. With several, all shrink alike: Bazel's actions still end before their files.
func wear(version register.Stamp, deadline register.Deadline, now register.Time) float64 {
	written := version.Time.Wall()
	return now.Wall().Sub(written).Seconds() / max(deadline.Time().Sub(written).Seconds(), 1)
}

func mostWornFirst(a, b entry) int { return cmp.Compare(b.wear, a.wear) }

// An evictionOrder sums up any number of entries in bounded memory.
type evictionOrder struct {
	worn    []entry // includes the victimsMax most worn
	sample  []entry // a reservoir sample
	entries int
	bytes   int64
}

func (o *evictionOrder) add(e entry) {
	o.entries, o.bytes = o.entries+1, o.bytes+e.cost
	if o.worn = append(o.worn, e); len(o.worn) == 2*victimsMax {
		o.worn = o.oldest()
	}
	if len(o.sample) < sampleMax {
		o.sample = append(o.sample, e)
	} else if i := rand.IntN(o.entries); i < sampleMax {
		o.sample[i] = e
	}
}

func (o *evictionOrder) oldest() []entry {
	slices.SortFunc(o.worn, mostWornFirst)
	return o.worn[:min(len(o.worn), victimsMax)]
}

// renewFrom returns the wear at which the fresher entries fill renewBehind of their room. It returns 0 if they never do.
func (o *evictionOrder) renewFrom(room int64) float64 {
	slices.SortFunc(o.sample, mostWornFirst)
	var sampled, fresher float64
	for _, e := range o.sample {
		sampled += float64(e.cost)
	}
	for _, e := range slices.Backward(o.sample) {
		if fresher += float64(e.cost) * float64(o.bytes) / sampled; fresher >= renewBehind*float64(room) && e.wear > 0 {
			return e.wear
		}
	}
	return 0
}

// NearEviction reports whether a read should renew the value, to save it from eviction. Where some rules renew, the
// others are meant to let their entries end first.
func (l *Ledger) NearEviction(k key.Key, rec *register.Record) bool {
	b := l.current.Load()
	r, found := b.quotas.For(k)
	if !found {
		return false
	}
	r.Value.mu.Lock()
	c := r.Value.last
	r.Value.mu.Unlock()
	if c.renewFrom == 0 || wear(rec.Version, rec.Deadline(), c.began) < c.renewFrom {
		return false
	}
	return rec.RuleLifetime().Renew ||
		!slices.ContainsFunc(b.table.Lifetimes(r.Prefix), func(r rules.Rule[register.Lifetime]) bool { return r.Value.Renew })
}

// mustEvict reports whether this node should evict now. One node does so in time. Any other steps in when the quota is
// reached, because the first may be slow, or lack the rule. The caller holds a.mu.
func (a *account) mustEvict() bool {
	used := a.used()
	return a.quota.Evict && (a.waiting > 0 || used > a.quota.Bytes || a.last.leads && float64(used) > evictAbove*float64(a.quota.Bytes))
}

// isUrgent reports whether the next count must not wait for its turn.
func (a *account) isUrgent() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mustEvict() && !a.stuck && a.excess() > 0
}

// excess returns how many bytes an eviction should free. It makes room for all writes that wait: a count takes so long
// on a busy node that they would otherwise pile up. The caller holds a.mu.
func (a *account) excess() int64 {
	limit := float64(a.quota.Bytes)
	return a.used() - int64(min(evictDown*limit, limit-float64(a.wanted)-min(float64(a.reserved+max(a.queued-a.wanted, 0)), reservedMax*limit)))
}

// evict deletes victims in their order, until there is room. Nodes that do so at once choose the same victims.
func (l *Ledger) evict(ctx context.Context, a *account, victims []entry) {
	a.mu.Lock()
	excess, mayBeMore := a.excess(), len(victims) == victimsMax
	if !a.mustEvict() {
		excess = 0
	}
	a.mu.Unlock()
	failed := false
	for excess > 0 && len(victims) > 0 && !failed {
		n := 0
		for planned := int64(0); n < min(len(victims), evictConcurrency) && planned < excess; n++ {
			planned += victims[n].cost
		}
		errs := make([]error, n)
		var wg sync.WaitGroup
		for i, e := range victims[:n] {
			wg.Go(func() { errs[i] = l.evictOne(ctx, a, e) })
		}
		wg.Wait()
		failed = true
		for i, e := range victims[:n] {
			switch err := errs[i]; {
			case err == nil:
				excess -= e.cost
			case errors.Is(err, errSpared):
				a.spared[e.version] = true
			case !errors.Is(err, errRenewed):
				continue
			}
			failed = false
		}
		victims = victims[n:]
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.stuck = excess > 0 && (failed || !mayBeMore)
}

var (
	errSpared  = errors.New("its deadline is not that of a rule")
	errRenewed = errors.New("it has a newer version")
)

// evictOne returns nil if the entry is gone, whoever has deleted it. A list does not tell where a deadline came from, so
// it reads the record first.
func (l *Ledger) evictOne(ctx context.Context, a *account, e entry) error {
	for {
		rec, err := l.config.Read(ctx, e.key)
		switch {
		case err != nil || !rec.Present():
			return err
		case rec.Version != e.version:
			return errRenewed
		case !rec.RuleLifetime().ByRule:
			return errSpared
		}
		if err = l.config.Delete(ctx, e.key, e.version); errors.Is(err, register.ErrPrecondition) {
			continue // the version has changed, so the next read ends the loop
		} else if err != nil {
			return err
		}
		now, _ := l.config.Calendar()
		a.mu.Lock()
		defer a.mu.Unlock()
		a.evictions++
		a.evictionAge = max(now.Sub(rec.Date()), time.Millisecond)
		return nil
	}
}
