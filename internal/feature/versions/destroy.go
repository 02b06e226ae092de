package versions

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/estorajed/estorajed/internal/feature/cas"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// markerTTLMin is how long a marker stays at least. It must outlast each write that has read the value.
const markerTTLMin = time.Hour

// The refusals of Destroy.
var (
	ErrNoSuchVersion = errors.New("the key has no such version")
	ErrCurrent       = errors.New("this is the key's present value, which stays")
	// ErrSpareCopy is the ErrCurrent of a value that also has a copy. A write under way may rely on that copy, so it can
	// be destroyed only after a renewal has given the value another version.
	ErrSpareCopy = fmt.Errorf("%w", ErrCurrent)
	ErrRenewed   = errors.New("the value was renewed or restored meanwhile, so the key has the same bytes under another ETag: destroy that, too")
)

// A Destruction says what to destroy.
type Destruction struct {
	Key         key.Key
	Version     register.Stamp
	Current     bool   // the key's present value goes too, if it is that version
	Marker      bool   // leave a marker, if a rule covers the key; otherwise an earlier marker is removed
	OnlyMarkers bool   // remove the version's marker and amendment, and no value
	Writer      string // the name of the client's token
}

// Destroy removes a version for good. It leaves a marker in place of the copy. So a write under way cannot copy the value
// again, and a restore sees what is missing. On a full disk there is no room for it: lacksMarker is then true.
//
// Errors: the refusals above, and those of Keys.
func (kp Keeper) Destroy(ctx context.Context, d Destruction) (lacksMarker bool, err error) {
	if d.OnlyMarkers {
		return false, kp.removeMarkers(ctx, d)
	}
	readAt := kp.now() // see replacement.copy
	current, err := cas.ReadRecord(ctx, kp.Keys, d.Key)
	isUnknown := errors.Is(err, register.ErrFull) // the copies differ, and cannot be made equal
	if register.IsOnlyDamage(err) && !kp.mayHave(ctx, d.Key, d.Version) || isUnknown {
		err = nil
	}
	if err != nil {
		return false, err
	}
	v, exists, err := kp.lookUp(ctx, d.Key, d.Version)
	isCurrent := current.Present() && current.Version == d.Version
	switch {
	case err != nil:
		return false, err
	case isCurrent && !d.Current && exists && !v.Destroyed:
		return false, ErrSpareCopy
	case isCurrent && !d.Current:
		return false, ErrCurrent
	case isCurrent:
		v, exists = Current(d.Key, &current), true
		v.Replaced, v.ReplacedBy, v.Deleted = max(readAt, current.Written()), d.Writer, true
	}
	keep := kp.KeepFor(d.Key)
	wantsMarker, isMarked := d.Marker && keep != 0 && len(d.Key) <= key.MaxVersioned, v.Destroyed
	if wantsMarker && exists && !isMarked && !isUnknown { // before the value goes, so that no write copies it in between
		if err = kp.writeMarker(ctx, CopyOf(d.Key, d.Version), &v, max(keep, markerTTLMin)); err != nil && !errors.Is(err, register.ErrFull) {
			return false, err
		}
		isMarked = err == nil
	}
	if d.Current && (isCurrent || isUnknown) {
		change := register.Change{Kind: register.Tombstone, Condition: register.IfVersion(d.Version), Writer: d.Writer}
		outcome, err := kp.Keys.Write(ctx, d.Key, change, nil, 0)
		if err != nil && !cas.IsOvertaken(err) {
			return false, err
		}
		if exists = exists || err == nil; err == nil && wantsMarker && isMarked {
			kp.amend(ctx, v, &change, outcome.Written, keep)
		}
	}
	if exists && !(wantsMarker && isMarked) {
		kp.lose(d.Key, v.Replaced)
	}
	if exists && !(wantsMarker && isMarked) && len(d.Key) <= key.MaxVersioned {
		for _, k := range []key.Key{CopyOf(d.Key, d.Version), amendmentOf(d.Key, d.Version)} {
			if _, err := kp.Keys.Write(ctx, k, register.Change{Kind: register.Tombstone}, nil, 0); err != nil {
				return false, err
			}
		}
	}
	if !exists {
		return false, ErrNoSuchVersion
	}
	return wantsMarker && !isMarked, kp.checkNotRenewed(ctx, d, &current)
}

// removeMarkers prepares a downgrade.
func (kp Keeper) removeMarkers(ctx context.Context, d Destruction) error {
	if len(d.Key) > key.MaxVersioned {
		return nil
	}
	for _, k := range []key.Key{amendmentOf(d.Key, d.Version), CopyOf(d.Key, d.Version)} {
		rec, err := cas.ReadRecord(ctx, kp.Keys, k)
		if v := earlier(d.Key, d.Version, new(inventory.SummaryOf(k, &rec))); v.Destroyed {
			kp.lose(d.Key, v.Replaced)
			_, err = kp.Keys.Write(ctx, k, register.Change{Kind: register.Tombstone, Condition: register.IfVersion(rec.Version)}, nil, 0)
		}
		if err != nil && !cas.IsOvertaken(err) {
			return err
		}
	}
	return nil
}

// mayHave reports whether a damaged key's last readable copy has this version.
func (kp Keeper) mayHave(ctx context.Context, k key.Key, version register.Stamp) bool {
	rec, value, _ := kp.Keys.Read(ctx, k, true)
	if value != nil {
		value.Close()
	}
	return rec.Present() && rec.Version == version
}

// lookUp describes a version by its copy or its marker. If only an amendment is left, the version exists but has no
// marker yet. One that cannot be read exists, too.
func (kp Keeper) lookUp(ctx context.Context, k key.Key, version register.Stamp) (v Version, exists bool, err error) {
	v = Version{Key: k, Stamp: version}
	if len(k) > key.MaxVersioned {
		return v, false, nil
	}
	for i, hidden := range []key.Key{CopyOf(k, version), amendmentOf(k, version)} {
		switch rec, err := cas.ReadRecord(ctx, kp.Keys, hidden); {
		case errors.Is(err, register.ErrFull), register.IsOnlyDamage(err):
			return v, true, nil
		case err != nil:
			return v, false, err
		case rec.Present():
			v = earlier(k, version, new(inventory.SummaryOf(hidden, &rec)))
			v.Destroyed = v.Destroyed && i == 0
			return v, true, nil
		}
	}
	return v, false, nil
}

// checkNotRenewed returns ErrRenewed if a write that raced the destroy has put the value back. before is the key's
// record at the beginning.
func (kp Keeper) checkNotRenewed(ctx context.Context, d Destruction, before *register.Record) error {
	after, _ := cas.ReadRecord(ctx, kp.Keys, d.Key) // on a full disk this read may fail, and then no write succeeds either
	if !d.Current || !after.Present() || after.Version == before.Version {
		return nil
	}
	if before.Present() && before.Version == d.Version && after.Value.Sum == before.Value.Sum || after.Field(restoresField) == d.Version.String() {
		return ErrRenewed
	}
	return nil
}
