package expiry

import (
	"context"
	"errors"

	"github.com/estorajed/estorajed/internal/feature/cas"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

const (
	renewalsMax      = 1 << 12 // queued renewals; a read that finds the queue full renews nothing
	renewConcurrency = 8       // queued renewals that run at once
)

// ErrAbsent says that there is no value to renew.
var ErrAbsent = errors.New("the key has no value")

// Renew gives a key's value a new lifetime, and so a new version. It reads the value and writes it again, on condition
// that the version is unchanged. An error from check, which sees each record that is read, ends the renewal.
//
// Errors: ErrAbsent, *UnavailableError, those of check and of keys.
func Renew(ctx context.Context, keys cas.Keys, k key.Key, l register.Lifetime, check func(*register.Record) error) (outcome register.Outcome, err error) {
	err = cas.Retry(ctx, func() (overtaken bool, err error) {
		outcome, overtaken, err = tryRenew(ctx, keys, k, l, check)
		return overtaken, err
	})
	if err == cas.ErrOvertaken {
		err = &UnavailableError{"other writes keep replacing the key while it is being renewed"}
	}
	return outcome, err
}

func tryRenew(ctx context.Context, keys cas.Keys, k key.Key, l register.Lifetime, check func(*register.Record) error) (outcome register.Outcome, overtaken bool, err error) {
	rec, body, err := keys.Read(ctx, k, false)
	if body != nil {
		defer body.Close()
	}
	if err != nil {
		return outcome, false, err
	}
	if !rec.Present() {
		return outcome, false, ErrAbsent
	}
	if err := check(&rec); err != nil {
		return outcome, false, err
	}
	change := register.Change{Kind: register.Data, Metadata: register.WithoutDeadline(rec.Metadata), Lifetime: l, Condition: register.IfVersion(rec.Version), Renews: true}
	outcome, err = keys.Write(ctx, k, change, body, rec.Value.Length)
	return outcome, cas.IsOvertaken(err), err
}

// A renewal is what a read leaves to the background.
type renewal struct {
	key      key.Key
	version  register.Stamp
	lifetime register.Lifetime
	deadline register.Deadline
}

// Served notes that a client has read a value. In the second half of its TTL, that renews a value that reads renew.
// So does an eviction that comes near.
// The read that precedes a write must not count: its renewal would defeat that write, or keep a dead holder's lock.
func (e *Expirer) Served(k key.Key, rec *register.Record) {
	r := renewal{k, rec.Version, rec.RuleLifetime(), rec.Deadline()}
	if !r.lifetime.ByRule {
		return
	}
	left, _ := e.config.Clock.Until(r.deadline)
	if (!r.lifetime.Renew || left > r.lifetime.TTL/2) && (e.config.NearEviction == nil || !e.config.NearEviction(k, rec)) {
		return
	}
	if _, queued := e.renewing.LoadOrStore(r, nil); queued {
		return
	}
	select {
	case e.renewals <- r:
	default:
		e.renewing.Delete(r)
		e.counts.notRenewed.Add(1)
	}
}

func (e *Expirer) renewLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case r := <-e.renewals:
			e.renew(ctx, r)
		}
	}
}

// renew carries out a queued renewal. It reads past the Expirer, because a key that was read in time should stay even
// if its renewal had to wait.
func (e *Expirer) renew(ctx context.Context, r renewal) {
	defer e.renewing.Delete(r)
	lifetime := r.lifetime
	if !lifetime.Renew { // the value only moves to the back of the order of eviction, and keeps its deadline
		if lifetime.Left, _ = e.config.Clock.Until(r.deadline); lifetime.Left <= 0 {
			return
		}
	}
	_, err := Renew(ctx, e.config.Keys, r.key, lifetime, func(rec *register.Record) error {
		if rec.Version != r.version {
			return register.ErrPrecondition
		}
		return nil
	})
	switch {
	case err == nil:
		e.counts.renewed.Add(1)
	case !errors.Is(err, register.ErrPrecondition) && !errors.Is(err, ErrAbsent):
		e.counts.notRenewed.Add(1)
	}
}
