package tfstate

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/feature/cas"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// A write with ?ID= saves a Terraform state, and the lock at KEY.lock fences it. The write reads the state, then the
// lock, and is conditional on the version that it has read. The lock was held after that read. So any save of a later
// holder changes the version first, however late this write is applied.
//
// The state's metadata names its latest writers. That tells a state whose lock is free from one whose lock lives
// elsewhere. It also exposes a save that arrives behind a late copy of its own LOCK.
const (
	lockSuffix   = ".lock"
	writersField = "lock-holders" // "ID-HASH SERIAL" for each writer, newest first, separated by commas
	writersMax   = 32
	noSerial     = -1
)

// A writer is a run that has saved the state.
type writer struct {
	id     string // a hash, because an ID may be longer than a field of metadata
	serial int64  // of its latest save
}

// unlockedWriter stands for the runs that did not hold this lock: they took none, or theirs lives elsewhere.
const unlockedWriter = "-"

const restoringWriter = "restore"

// A LostError says that a state was not saved, because its run has lost the lock. Its text does not name the holder.
type LostError struct {
	Cause  string
	Holder Holder // set if another run holds the lock
}

func (e *LostError) Error() string { return "the Terraform state was not saved: " + e.Cause }

// ErrLocked says that a state was not restored, because a run is at work.
var ErrLocked = errors.New("a run holds the lock KEY.lock: wait for its end, or force the lock open")

// A Fence wraps Keys, so that a run cannot save a state after it has lost the lock.
type Fence struct{ cas.Keys }

// Write is Keys.Write. Further errors: *LostError, cas.ErrOvertaken.
func (f Fence) Write(ctx context.Context, k key.Key, change register.Change, value io.Reader, size int64) (register.Outcome, error) {
	if change.Imported && !change.Condition.IfNoneMatch.Any {
		if state, _ := cas.ReadRecord(ctx, f.Keys, k); IsFenced(&state) { // an import also cures a key that cannot be read
			return f.writeImported(ctx, k, change, value, size)
		}
	}
	if !change.Fenced {
		return f.Keys.Write(ctx, k, change, value, size)
	}
	body, err := cas.NewValue(value)
	if err != nil {
		return register.Outcome{}, err
	}
	serial := serialOf(body.Head)
	if change.LockID == "" && serial == noSerial { // no state
		return f.Keys.Write(ctx, k, change, body.Reader(), size)
	}
	fence := func() (register.Change, error) { return f.fence(ctx, k, serial, change) }
	return body.Write(ctx, fence, func(fenced register.Change, value io.Reader) (register.Outcome, error) {
		if body.IsLong() { // the lock may be lost during the upload
			value = cas.AtEnd(value, size, func() error { _, err := fence(); return err })
		}
		return f.Keys.Write(ctx, k, fenced, value, size)
	})
}

// writeImported puts a state back from a backup, as a restore does. Further errors: ErrLocked.
func (f Fence) writeImported(ctx context.Context, k key.Key, change register.Change, value io.Reader, size int64) (register.Outcome, error) {
	body, err := cas.NewValue(value)
	if err != nil {
		return register.Outcome{}, err
	}
	return body.Write(ctx, func() (fenced register.Change, err error) {
		state, err := cas.ReadRecord(ctx, f.Keys, k)
		if err == nil && !change.Condition.Holds(&state) {
			err = register.ErrPrecondition
		}
		if fenced = change; err == nil {
			fenced.Condition = register.Unchanged(&state)
			fenced.Metadata, err = FenceRestore(ctx, f.Keys, k, &state, &register.Record{Metadata: change.Metadata}, body.Head)
		}
		return fenced, err
	}, func(fenced register.Change, value io.Reader) (register.Outcome, error) {
		return f.Keys.Write(ctx, k, fenced, value, size)
	})
}

// fence returns the change with the condition and the metadata that the lock demands, or a refusal.
func (f Fence) fence(ctx context.Context, k key.Key, serial int64, change register.Change) (register.Change, error) {
	state, err := cas.ReadRecord(ctx, f.Keys, k)
	id, writers := change.LockID, writersOf(&state)
	switch {
	case id == "" && len(writers) == 0: // a plain write, which also cures a key that cannot be read
		return change, nil
	case err != nil:
		return change, err
	case !change.Condition.Holds(&state):
		return change, register.ErrPrecondition
	}
	me := writer{unlockedWriter, serial}
	if id != "" {
		held, err := lockOf(ctx, f.Keys, k)
		if err != nil {
			return change, err
		}
		if me, err = held.admit(id, serial, &state, writers); err != nil {
			return change, err
		}
	}
	change.Condition = register.Unchanged(&state)
	isHolder := me.id != unlockedWriter
	if isHolder || len(writers) > 0 {
		change.Metadata = append(slices.Clone(change.Metadata), me.before(writers))
	}
	// A refusal would lose track of what the run has built. A lock that lives elsewhere cannot be checked.
	change.NoQuota = isHolder || id != "" && serial != noSerial && state.Present()
	return change, nil
}

