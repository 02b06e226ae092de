// Package versions keeps the values that writes and deletes replace, under the rules of -keep.
//
// A write reads the key, copies its value to a hidden key that expires, and then replaces exactly the version that it
// has read. So a value is durable as a copy before it goes, and the key stays linearizable. A crash in between leaves
// only a spare copy. An expiry is such a delete too, so a short ttl destroys nothing.
//
// A copy says when and by whom its value is replaced, before that is so. If the write took long, or another writer has
// made the copy, the winner corrects this afterwards by an amendment. A destroy replaces the copy by a marker, which no
// copy replaces (destroy.go). Amendments and markers are empty hidden keys that expire.
//
// The register, the wire and the files know nothing of this. version.go has what a copy says about itself.
package versions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/feature/cas"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

const (
	dateTolerance = 50 * time.Millisecond // a copy whose date is further off gets an amendment
	copyFreshFor  = time.Second           // a racing writer does not copy the value again within this time
	// A value up to this size is copied at the end of a long upload, so that a broken upload leaves no copy. A larger one
	// is copied first, or a balancer might stop waiting for the answer.
	lateCopyBytesMax = 32 << 20
)

// A Keeper wraps Keys, so that writes keep what they replace. It is safe for concurrent use.
type Keeper struct {
	cas.Keys
	KeepFor func(key.Key) time.Duration // 0 if no rule covers the key
	Now     register.Calendar
	// OnDamaged is called when a value is replaced without a copy, because no replica can read it. It may be nil.
	OnDamaged func(context.Context, key.Key)
	// OnLoss is called when a value under a rule leaves neither a copy nor a marker, so a restore cannot see that it is
	// missing. It may be nil.
	OnLoss func(k key.Key, replaced time.Time)
}

// ErrNotKept says that a write was not begun, because its copy may not have been stored.
var ErrNotKept = errors.New("the key's present value could not be kept as a version in time")

// ErrHeldLease says that an import has left a lease alone.
var ErrHeldLease = errors.New("this key is a lease that is held, which an import leaves alone")

// A replacement is one write under a rule.
type replacement struct {
	Keeper
	key    key.Key
	change register.Change
	size   int64
	keep   time.Duration

	copiesLater bool     // the latest attempt has left the copy to the end of the upload
	copied      *Version // what the copy of that attempt says; nil if there is none
}

// Write is Keys.Write. Further errors: ErrNotKept, ErrHeldLease, cas.ErrOvertaken.
func (kp Keeper) Write(ctx context.Context, k key.Key, change register.Change, body io.Reader, size int64) (register.Outcome, error) {
	keep := kp.KeepFor(k)
	if keep == 0 || len(k) > key.MaxVersioned { // the API refuses clients' writes of such a long key
		outcome, err := kp.Keys.Write(ctx, k, change, body, size)
		if _, unknown := errors.AsType[*register.UnknownError](err); err == nil || unknown {
			kp.lose(k, 0) // a rule may have come after the API's last check
		}
		return outcome, err
	}
	value, err := cas.NewValue(body)
	if err != nil {
		return register.Outcome{}, err
	}
	r := &replacement{Keeper: kp, key: k, change: change, size: size, keep: keep}
	outcome, err := value.Write(ctx, func() (register.Change, error) {
		return r.prepare(ctx, change.Condition, value.IsLong())
	}, func(change register.Change, body io.Reader) (register.Outcome, error) {
		if r.copiesLater {
			body = cas.AtEnd(body, size, func() error { _, err := r.prepare(ctx, change.Condition, false); return err })
		}
		return kp.Keys.Write(ctx, k, change, body, size)
	})
	if err == nil && r.copied != nil {
		kp.amend(ctx, *r.copied, &change, outcome.Written, keep)
	}
	return outcome, err
}

// prepare copies the key's value, if the condition holds. It returns the change, on condition that the key is unchanged.
func (r *replacement) prepare(ctx context.Context, c register.Condition, mayCopyLater bool) (register.Change, error) {
	change, readAt := r.change, r.now()
	r.copiesLater, r.copied = false, nil
	current, value, err := r.Keys.Read(ctx, r.key, false)
	isDamaged := register.IsOnlyDamage(err) && !c.IfMatch.Sent && !c.IfNoneMatch.Sent // a plain write is the only cure for such a key
	if isDamaged {
		current, value, err = r.Keys.Read(ctx, r.key, true) // one replica may still have the value
	}
	if value != nil {
		defer value.Close()
	}
	follows := ""
	switch {
	case isDamaged && (register.IsOnlyDamage(err) || err == nil && !current.Present()):
		r.lose(r.key, 0)
		if err = nil; r.OnDamaged != nil {
			r.OnDamaged(ctx, r.key)
		}
	case err != nil:
		return change, err
	case !c.Holds(&current):
		return change, register.ErrPrecondition
	case change.Imported && IsHeldLease(&current):
		return change, ErrHeldLease
	case !current.Present():
		follows = apitypes.FollowsNothing
	case current.MediaType() == apitypes.LockType:
	case change.Renews && !r.endsSooner(&change, &current): // a lease is renewed every few seconds, and stays the same value
		return renewalOf(change, Current(r.key, &current)), nil
	case mayCopyLater && !isDamaged && current.Value.Length <= lateCopyBytesMax:
		follows, r.copiesLater = current.Version.String(), true
	default:
		if err = r.copy(ctx, &current, value, readAt); !isDamaged { // a damaged copy may have held a later value
			follows = current.Version.String()
		}
	}
	if _, unknown := errors.AsType[*register.UnknownError](err); unknown || errors.Is(err, context.DeadlineExceeded) || register.IsOnlyDamage(err) {
		err = ErrNotKept // the client's own write has no unknown outcome
	}
	if change = withWriter(change, r.size, follows, &current); !isDamaged {
		change.Condition = register.Unchanged(&current)
	}
	return change, err
}

