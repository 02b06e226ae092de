package simulation

import (
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/testing/history"
)

// kind is the kind of a client's operation.
type kind = history.Kind

const (
	read        = history.Get
	put         = history.Put
	putIfMatch  = history.PutIfMatch
	putIfAbsent = history.PutIfAbsent
	del         = history.Delete
	delIfMatch  = history.DeleteIfMatch
)

// kindMixes are the mixes of operations that profiles draw from.
var kindMixes = [][]kind{
	{read, read, put, put, del, putIfMatch, putIfAbsent, delIfMatch},
	{read, read, put, del, del, putIfAbsent},
	{read, put, putIfMatch, putIfMatch, del},
	{read, putIfAbsent, del, del},
	{read, read, read, put, del},
	{read, put, del},
}

// result is what a client was told.
type result uint8

const (
	unknownOutcome result = iota // no answer, or the outcome is unknown
	done                         // success
	absent                       // there was nothing to delete
	refused                      // the condition did not hold
	noEffect                     // the operation surely had no effect
)

func (r result) String() string {
	return [...]string{"unknown", "done", "nothing there", "refused", "nothing happened"}[r]
}

// A clientOp is one operation as its client sees it.
type clientOp struct {
	client   int
	checker  *checker
	kind     kind
	value    int32 // for a put: the ID of the written value
	expected int32 // for If-Match: the ID of the expected value, or -1 to match nothing
	version  register.Stamp
	began    int64
	ended    int64
	result   result
	got      int32          // for a read: the ID of the returned value, or 0 if the key was absent
	replaced bool           // for a successful put: it replaced a value
	exact    bool           // whether clientOp.replaced is reliable
	final    bool           // true for a read issued after all faults have stopped
	late     bool           // the client had disconnected before the answer
	before   register.Stamp // the newest version returned to any client before this operation began
	then     func()
}

func (a *clientOp) String() string {
	if a.result == noEffect {
		return fmt.Sprintf("%v %s: %v", a.kind, a.checker.key, a.result)
	}
	o := a.operation()
	return o.String()
}

// operation converts the clientOp for package history. An operation that surely had no effect cannot be converted.
func (a *clientOp) operation() history.Operation {
	return history.Operation{
		Key: string(a.checker.key), Kind: a.kind, Value: uint64(a.value), Expected: uint64(a.expected), Got: uint64(a.got),
		Result:  [...]history.Result{unknownOutcome: history.Unknown, done: history.Done, absent: history.Absent, refused: history.Refused}[a.result],
		Created: a.exact && !a.replaced, Replaced: a.exact && a.replaced,
	}
}

// tick returns the next moment on the clients' shared logical clock. No two events share a moment.
func (w *world) tick() int64 {
	w.clock++
	return w.clock
}

// checkTimeout is porcupine's timeout for one key.
const checkTimeout = 20 * time.Second

// checkHistory fails the run unless each key's history is linearizable.
func (w *world) checkHistory() {
	for _, c := range w.checkers {
		if err := history.Judge(w.historyOf(c), checkTimeout); err != nil {
			w.fail("%s: %v", c.key, err)
		}
	}
}

// historyOf returns what the clients of a key saw. It leaves out operations that surely had no effect, and reads
// without an answer.
//
// A write without an answer may take effect at any time after its start. Many such writes would make porcupine's search
// too slow, so historyOf uses the checker's list of chosen states. An unanswered write that was never chosen is left
// out, so porcupine cannot use it to explain what other clients saw. An unanswered write that was chosen has a known
// position in that list. historyOf sets its call and return times to the earliest time consistent with this position.
// By that time the write itself must have started, and so must every operation that saw an earlier state.
func (w *world) historyOf(c *checker) (list []porcupine.Operation) {
	earliest := w.earliest(c)
	for i, a := range w.history {
		told := a.result != unknownOutcome && !a.late
		if a.checker != c || a.result == noEffect || a.kind == read && !told {
			continue
		}
		op := porcupine.Operation{ClientId: a.client, Input: a.operation(), Call: a.began * chainMax, Return: a.ended * chainMax}
		if !told {
			at, happened := earliest[a]
			if !happened {
				continue
			}
			op.Call, op.Return, op.ClientId = at, at, 100+i // the client has gone on to other operations
		}
		list = append(list, op)
	}
	return list
}

// chainMax is the factor by which the clients' clock is scaled for porcupine. A key goes through fewer than chainMax
// states in one run, so each state can get its own time between two ticks.
const chainMax = 1 << 12

// earliest maps each chosen write to the earliest moment at which it may have taken effect.
func (w *world) earliest(c *checker) map[*clientOp]int64 {
	begun := make(map[register.Stamp]int64) // by version: the latest start time of any operation that returned it
	for _, a := range w.history {
		if a.checker == c && a.result != noEffect && a.result != unknownOutcome {
			begun[a.version] = max(begun[a.version], a.began)
		}
	}
	var chain []register.Stamp // newest first
	for v := c.chosen.Version; !v.IsZero(); v = c.parent[v] {
		chain = append(chain, v)
	}
	at, last := make(map[*clientOp]int64), begun[register.Stamp{}]
	for i, v := range slices.Backward(chain) {
		a := w.writes[c.records[v].Operation]
		last = max(last, a.began)
		at[a] = last*chainMax + int64(len(chain)-i)
		last = max(last, begun[v])
	}
	return at
}

// drawHistories writes porcupine's visualization of each key's history into dir and returns the paths.
func (w *world) drawHistories(dir string) (files []string, err error) {
	for _, c := range w.checkers {
		path := filepath.Join(dir, fmt.Sprintf("estorajed-seed-%d-%s.html", w.seed, c.key))
		if err := history.Draw(w.historyOf(c), checkTimeout, path); err != nil {
			return files, err
		}
		files = append(files, path)
	}
	return files, nil
}
