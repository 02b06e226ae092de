package api

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"

	"github.com/estorajed/estorajed/internal/feature/cas"
	"github.com/estorajed/estorajed/internal/feature/tfstate"
	"github.com/estorajed/estorajed/internal/feature/versions"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// restore answers POST of /_versions/KEY. It is a write of the earlier value, or a delete for etag=nothing. So it keeps
// what it replaces.
func (x *exchange) restore() error {
	condition, conditionErr := writeConditionOf(x.request.Header)
	lifetime, _, lifetimeErr := x.lifetime()
	if err := cmp.Or(conditionErr, x.checkKeepable(), lifetimeErr); err != nil {
		return err
	}
	r := &restoration{exchange: x, condition: condition, lifetime: lifetime}
	if x.request.URL.RawQuery == etagParameter+"="+apitypes.FollowsNothing {
		r.earlier.Kind = register.Tombstone
		_, err := r.write(nil)
		if err == nil {
			x.WriteHeader(http.StatusNoContent)
		}
		return err
	}
	version, err := x.wantedVersion(ttlParameter)
	if err != nil {
		return err
	}
	outcome, err := r.putBack(version)
	if errors.Is(err, errNoWrite) {
		x.answerUnchanged(&r.replaced)
		return nil
	}
	if err == nil {
		err = r.undoIfDestroyed(outcome.Version)
	}
	if err == nil {
		x.answerWrite(outcome, r.lifetime)
	}
	return err
}

// A restoration replaces a key's present state by an earlier one.
type restoration struct {
	*exchange
	condition condition
	lifetime  register.Lifetime
	earlier   register.Record
	equal     register.Stamp  // a version that the key has had during this request, and that equals the earlier one
	replaced  register.Record // what the latest attempt has found
}

// putBack returns errNoWrite if the key already is as it should be.
func (r *restoration) putBack(version register.Stamp) (outcome register.Outcome, err error) {
	earlier, source, isPermanent, err := r.readVersion(version)
	if r.earlier = earlier; source != nil {
		defer source.Close()
	}
	if isPermanent && r.lifetime.ByRule {
		r.lifetime = register.Lifetime{}
	}
	if err = cmp.Or(err, r.acquireTransfer(r.earlier.Value.Length)); err != nil {
		return outcome, err
	}
	r.earlier.Metadata = register.WithoutDeadline(versions.WithoutHistory(r.earlier.Metadata))
	equal, readErr := r.findEqual(&r.earlier, r.lifetime, func(current *register.Record) []byte {
		if current.Value.Sum != r.earlier.Value.Sum {
			return nil
		}
		sum, hashErr := hashOfValue(source)
		_, seekErr := source.Seek(0, io.SeekStart)
		err = cmp.Or(hashErr, seekErr)
		return sum
	})
	if err = cmp.Or(err, readErr); err != nil {
		return outcome, err
	}
	r.equal = equal.Version
	return r.write(source)
}

func (r *restoration) write(source io.Reader) (register.Outcome, error) {
	value, err := cas.NewValue(source)
	if err != nil {
		return register.Outcome{}, err
	}
	return value.Write(r.ctx, func() (register.Change, error) {
		return r.prepare(value.Head)
	}, func(change register.Change, value io.Reader) (register.Outcome, error) {
		return r.keys().Write(r.ctx, r.key, change, value, r.earlier.Value.Length)
	})
}

// prepare reads the key, and returns the change. It passes any quota, or a large mistake could not be undone.
func (r *restoration) prepare(head []byte) (change register.Change, err error) {
	current, err := r.readRecord()
	isDamaged := register.IsOnlyDamage(err) // it then counts as absent, as in its list of versions
	if r.replaced = current; err == nil || isDamaged {
		_, err = r.condition.checkWrite(&current)
	}
	switch {
	case err != nil:
		return change, err
	case tfstate.IsLock(current.MediaType()), versions.IsHeldLease(&current):
		return change, refuse(errcode.Locked, "this key is a lock or a lease, which a restore leaves alone; nothing was changed")
	case (current.Present() || isDamaged) && r.rules().KeepFor(r.key) == 0:
		return change, refuse(errcode.Conflict, "no rule of -keep covers this key here, so its present value would be lost: add the rule again; nothing was changed")
	}
	if change.Kind, change.NoQuota = r.earlier.Kind, true; !isDamaged {
		change.Condition = register.Unchanged(&current)
	}
	metadata, err := tfstate.FenceRestore(r.ctx, r.keys(), r.key, &current, &r.earlier, head)
	if r.earlier.Present() {
		change.Metadata, change.Lifetime, change.Restores = metadata, r.lifetime, r.earlier.Version
	}
	if err == nil && current.Present() && current.Version == r.equal && (tfstate.IsFenced(&current) || !tfstate.IsFenced(&r.earlier)) {
		err = errNoWrite
	}
	return change, err
}

// undoIfDestroyed takes the restore back if an admin has destroyed its version meanwhile.
func (r *restoration) undoIfDestroyed(restored register.Stamp) error {
	if len(r.key) > key.MaxVersioned {
		return nil
	}
	r.ctx = context.WithoutCancel(r.ctx)
	copyKey := versions.CopyOf(r.key, r.earlier.Version)
	if copied, _ := cas.ReadRecord(r.ctx, r.keys(), copyKey); !new(inventory.SummaryOf(copyKey, &copied)).IsMarker() {
		return nil
	}
	if r.replaced.Present() {
		rule, _ := r.rules().Expire.For(r.key)
		undo := &restoration{exchange: r.exchange, condition: condition{Condition: register.IfVersion(restored)}, lifetime: rule.Value}
		_, _ = undo.putBack(r.replaced.Version) // after a failure, that value is still a version
	}
	if _, err := r.destroyVersion(versions.Destruction{Version: restored, Current: true}); err != nil {
		return &register.UnknownError{Cause: err}
	}
	return refuse(errcode.NotFound, "an admin has destroyed this version during the restore, so the restore was taken back")
}