// lockOf reads the lock of a state. It is free if its key is too long, or holds another value.
func lockOf(ctx context.Context, keys cas.Keys, state key.Key) (lock, error) {
	if len(LockKey(state)) > key.Max {
		return lock{}, nil
	}
	held, err := readLock(ctx, keys, LockKey(state))
	if errors.Is(err, ErrNotALock) {
		err = nil
	}
	return held, err
}

// LockKey returns the key of the lock that fences a state.
func LockKey(state key.Key) key.Key { return state + lockSuffix }

// admit returns the run as a writer, or a refusal.
func (held lock) admit(id string, serial int64, state *register.Record, writers []writer) (writer, error) {
	me := writer{fmt.Sprintf("%.8x", sha256.Sum256([]byte(id))), serial}
	lockIsHere := state.Version.Less(held.version) || IsFenced(state) || me.indexIn(writers) >= 0
	switch {
	case held.ID == "" && !lockIsHere:
		return writer{unlockedWriter, serial}, nil
	case held.ID == "":
		return me, &LostError{Cause: "its lock KEY.lock is free, so this run has ended or its lock was forced open. If the lock has moved to another address, write the state once without ?ID="}
	case held.ID != id:
		return me, &LostError{"another run holds its lock", held.Holder}
	case me.isLate(writers, held.hasReadState()):
		return me, &LostError{Cause: fmt.Sprintf("the serial %d is outdated, because a later save is stored", serial)}
	}
	return me, nil
}

func (w writer) indexIn(writers []writer) int {
	return slices.IndexFunc(writers, func(other writer) bool { return other.id == w.id })
}

// isLate reports whether a later save has followed this one. A new holder may lower the serial, as 'terraform state
// push -force' does, unless it builds on the stored state.
func (w writer) isLate(writers []writer, buildsOnState bool) bool {
	if w.serial == noSerial || len(writers) == 0 {
		return false
	}
	switch i := w.indexIn(writers); {
	case i == 0:
		return w.serial < writers[0].serial
	case i > 0 && w.serial <= writers[i].serial:
		return true
	}
	return buildsOnState && w.serial <= writers[0].serial
}

// before returns the field that names w as the latest writer.
func (w writer) before(writers []writer) register.Field {
	entries := []string{fmt.Sprint(w.id, " ", w.serial)}
	for _, other := range writers {
		if other.id != w.id && len(entries) < writersMax {
			entries = append(entries, fmt.Sprint(other.id, " ", other.serial))
		}
	}
	return register.Field{Name: writersField, Value: strings.Join(entries, ",")}
}

func writersOf(state *register.Record) (writers []writer) {
	for entry := range strings.SplitSeq(state.Field(writersField), ",") {
		var w writer
		if _, err := fmt.Sscan(entry, &w.id, &w.serial); err == nil {
			writers = append(writers, w)
		}
	}
	return writers
}

// serialOf returns the field serial from the beginning of a JSON object, or noSerial.
func serialOf(head []byte) int64 {
	d := json.NewDecoder(bytes.NewReader(head))
	if open, _ := d.Token(); open != json.Delim('{') {
		return noSerial
	}
	for d.More() {
		var value json.RawMessage
		name, _ := d.Token() // an error shows again in Decode
		if d.Decode(&value) != nil {
			break
		}
		if serial := int64(noSerial); name == "serial" && d.InputOffset() < int64(len(head)) && json.Unmarshal(value, &serial) == nil {
			return max(serial, noSerial)
		}
	}
	return noSerial
}

// IsFenced reports whether a state refuses saves while its lock is free.
func IsFenced(state *register.Record) bool {
	writers := writersOf(state)
	return len(writers) > 0 && writers[0].id != unlockedWriter
}

// FenceRestore returns the metadata for a state that is put back, or ErrLocked. head is the beginning of its value. The
// restore counts as the latest writer. So a late save stays out, and the next run may build on the older serial.
func FenceRestore(ctx context.Context, keys cas.Keys, k key.Key, state, earlier *register.Record, head []byte) ([]register.Field, error) {
	if held, err := lockOf(ctx, keys, k); err != nil || held.ID != "" {
		return nil, cmp.Or(err, ErrLocked)
	}
	metadata := slices.DeleteFunc(slices.Clone(earlier.Metadata), func(f register.Field) bool { return f.Name == writersField })
	writers := slices.Concat(writersOf(state), writersOf(earlier))
	if len(writers) == 0 {
		return metadata, nil
	}
	me := writer{restoringWriter, serialOf(head)}
	if !IsFenced(state) && !IsFenced(earlier) {
		me.id = unlockedWriter // the lock may live elsewhere
	}
	return append(metadata, me.before(writers)), nil
}
