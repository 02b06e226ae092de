package simulation

import (
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/testing/history"
)

// opKind is the kind of a client's operation.
type opKind = history.Kind

const (
	read        = history.Get
	put         = history.Put
	putIfMatch  = history.PutIfMatch
	putIfAbsent = history.PutIfAbsent
	del         = history.Delete
	delIfMatch  = history.DeleteIfMatch
	listed      = history.List // see lists.go
)

// kindMixes are the mixes of operations that profiles draw from.
var kindMixes = [][]opKind{
	{read, read, put, put, del, putIfMatch, putIfAbsent, delIfMatch},
	{read, read, put, del, del, putIfAbsent},
	{read, put, putIfMatch, putIfMatch, del},
	{read, putIfAbsent, del, del},
	{read, read, read, put, del},
	{read, put, del},
}

// opResult is what a client was told.
type opResult uint8

const (
	unknownOutcome opResult = iota // no answer, or the outcome is unknown
	done                           // success
	absent                         // there was nothing to delete
	refused                        // the condition did not hold
	noEffect                       // the operation surely had no effect
)

func (r opResult) String() string {
	return [...]string{"unknown", "done", "nothing there", "refused", "nothing happened"}[r]
}

// A clientOp is one operation as its client sees it.
type clientOp struct {
	client        int
	checker       *checker
	kind          opKind
	value         int32 // for a put: the ID of the written value
	expected      int32 // for If-Match: the ID of the expected value, or -1 to match nothing
	version       register.Stamp
	began         int64
	ended         int64
	result        opResult
	got           int32          // for a read: the ID of the returned value, or 0 if the key was absent
	replaced      bool           // for a successful put or delete: whether the key had a value before
	replacedKnown bool           // whether clientOp.replaced is reliable
	final         bool           // true for a read issued after all faults have stopped
	disconnected  bool           // the client had disconnected before the answer
	newestSeen    register.Stamp // the newest version returned to any client before this operation began
	onDone        func()
}

func (op *clientOp) String() string {
	if op.result == noEffect {
		return fmt.Sprintf("%v %s: %v", op.kind, op.checker.key, op.result)
	}
	o := op.operation()
	return o.String()
}

// operation converts the clientOp for package history. An operation that surely had no effect cannot be converted.
func (op *clientOp) operation() history.Operation {
	return history.Operation{
		Key: string(op.checker.key), Kind: op.kind, Value: uint64(op.value), Expected: uint64(op.expected), Got: uint64(op.got),
		Result:  [...]history.Result{unknownOutcome: history.Unknown, done: history.Done, absent: history.Absent, refused: history.Refused}[op.result],
		Created: op.replacedKnown && !op.replaced, Replaced: op.replacedKnown && op.replaced,
	}
}

// tick returns the next moment on the clients' shared logical clock. No two events share a moment.
func (w *world) tick() int64 {
	w.logicalClock++
	return w.logicalClock
}

// checkTimeout is porcupine's timeout for one key.
const checkTimeout = 20 * time.Second

// checkHistory fails the run unless each key's history is linearizable.
func (w *world) checkHistory() {
	for _, c := range w.checkers {
		if err := history.Check(w.historyOf(c), checkTimeout); err != nil {
			w.fail("%s: %v", c.key, err)
		}
	}
}

// historyOf returns what the clients of a key saw. It leaves out unanswered reads, and all operations that surely had
// no effect.
//
// A write without an answer may take effect at any time after its start. Many such writes would make porcupine's search
// too slow. To narrow the search, historyOf finds out what became of each unanswered write, using the checker's
// sequence of chosen states (those that a quorum has stored durably).
//
// An unanswered write that was never chosen is left out, so porcupine cannot use it to explain what other clients saw.
// If the write was chosen, its call and return times are both set to the earliest moment at which it can have taken
// effect. The write cannot have taken effect before it began, or before the start of any operation that saw an earlier
// state.
func (w *world) historyOf(c *checker) (ops []porcupine.Operation) {
	earliest := w.earliestEffectTimes(c)
	for i, op := range w.history {
		answered := op.result != unknownOutcome && !op.disconnected
		if op.checker != c || op.result == noEffect || op.kind == read && !answered {
			continue
		}
		histOp := porcupine.Operation{ClientId: op.client, Input: op.operation(), Call: op.began * clockScale, Return: op.ended * clockScale}
		if !answered {
			t, applied := earliest[op]
			if !applied {
				continue
			}
			histOp.Call, histOp.Return, histOp.ClientId = t, t, 100+i // use a new client ID, because the real client has gone on to other operations
		}
		ops = append(ops, histOp)
	}
	return ops
}

// clockScale multiplies the clients' logical clock for porcupine, to make room between two ticks. Several unanswered
// writes may take effect in one such gap, and each needs its own time to keep them in order. The gap is wide enough: a
// key goes through fewer than clockScale states in one run.
const clockScale = 1 << 12

// earliestEffectTimes maps each chosen write to the earliest moment at which it may have taken effect.
func (w *world) earliestEffectTimes(c *checker) map[*clientOp]int64 {
	latestStart := make(map[register.Stamp]int64) // for each version, the latest start of any operation that returned that version
	for _, op := range w.history {
		if op.checker == c && op.result != noEffect && op.result != unknownOutcome {
			latestStart[op.version] = max(latestStart[op.version], op.began)
		}
	}
	var chain []register.Stamp // newest first
	for v := c.chosen.Version; !v.IsZero(); v = c.parent[v] {
		chain = append(chain, v)
	}
	times, last := make(map[*clientOp]int64), latestStart[register.Stamp{}]
	for i, v := range slices.Backward(chain) {
		op := w.writes[c.records[v].Operation]
		last = max(last, op.began)
		times[op] = last*clockScale + int64(len(chain)-i)
		last = max(last, latestStart[v])
	}
	return times
}

// drawHistories writes porcupine's visualization of each key's history into dir and returns the paths.
func (w *world) drawHistories(dir string) (files []string, err error) {
	for _, c := range w.checkers {
		path := filepath.Join(dir, fmt.Sprintf("estorajed-seed-%d-%s.html", w.seed, c.key))
		if err := history.Visualize(w.historyOf(c), checkTimeout, path); err != nil {
			return files, err
		}
		files = append(files, path)
	}
	return files, nil
}
