package api

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/api/errcode"
	"github.com/estorajed/estorajed/internal/cas"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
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

// writeFenced stores the value unless the run with this ID has lost its lock. The ID is "" for a run without a lock.
func (x *exchange) writeFenced(id string, change register.Change, value io.Reader, size int64) (register.Outcome, error) {
	body, err := cas.NewValue(value)
	if err != nil {
		return register.Outcome{}, err
	}
	serial, isHolder := serialOf(body.Head), false
	if id == "" && serial == noSerial { // no state
		return x.writeWithinQuota(change, body.Reader(), size)
	}
	if body.IsLong() { // the lock may be lost during the upload
		x.body.atEnd = func() error { _, _, err := x.fence(id, serial, change); return err }
	}
	return body.Write(x.ctx, func() (fenced register.Change, err error) {
		fenced, isHolder, err = x.fence(id, serial, change)
		return fenced, err
	}, func(fenced register.Change, value io.Reader) (register.Outcome, error) {
		// A refusal would lose track of what the run has built. A lock that lives elsewhere cannot be checked.
		if isHolder || id != "" && serial != noSerial && fenced.Condition.IfMatch.Sent {
			return x.write(fenced, value, size)
		}
		return x.writeWithinQuota(fenced, value, size)
	})
}

// fence returns the change with the condition and the metadata that the lock demands, or a refusal.
func (x *exchange) fence(id string, serial int64, change register.Change) (_ register.Change, isHolder bool, err error) {
	state, err := x.readRecord(x.key)
	writers := writersOf(&state)
	switch {
	case id == "" && len(writers) == 0: // a plain write, which also cures a key that cannot be read
		return change, false, nil
	case err != nil:
		return change, false, err
	case !change.Condition.Holds(&state):
		return change, false, register.ErrPrecondition
	}
	me := writer{unlockedWriter, serial}
	if id != "" {
		if me, err = x.checkHolder(id, serial, &state, writers); err != nil {
			return change, false, err
		}
	}
	change.Condition, isHolder = register.Unchanged(&state), me.id != unlockedWriter
	if isHolder || len(writers) > 0 {
		change.Metadata = append(slices.Clone(change.Metadata), me.before(writers))
	}
	return change, isHolder, nil
}

// checkHolder reads the lock. It returns the run as a writer, or a refusal.
func (x *exchange) checkHolder(id string, serial int64, state *register.Record, writers []writer) (me writer, err error) {
	var held heldLock
	lockKey := x.key + lockSuffix
	if len(lockKey) <= key.Max {
		if held, err = x.readLock(lockKey); err != nil && !errors.Is(err, errNotALock) {
			return me, err
		}
	}
	me = writer{fmt.Sprintf("%.8x", sha256.Sum256([]byte(id))), serial}
	lockIsHere := state.Version.Less(held.version) || len(writers) > 0 && writers[0].id != unlockedWriter || me.indexIn(writers) >= 0
	switch {
	case held.ID == "" && !lockIsHere:
		return writer{unlockedWriter, serial}, nil
	case held.ID == "":
		return me, x.refuseSave("its lock KEY.lock is free, so this run has ended or its lock was forced open. If the lock has moved to another address, write the state once without ?ID=")
	case held.ID != id && readKeyNamed(x, lockKey) != nil:
		return me, x.refuseSave("another run holds its lock")
	case held.ID != id:
		return me, x.refuseSave(fmt.Sprintf("another run holds its lock: ID %.100q of %.100q", held.ID, held.Who))
	case me.isLate(writers, held.hasReadState()):
		return me, x.refuseSave(fmt.Sprintf("the serial %d is outdated, because a later save is stored", serial))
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

// refuseSave also tells the log, because Terraform shows only the status. The log does not name the holder.
func (x *exchange) refuseSave(why string) error {
	cause, _, _ := strings.Cut(why, ": ")
	x.server.config.Events.failed(x.ctx, errors.New("a state was not saved: "+cause))
	return refuse(errcode.LockLost, "the state was not saved: %s; nothing was changed", why)
}

// fenceRestored returns the metadata for a state that is put back, or a refusal while a run holds its lock. The restore
// counts as the latest writer. So a late save stays out, and the next run may build on the older serial.
func (x *exchange) fenceRestored(state, earlier *register.Record, head []byte) ([]register.Field, error) {
	if lockKey := x.key + lockSuffix; len(lockKey) <= key.Max {
		switch held, err := x.readLock(lockKey); {
		case err != nil && !errors.Is(err, errNotALock):
			return nil, err
		case held.ID != "":
			return nil, refuse(errcode.Locked, "a run holds the lock KEY.lock: wait for its end, or force the lock open; nothing was changed")
		}
	}
	metadata := slices.DeleteFunc(slices.Clone(earlier.Metadata), func(f register.Field) bool { return f.Name == writersField })
	writers := slices.Concat(writersOf(state), writersOf(earlier))
	if len(writers) == 0 {
		return metadata, nil
	}
	me := writer{restoringWriter, serialOf(head)}
	if writers[0].id == unlockedWriter {
		me.id = unlockedWriter // the lock may live elsewhere
	}
	return append(metadata, me.before(writers)), nil
}
