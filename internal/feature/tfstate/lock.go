// Package tfstate has the protocol of Terraform's http backend: its locks (this file), and the fence that keeps a run
// from saving a state after it has lost the lock (fence.go).
//
// A lock is a key whose value is the holder's JSON. Lock is a create-only write, and Unlock a delete of the version that
// it has read. So both are linearizable, and a client may repeat either after an unknown outcome, if it names its ID.
//
// A lock is known by its media type, and other features leave it alone. It passes any quota. No rule of -expire gives it
// a deadline, because Terraform would not notice its end. -keep keeps no versions of it, a restore does not replace it,
// and import and verify leave it out.
package tfstate

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/estorajed/estorajed/internal/feature/cas"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// HolderBytesMax limits a holder's JSON.
const HolderBytesMax = 16 << 10

// IsLock reports whether a value of this media type is a lock.
func IsLock(mediaType string) bool { return mediaType == apitypes.LockType }

// A Holder is what a lock's JSON says. Only the ID is required.
type Holder struct{ ID, Who, Operation string }

// HolderOf reads a holder's JSON. A field that is missing, or is no string, stays empty.
func HolderOf(text []byte) (h Holder) {
	_ = json.Unmarshal(text, &h)
	return h
}

// hasReadState reports whether the holder is a plan, apply or refresh. Those read the state once they have the lock.
func (h Holder) hasReadState() bool { return strings.HasPrefix(h.Operation, "OperationType") }

// A lock is the state of a lock's key. Without an ID, the lock is free.
type lock struct {
	Holder
	text    []byte         // the JSON that Lock has stored
	version register.Stamp // of a free lock: that of its tombstone, or zero
}

// ErrNotALock says that the key holds any other value.
var ErrNotALock = errors.New("this key holds a value that is not a lock: give lock_address and unlock_address a key of their own, such as STATE.lock")

// A HeldError says that another ID holds the lock.
type HeldError struct{ JSON []byte }

func (*HeldError) Error() string { return "the lock has another holder" }

// Lock takes a lock, unless the holder has it already. Further errors: *HeldError, ErrNotALock, cas.ErrOvertaken.
func Lock(ctx context.Context, keys cas.Keys, k key.Key, holder []byte) error {
	return changeLock(ctx, keys, k, func(held lock) error {
		if held.ID != "" {
			return held.requireID(HolderOf(holder).ID)
		}
		create := register.Change{
			Kind: register.Data, Metadata: []register.Field{{Name: register.ContentType, Value: apitypes.LockType}},
			Condition: register.Unchanged(&register.Record{}), NoQuota: true,
		}
		_, err := keys.Write(ctx, k, create, bytes.NewReader(holder), int64(len(holder)))
		return err
	})
}

// Unlock frees the lock of an ID, or with an empty ID that of any holder. It returns whose lock it has freed, if any.
// It fails as Lock does.
func Unlock(ctx context.Context, keys cas.Keys, k key.Key, id string) (freed Holder, err error) {
	err = changeLock(ctx, keys, k, func(held lock) error {
		if held.ID == "" {
			return nil
		}
		id = cmp.Or(id, held.ID) // a further attempt must not free the next holder's lock
		if err := held.requireID(id); err != nil {
			return err
		}
		_, err := keys.Write(ctx, k, register.Change{Kind: register.Tombstone, Condition: register.IfVersion(held.version)}, nil, 0)
		if err == nil {
			freed = held.Holder
		}
		return err
	})
	return freed, err
}

// changeLock reads the lock and calls change, until change has not lost a race.
func changeLock(ctx context.Context, keys cas.Keys, k key.Key, change func(lock) error) error {
	return cas.Retry(ctx, func() (overtaken bool, err error) {
		held, err := readLock(ctx, keys, k)
		if err == nil {
			err = change(held)
		}
		return cas.IsOvertaken(err), err
	})
}

func readLock(ctx context.Context, keys cas.Keys, k key.Key) (lock, error) {
	record, value, err := keys.Read(ctx, k, false)
	if value != nil {
		defer value.Close()
	}
	if err != nil || !record.Present() {
		return lock{version: record.Version}, err
	}
	if !IsLock(record.MediaType()) || record.Value.Length > HolderBytesMax {
		return lock{}, ErrNotALock
	}
	text, err := io.ReadAll(value)
	if err != nil {
		return lock{}, fmt.Errorf("read the lock: %w", err)
	}
	holder := HolderOf(text)
	if holder.ID == "" {
		return lock{}, ErrNotALock
	}
	return lock{holder, text, record.Version}, nil
}

func (held lock) requireID(id string) error {
	if held.ID == id {
		return nil
	}
	return &HeldError{held.text}
}
