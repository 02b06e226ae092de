// Package versions keeps the values that writes and deletes replace, under the rules of -keep.
//
// A write reads the key, copies its value to a hidden key that expires, and then replaces exactly the version that it
// has read. So a value is durable as a copy before it goes, and the key stays linearizable. A crash in between leaves
// only a spare copy. An expiry is such a delete too, so a short ttl destroys nothing.
//
// The register, the wire and the files know nothing of this. version.go has what a copy says about itself.
package versions

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/cas"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
)

// Keys carries out operations on keys; see coordinator.Coordinator.
type Keys interface {
	Write(ctx context.Context, k key.Key, change register.Change, body io.Reader, size int64) (register.Outcome, error)
	Read(ctx context.Context, k key.Key, eventual bool) (register.Record, io.ReadSeekCloser, error)
}

// A Keeper wraps Keys, so that writes keep what they replace. It is safe for concurrent use.
type Keeper struct {
	Keys
	KeepFor func(key.Key) time.Duration // 0 if no rule covers the key
	// OnDamaged is called when a value is replaced without a copy, because no replica can read it. It may be nil.
	OnDamaged func(context.Context, key.Key)
}

// ErrNotKept says that a write was not begun, because its copy may not have been stored.
var ErrNotKept = errors.New("the key's present value could not be kept as a version in time")

// Write is Keys.Write. Further errors: ErrNotKept, cas.ErrOvertaken.
func (kp Keeper) Write(ctx context.Context, k key.Key, change register.Change, body io.Reader, size int64) (register.Outcome, error) {
	keep := kp.KeepFor(k)
	if keep == 0 || change.Destroys || len(k) > key.MaxVersioned { // the API refuses clients' writes of such a long key
		return kp.Keys.Write(ctx, k, change, body, size)
	}
	value, err := cas.NewValue(body)
	if err != nil {
		return register.Outcome{}, err
	}
	return value.Write(ctx, func() (register.Change, error) {
		return kp.keep(ctx, k, change, keep, size)
	}, func(change register.Change, body io.Reader) (register.Outcome, error) {
		return kp.Keys.Write(ctx, k, change, body, size)
	})
}

// keep copies the key's value. It returns the change, on condition that the key is unchanged.
func (kp Keeper) keep(ctx context.Context, k key.Key, change register.Change, keep time.Duration, size int64) (register.Change, error) {
	current, value, err := kp.Keys.Read(ctx, k, false)
	if value != nil {
		defer value.Close()
	}
	switch c := change.Condition; {
	case register.IsOnlyDamage(err) && !c.IfMatch.Sent && !c.IfNoneMatch.Sent: // a plain write is the only cure for such a key
		if kp.OnDamaged != nil {
			kp.OnDamaged(ctx, k)
		}
		return signed(change, size, ""), nil
	case err != nil:
		return change, err
	case !c.Holds(&current):
		return change, register.ErrPrecondition
	case !current.Present():
		change = signed(change, size, apitypes.FollowsNothing)
	case current.MediaType() == apitypes.LockType:
		change = signed(change, size, "")
	case change.Renews && !endsSooner(&change, &current): // a lease is renewed every few seconds, and stays the same value
		change.Metadata = withField(change.Metadata, sinceField, cmp.Or(current.Field(sinceField), current.Version.String()))
	default:
		copied := register.Change{Kind: register.Data, Metadata: copyMetadata(&current, &change), Lifetime: register.Lifetime{TTL: keep}}
		_, err = kp.Keys.Write(ctx, CopyOf(k, current.Version), copied, value, current.Value.Length)
		change = signed(change, size, current.Version.String())
	}
	if _, unknown := errors.AsType[*register.UnknownError](err); unknown || errors.Is(err, context.DeadlineExceeded) || register.IsOnlyDamage(err) {
		err = ErrNotKept // the client's own write has no unknown outcome
	}
	change.Condition = register.Unchanged(&current)
	return change, err
}

// endsSooner reports whether a renewal shortens a value's life. This node's clock will do: the expiry keeps a copy anyway.
func endsSooner(renewal *register.Change, current *register.Record) bool {
	left := cmp.Or(renewal.Lifetime.Left, renewal.Lifetime.TTL)
	return left != 0 && (current.Deadline() == 0 || left < time.Until(current.Deadline().Time())-time.Second)
}

// signed returns a change whose value names its writer, and the version that it follows, if that is known.
func signed(change register.Change, size int64, follows string) register.Change {
	if change.Kind != register.Data {
		return change
	}
	isLease := change.IsLease(size) || (&register.Record{Metadata: change.Metadata}).Field(leaseField) != "" // a renewal has the field
	change.Metadata = withField(withField(WithoutHistory(change.Metadata), writerField, change.Writer), followsField, follows)
	if isLease {
		change.Metadata = withField(change.Metadata, leaseField, "true")
	}
	return change
}

// WithoutHistory returns a copy of a value's metadata that says nothing of how the value came to be.
func WithoutHistory(metadata []register.Field) []register.Field {
	return slices.DeleteFunc(slices.Clone(metadata), func(f register.Field) bool { return slices.Contains(historyFields, f.Name) })
}
