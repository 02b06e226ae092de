package history

import (
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// Check returns an error if a history is not linearizable. It also returns an error if porcupine reaches no verdict
// within the timeout.
func Check(ops []porcupine.Operation, timeout time.Duration) error {
	switch porcupine.CheckOperationsTimeout(model(), withSpans(ops), timeout) {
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
	_, info := porcupine.CheckOperationsVerbose(m, withSpans(ops), timeout)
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

// model returns porcupine's model of one key with a single copy. It needs a history from withSpans.
func model() porcupine.Model {
	return porcupine.Model{
		Partition: byKey,
		Init:      func() any { return position{} },
		Step: func(current, input, during any) (bool, any) {
			if _, isEnd := input.(endOfHistory); isEnd {
				return true, position{ended: true}
			}
			return current.(position).step(input.(Operation), during.(span))
		},
		DescribeOperation: func(input, _ any) string {
			if o, ok := input.(Operation); ok {
				return o.String()
			}
			return "end of the history"
		},
		DescribeState: func(current any) string { return fmt.Sprint(current.(position).key.value) },
	}
}

// endOfHistory follows the operations of each key. A write that is ordered after it has never taken effect.
type endOfHistory struct{}

// A position is how far the search for an order has come.
//
// An open write has no answer by the end of the history. Each one could double the number of orders to try. So the
// search takes an open write only if it makes a difference to the next operation. That rules out no history: any other
// open write can move behind endOfHistory, and all answers stay the same.
type position struct {
	key       state
	afterOpen bool  // the latest operation was an open write
	before    state // the key before that write
	ended     bool  // endOfHistory has passed
}

func (p position) step(o Operation, during span) (possible bool, next position) {
	if p.ended {
		return during.open, p
	}
	possible, next.key = o.step(p.key, during)
	if p.afterOpen {
		possibleWithout, without := o.step(p.before, during)
		possible = possible && !(possibleWithout && without == next.key)
	}
	if during.open {
		next.afterOpen, next.before = true, p.key
		possible = possible && next.key != p.key
	}
	return possible, next
}

// withSpans returns a copy of ops in which each Output is the operation's span. Porcupine shows a model no times.
func withSpans(ops []porcupine.Operation) []porcupine.Operation {
	ops = slices.Clone(ops)
	end := lastReturn(ops)
	for i, op := range ops {
		ops[i].Output = span{op.Call, op.Return, op.Return == end && op.Input.(Operation).Result == Unknown}
	}
	return ops
}

func lastReturn(ops []porcupine.Operation) (end int64) {
	for _, op := range ops {
		end = max(end, op.Return)
	}
	return end
}

// byKey splits a history into those of its keys, and adds endOfHistory to each.
func byKey(ops []porcupine.Operation) (parts [][]porcupine.Operation) {
	index, end := map[string]int{}, lastReturn(ops)
	for _, op := range ops {
		k := op.Input.(Operation).Key
		i, ok := index[k]
		if !ok {
			i = len(parts)
			index[k] = i
			parts = append(parts, []porcupine.Operation{{Input: endOfHistory{}, Call: end, Return: end}})
		}
		parts[i] = append(parts[i], op)
	}
	return parts
}
