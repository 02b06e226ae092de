// Package history checks that a history of client operations is linearizable. Each key must behave as if there were a
// single copy of it.
//
// A history is a slice of porcupine.Operation, each with this package's [Operation] as its Input. Porcupine, a
// linearizability checker, searches for a sequential order of the operations that explains every answer. The order must
// put operation A before operation B if A ended before B began (Herlihy and Wing, 'Linearizability', 1990). A history
// leaves out unanswered reads, and operations that are known to have had no effect.
//
// A value with a TTL may vanish, but only once the TTL has passed since its write or renewal began. It then stays gone.
// If a history has TTLs, its times must be nanoseconds.
package history

import (
	"fmt"
	"math"
	"time"
)

// Kind is the kind of an operation.
type Kind uint8

// The kinds.
const (
	Get Kind = iota
	Put
	PutIfMatch
	PutIfAbsent
	Delete
	DeleteIfMatch
	List  // what a list showed of one key; it counts as a read that lasted as long as the list
	Renew // gives the value a new TTL and a new version; it has If-Match unless Expected is 0
)

// SomeValue is the Got of a list that shows that a key has a value, but not which.
const SomeValue = math.MaxUint64

func (k Kind) String() string {
	return [...]string{"GET", "PUT", "PUT If-Match", "PUT If-None-Match: *", "DELETE", "DELETE If-Match", "LIST", "PATCH"}[k]
}

// IsPut reports whether operations of this kind write a value.
func (k Kind) IsPut() bool { return k == Put || k == PutIfMatch || k == PutIfAbsent }

// Result is what the client was told.
type Result uint8

// The results.
const (
	Unknown Result = iota // the operation may take effect at any time after its start, or never
	Done
	Absent  // nothing was there to delete or renew
	Refused // the condition did not hold
)

func (r Result) String() string { return [...]string{"unknown", "done", "nothing there", "refused"}[r] }

// An Operation is what a client asked for, and what it was told. Each value is identified by a number. The number 0
// means that the key has no value.
type Operation struct {
	Key      string
	Kind     Kind
	Value    uint64 // for a put: the number of the value to write
	Expected uint64 // for If-Match: the number of the value that the key must have; 0 never matches
	Result   Result
	Got      uint64 // for a successful read or a list: the number of the value returned
	Created  bool   // the write succeeded, and the key is known to have had no value before
	Replaced bool   // the write succeeded, and is known to have replaced a value

	TTL time.Duration // for a put or a renewal; 0 means that the value never expires
	// A renewed value has several versions, so its number does not say whether If-Match holds. Histories with renewals
	// need the ETags.
	IfMatch string // the tag that was sent with Expected
	ETag    string // the tag that a successful renewal returned
}

func (o *Operation) String() string {
	s := fmt.Sprintf("%v %s", o.Kind, o.Key)
	if o.Kind.IsPut() {
		s += fmt.Sprintf(" <- %d", o.Value)
	}
	if o.hasIfMatch() {
		s += fmt.Sprintf(" (expects %d)", o.Expected)
	}
	if o.TTL != 0 {
		s += fmt.Sprintf(" for %v", o.TTL)
	}
	switch {
	case o.Got == SomeValue:
		return s + " -> some value"
	case (o.Kind == Get || o.Kind == List) && o.Result == Done:
		return fmt.Sprintf("%s -> %d", s, o.Got)
	case o.Created:
		return s + ": created"
	}
	return s + ": " + o.Result.String()
}

func (o *Operation) hasIfMatch() bool {
	return o.Kind == PutIfMatch || o.Kind == DeleteIfMatch || o.Kind == Renew && o.Expected != 0
}

// A state is what the model knows of a key. The zero state has no value.
type state struct {
	value   uint64
	expires int64  // from this time on the value may vanish; 0 means never
	renewed bool   // the value has had several versions
	etag    string // of the latest renewal; "" if its client got no answer
}

// A span is when an operation began and ended.
type span struct {
	call, end int64
	open      bool // its outcome is still unknown at the end of the history
}

// step is like apply, but lets the value expire first if that is allowed and needed. To expire a value as late as
// possible rules out no order of the operations.
func (o *Operation) step(current state, during span) (possible bool, next state) {
	possible, next = o.apply(current, during.call)
	needed := !possible || o.Kind == PutIfAbsent && o.Result == Unknown
	if needed && current.expires != 0 && current.expires <= during.end {
		return o.apply(state{}, during.call)
	}
	return possible, next
}

// apply reports whether the operation's result is possible, given the key's current state. It also returns the key's
// state after the operation.
func (o *Operation) apply(current state, call int64) (possible bool, next state) {
	if o.Kind == Get || o.Kind == List {
		return o.Got == current.value || o.Got == SomeValue && current.value != 0, current
	}
	holds, present := o.holds(current), current.value != 0
	next = state{value: o.Value} // 0 for a delete
	if o.Kind == Renew {
		next = state{value: current.value, renewed: true, etag: o.ETag}
	}
	if o.TTL != 0 {
		next.expires = call + int64(o.TTL)
	}
	switch o.Result {
	case Done:
		// A delete may succeed even if the key has no value. This happens when one node takes over the delete from
		// another. The second node cannot answer 'nothing there', because the first node's attempt might still take
		// effect. So it may write a tombstone and report success instead.
		return holds && (!present || !o.Created) && (present || !o.Replaced), next
	case Absent:
		return (holds || o.Kind == Renew) && !present, current
	case Refused:
		return !holds, current
	default:
		if !holds {
			return true, current
		}
		return true, next
	}
}

// holds reports whether a write's condition holds.
func (o *Operation) holds(current state) bool {
	switch {
	case o.Kind == PutIfAbsent:
		return current.value == 0
	case !o.hasIfMatch():
		return o.Kind != Renew || current.value != 0
	case current.value == 0 || current.value != o.Expected:
		return false
	case current.renewed && current.etag == "":
		return o.Result != Refused // the current tag is unknown, so either answer may be right
	}
	return !current.renewed || current.etag == o.IfMatch
}
