// Package history checks that a history of client operations is linearizable. Each key must behave as if there were a
// single copy of it.
//
// A history is a slice of porcupine.Operation, each with this package's [Operation] as its Input. Porcupine, a
// linearizability checker, searches for a sequential order of the operations that explains every answer. The order must
// put operation A before operation B if A ended before B began (Herlihy and Wing, 'Linearizability', 1990). A history
// leaves out unanswered reads, and operations that are known to have had no effect.
package history

import (
	"fmt"
	"math"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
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
	List // what a list showed of one key; it counts as a read that lasted as long as the list
)

// SomeValue is the Got of a list that shows that a key has a value, but not which.
const SomeValue = math.MaxUint64

func (k Kind) String() string {
	return [...]string{"GET", "PUT", "PUT If-Match", "PUT If-None-Match: *", "DELETE", "DELETE If-Match", "LIST"}[k]
}

// IsPut reports whether operations of this kind write a value.
func (k Kind) IsPut() bool { return k == Put || k == PutIfMatch || k == PutIfAbsent }

// Result is what the client was told.
type Result uint8

// The results.
const (
	Unknown Result = iota // the operation may take effect at any time after its start, or never
	Done
	Absent  // nothing was there to delete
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
}

func (o *Operation) String() string {
	s := fmt.Sprintf("%v %s", o.Kind, o.Key)
	if o.Kind.IsPut() {
		s += fmt.Sprintf(" <- %d", o.Value)
	}
	if o.Kind == PutIfMatch || o.Kind == DeleteIfMatch {
		s += fmt.Sprintf(" (expects %d)", o.Expected)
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

// apply reports whether the operation's result is possible, given the key's current value. It also returns the key's
// value after the operation.
func (o *Operation) apply(current uint64) (possible bool, next uint64) {
	holds := true // whether the operation's condition holds
	switch o.Kind {
	case Get, List:
		return o.Got == current || o.Got == SomeValue && current != 0, current
	case PutIfMatch, DeleteIfMatch:
		holds = current != 0 && current == o.Expected
	case PutIfAbsent:
		holds = current == 0
	}
	next = o.Value // 0 for a delete
	switch o.Result {
	case Done:
		// A delete may succeed even if the key has no value. This happens when one node takes over the delete from
		// another. The second node cannot answer 'nothing there', because the first node's attempt might still take
		// effect. So it may write a tombstone and report success instead.
		return holds && (current == 0 || !o.Created) && (current != 0 || !o.Replaced), next
	case Absent:
		return holds && current == 0, current
	case Refused:
		return !holds, current
	default:
		if !holds {
			return true, current
		}
		return true, next
	}
}

// model returns porcupine's model of one key with a single copy. The model's state is the number that identifies the
// key's current value.
func model() porcupine.Model {
	return porcupine.Model{
		Partition: byKey,
		Init:      func() any { return uint64(0) },
		Step: func(state, input, _ any) (bool, any) {
			o := input.(Operation)
			ok, next := o.apply(state.(uint64))
			return ok, next
		},
		DescribeOperation: func(input, _ any) string { o := input.(Operation); return o.String() },
		DescribeState:     func(state any) string { return fmt.Sprint(state) },
	}
}

func byKey(ops []porcupine.Operation) (parts [][]porcupine.Operation) {
	index := map[string]int{}
	for _, op := range ops {
		k := op.Input.(Operation).Key
		i, ok := index[k]
		if !ok {
			i = len(parts)
			index[k] = i
			parts = append(parts, nil)
		}
		parts[i] = append(parts[i], op)
	}
	return parts
}

// Check returns an error if a history is not linearizable. It also returns an error if porcupine reaches no verdict
// within the timeout.
func Check(ops []porcupine.Operation, timeout time.Duration) error {
	switch porcupine.CheckOperationsTimeout(model(), ops, timeout) {
	case porcupine.Illegal:
		return fmt.Errorf("the history of %d operations is not linearizable", len(ops))
	case porcupine.Unknown:
		return fmt.Errorf("porcupine has not decided within %v whether the history of %d operations is linearizable", timeout, len(ops))
	}
	return nil
}

// Visualize writes porcupine's HTML visualization of a history to a file.
func Visualize(ops []porcupine.Operation, timeout time.Duration, file string) error {
	m := model()
	_, info := porcupine.CheckOperationsVerbose(m, ops, timeout)
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	err = porcupine.Visualize(m, info, f)
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	return err
}