// copy stores the current value under its hidden key, unless a marker or a fresh copy is there. readAt is a time at
// which the value was not replaced yet. So a late writer does not find the winner's copy stale.
func (r *replacement) copy(ctx context.Context, current *register.Record, value io.ReadSeeker, readAt register.Date) error {
	v, copyKey := Current(r.key, current), CopyOf(r.key, current.Version)
	v.Replaced, v.ReplacedBy, v.Deleted = max(readAt, current.Written()), r.change.Writer, r.change.Kind == register.Tombstone
	if _, decided := r.Now(); !decided {
		v.Replaced = 0 // lists then show an approximate date
	}
	copied := register.Change{
		Kind: register.Data, Metadata: register.WithField(register.WithoutDeadline(current.Metadata), register.ContentType, v.encode()),
		Lifetime: register.Lifetime{TTL: r.keep}, Condition: register.Unchanged(&register.Record{}),
	}
	looksFirst := current.Value.Length > register.InlineMax // a short value is cheaper to try
	return cas.Retry(ctx, func() (overtaken bool, err error) {
		if r.copied = &v; looksFirst {
			existing, err := cas.ReadRecord(ctx, r.Keys, copyKey)
			found := earlier(r.key, current.Version, new(inventory.SummaryOf(copyKey, &existing)))
			switch copied.Condition = register.Unchanged(&existing); {
			case register.IsOnlyDamage(err):
				copied.Condition = register.Condition{}
			case err != nil:
				return false, err
			case found.Destroyed, readAt.Time().Sub(found.Replaced.Time()) < copyFreshFor:
				r.copied = &found
				return false, nil
			}
			if _, err := value.Seek(0, io.SeekStart); err != nil {
				return false, err
			}
		}
		_, err = r.Keys.Write(ctx, copyKey, copied, value, current.Value.Length)
		overtaken, looksFirst = cas.IsOvertaken(err) || !looksFirst && register.IsOnlyDamage(err), true
		return overtaken, err
	})
}

// amend corrects what a copy says, after a change has replaced its value. The change is stored, so a failure here is
// not the client's. The copy's date then stays early, and a restore relies on it only as a lower bound.
//
// The date is the stored record's, because this node may have stood still since.
func (kp Keeper) amend(ctx context.Context, v Version, change *register.Change, written register.Date, keep time.Duration) {
	replaced, deleted := cmp.Or(written, v.Replaced), change.Kind == register.Tombstone
	if v.ReplacedBy == change.Writer && v.Deleted == deleted && replaced.Time().Sub(v.Replaced.Time()).Abs() <= dateTolerance {
		return
	}
	v.Replaced, v.ReplacedBy, v.Deleted = replaced, change.Writer, deleted
	_ = kp.writeMarker(context.WithoutCancel(ctx), amendmentOf(v.Key, v.Stamp), &v, keep)
}

func (kp Keeper) writeMarker(ctx context.Context, k key.Key, v *Version, keep time.Duration) error {
	metadata := []register.Field{{Name: register.ContentType, Value: inventory.MarkerType + v.encode()}}
	_, err := kp.Keys.Write(ctx, k, register.Change{Kind: register.Data, Metadata: metadata, Lifetime: register.Lifetime{TTL: keep}}, strings.NewReader(""), 0)
	return err
}

// lose reports a loss, if a rule covers the key. A zero date means now.
func (kp Keeper) lose(k key.Key, replaced register.Date) {
	if kp.OnLoss != nil && kp.KeepFor(k) != 0 {
		kp.OnLoss(k, cmp.Or(replaced, kp.now()).Time())
	}
}

func (kp Keeper) now() register.Date {
	now, _ := kp.Now()
	return register.Date(now.UnixMilli())
}

// endsSooner reports whether a renewal shortens a value's life. It need not be exact: the expiry keeps a copy anyway.
func (kp Keeper) endsSooner(renewal *register.Change, current *register.Record) bool {
	left := cmp.Or(renewal.Lifetime.Left, renewal.Lifetime.TTL)
	return left != 0 && (current.Deadline() == 0 || left < current.Deadline().Time().Sub(kp.now().Time())-time.Second)
}

// renewalOf returns a change that renews v, and remembers when the value was first written.
func renewalOf(change register.Change, v Version) register.Change {
	since := cmp.Or(v.Since, v.Stamp).String()
	change.Metadata = register.WithField(register.WithField(change.Metadata, sinceField, since), sinceDateField, fmt.Sprint(int64(v.Written), " ", since))
	change.Condition = register.IfVersion(v.Stamp)
	return change
}

// withWriter returns a change whose value names its writer, and the version that it follows, if that is known.
func withWriter(change register.Change, size int64, follows string, current *register.Record) register.Change {
	if change.Kind != register.Data {
		return change
	}
	extendsLease := change.Renews || change.Condition.IfMatch.Sent && change.Lifetime.TTL != 0 && !change.Lifetime.ByRule && change.Restores.IsZero()
	isLease := change.IsLease(size) || extendsLease && current.Field(leaseField) != ""
	change.Metadata = register.WithField(register.WithField(WithoutHistory(change.Metadata), writerField, change.Writer), followsField, follows)
	if isLease {
		change.Metadata = register.WithField(change.Metadata, leaseField, "true")
	}
	if !change.Restores.IsZero() {
		change.Metadata = register.WithField(change.Metadata, restoresField, change.Restores.String())
	}
	return change
}

// IsHeldLease reports whether a record is the lease of a lock. One without a deadline has become an ordinary value.
func IsHeldLease(r *register.Record) bool { return r.Field(leaseField) != "" && r.Deadline() != 0 }
