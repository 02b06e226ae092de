// Package chain stacks the rules of a write. Each rule wraps the Keys below it, so no handler can forget one.
package chain

import (
	"context"
	"io"
	"time"

	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/feature/cas"
	"github.com/estorajed/estorajed/internal/feature/expiry"
	"github.com/estorajed/estorajed/internal/feature/quota"
	"github.com/estorajed/estorajed/internal/feature/tfstate"
	"github.com/estorajed/estorajed/internal/feature/versions"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// Config has the dependencies of a Chain. All fields but the last two are required.
type Config struct {
	Keys         cas.Keys // the register, which knows no rules
	Rules        func() *rules.Table
	MembersBelow func(release.Level) []string
	Observe      func(cas.Keys) cas.Keys        // adds metrics and spans
	Quota        quota.Config                   // New sets Rules, Calendar and Delete
	Expiry       expiry.Config                  // New sets Keys and NearEviction
	OnDamaged    func(context.Context, key.Key) // see versions.Keeper
	OnLoss       func(key.Key, time.Time)       // likewise
}

// A Chain is the Keys that clients use. The owner must run its Ledger and its Expirer.
type Chain struct {
	cas.Keys
	Ledger  *quota.Ledger
	Expirer *expiry.Expirer
	Keeper  versions.Keeper
}

// New builds the chain; it starts nothing. A write passes its links in this order:
//
//  1. The fence comes first, because it finds out whether a save is the holder's. Such a save passes any quota.
//  2. The quota refuses before anything is copied. The node's own writes start below it, so it never stops an expiry.
//  3. Telemetry sees one operation for each that a client or the fence asks for, and no wait for room.
//  4. Expiry makes due keys absent. It stands above the keeper, so that its deletes leave versions too.
//  5. The keeper copies what is replaced. It must see each write, and what is really stored.
//  6. The check for a hang-up comes last, after every wait.
func New(c Config) *Chain {
	ch := new(Chain)
	c.Quota.Rules, c.Quota.Delete = c.Rules, func(ctx context.Context, k key.Key, version register.Stamp) error {
		return ch.Expirer.Evict(ctx, k, version)
	}
	c.Quota.Calendar = c.Expiry.Clock.Now
	ch.Ledger = quota.New(c.Quota)
	ch.Keeper = versions.Keeper{Keys: WhileConnected{c.Keys}, KeepFor: c.keepFor, Now: c.Expiry.Clock.Now, OnDamaged: c.OnDamaged, OnLoss: c.OnLoss}
	c.Expiry.Keys, c.Expiry.NearEviction = ch.Keeper, ch.Ledger.NearEviction
	ch.Expirer = expiry.New(c.Expiry)
	ch.Keys = tfstate.Fence{Keys: quota.Limiter{Keys: c.Observe(ch.Expirer), Ledger: ch.Ledger}}
	return ch
}

// keepFor implements versions.Keeper.KeepFor. Until the last upgrade, the API refuses writes under a rule. An expiry then
// keeps nothing, as it would at an earlier release.
func (c *Config) keepFor(k key.Key) time.Duration {
	if keep := c.Rules().KeepFor(k); keep != 0 && len(c.MembersBelow(release.Versions)) == 0 {
		return keep
	}
	return 0
}

// WhileConnected wraps Keys, so that the write of a client that has hung up is not begun. That client may have repeated
// the request elsewhere, and this copy would undo what has followed.
type WhileConnected struct{ cas.Keys }

// Write is Keys.Write. Further errors: context.Canceled.
func (w WhileConnected) Write(ctx context.Context, k key.Key, change register.Change, body io.Reader, size int64) (register.Outcome, error) {
	if client := change.Client; client != nil {
		check := func() error {
			if client.HungUp() {
				return context.Canceled
			}
			return nil
		}
		if size != 0 {
			body = cas.AtEnd(body, size, check)
		} else if err := check(); err != nil {
			return register.Outcome{}, err
		}
	}
	return w.Keys.Write(ctx, k, change, body, size)
}
