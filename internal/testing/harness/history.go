package harness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/estorajed/estorajed/internal/testing/history"
)

// A Server is something that clients connect to, at host:port.
type Server interface{ Address() string }

// A Result is the outcome of a request.
type Result int

// The results. Only an Unknown request may still take effect.
const (
	OK      Result = iota
	Refused        // 412: the condition did not hold
	Failed         // the request is known to have had no effect
	Unknown
	Results // the number of results
)

func (r Result) String() string { return [...]string{"ok", "refused", "failed", "unknown"}[r] }

// A Request is what a client has sent, with the outcome.
type Request struct {
	Kind         string // get, put, delete, if-match, if-absent
	Key          string
	Server       string // host:port
	What         string // a description of the request and its answer; set only by a Witness
	Began, Ended time.Time
	Result       Result
	Cause        string // why it failed, see CauseOf
}

// perKey is how many unknown outcomes a key may have before clients switch to a fresh key. Each unknown outcome doubles
// the number of cases that porcupine, the linearizability checker, may have to try.
const perKey = 10

// A Historian records the requests and answers of all clients during one era. An era is a phase of a test that uses its
// own keys. An era's history is checked as a whole.
type Historian struct {
	era      string
	began    time.Time
	patience time.Duration
	doubts   []atomic.Int64
	Clients  int
	values   atomic.Uint64 // the number of value IDs assigned so far

	mu     sync.Mutex // guards the fields below
	done   []porcupine.Operation
	Causes map[string]int // failed requests by cause
}

// NewHistorian starts an era with the given number of keys. The timeout applies to each request.
func NewHistorian(era string, keys int, timeout time.Duration) *Historian {
	return &Historian{era: era, began: time.Now(), patience: timeout, doubts: make([]atomic.Int64, keys), Causes: map[string]int{}}
}

// Judge returns an error if the history is not known to be linearizable. In that case it writes a visualization to dir.
// All clients must have stopped.
func (h *Historian) Judge(dir string) error {
	all, _ := h.Operations()
	return Judge(all, dir)
}

// Operations returns the history. Operations with an unknown outcome get an end time later than all other operations.
func (h *Historian) Operations() (all []porcupine.Operation, unknown int) {
	end := time.Since(h.began).Nanoseconds() + 1
	for _, op := range h.done {
		if op.Input.(history.Operation).Result == history.Unknown {
			unknown++
			op.Return = end
		}
		all = append(all, op)
	}
	return all, unknown
}

// Witness returns a new client, for use by one goroutine. If onRequest is not nil, it is called after each request.
func (h *Historian) Witness(server Server, rng *rand.Rand, onRequest func(Request)) *Witness {
	h.Clients++
	c := NewClient(server, 1)
	c.HTTP.Timeout = h.patience
	return &Witness{historian: h, client: c, id: h.Clients, rng: rng, onRequestDone: onRequest, seen: map[string]version{}}
}

// A Witness is a client whose requests and answers a Historian records.
type Witness struct {
	historian     *Historian
	client        Client
	id            int
	rng           *rand.Rand
	onRequestDone func(Request)
	seen          map[string]version // the last version of each key that this client read or wrote
}

type version struct {
	value uint64
	etag  string
}

// Work sends requests until ctx ends. Between requests it waits for a random time of up to maxPause, or up to
// maxBackoff after a failure. These waits keep the history short enough for porcupine to check.
func (w *Witness) Work(ctx context.Context, maxPause, maxBackoff time.Duration) {
	for ctx.Err() == nil {
		wait := maxPause
		n := w.rng.IntN(len(w.historian.doubts))
		if !w.do(context.WithoutCancel(ctx), operationKinds[w.rng.IntN(len(operationKinds))], n, w.historian.turn(n)) {
			wait = maxBackoff
		}
		select {
		case <-ctx.Done():
		case <-time.After(UpTo(w.rng, wait)):
		}
	}
	w.client.HTTP.CloseIdleConnections()
}

// ReadAll reads every key of the era. It repeats each read until the read succeeds or ctx ends.
func (w *Witness) ReadAll(ctx context.Context) error {
	defer w.client.HTTP.CloseIdleConnections()
	h := w.historian
	for n := range h.doubts {
		for turn := range h.turn(n) + 1 {
			err := Await(ctx, func() error {
				if !w.do(ctx, history.Get, n, turn) {
					return fmt.Errorf("cannot read key %s from server %s", h.key(n, turn), w.client.Host)
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// UpTo returns a random duration below d.
func UpTo(rng *rand.Rand, d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }

// turn returns how many times the era's n-th key has been replaced by a fresh key.
func (h *Historian) turn(n int) int { return int(h.doubts[n].Load() / perKey) }

func (h *Historian) key(n, turn int) string { return fmt.Sprintf("era/%s/%d/%d", h.era, n, turn) }

// operationKinds lists the kinds of operations that a Witness draws from.
var operationKinds = [...]history.Kind{history.Get, history.Put, history.Delete, history.PutIfMatch, history.PutIfAbsent}

// kindName returns the name that statistics use for k.
func kindName(k history.Kind) string {
	return [...]string{history.Get: "get", history.Put: "put", history.Delete: "delete", history.PutIfMatch: "if-match", history.PutIfAbsent: "if-absent"}[k]
}

// do sends one request and records it, unless it is known to have had no effect. It returns false if the request failed
// or its outcome is unknown. An unmet condition does not count as a failure.
func (w *Witness) do(ctx context.Context, kind history.Kind, n, turn int) bool {
	h := w.historian
	op := history.Operation{Key: h.key(n, turn), Kind: kind}
	var header []string
	switch last := w.seen[op.Key]; kind {
	case history.PutIfMatch:
		if last.etag == "" {
			return true
		}
		op.Expected, header = last.value, []string{"If-Match", last.etag}
	case history.PutIfAbsent:
		header = []string{"If-None-Match", "*"}
	}
	began := time.Now()
	var got Answer
	var err error
	switch kind {
	case history.Get:
		got, err = w.client.Get(ctx, op.Key)
	case history.Delete:
		got, err = w.client.Delete(ctx, op.Key)
	default:
		op.Value = h.values.Add(1)
		got, err = w.client.Put(ctx, op.Key, strconv.FormatUint(op.Value, 10), header...)
	}
	ended := time.Now()
	happened := w.conclude(&op, got, err)
	r := Request{
		Kind: kindName(kind), Key: op.Key, Server: w.client.Host, What: op.String(), Began: began, Ended: ended, Result: resultOf(&op, happened), Cause: CauseOf(got, err),
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if r.Cause != "" {
		h.Causes[r.Cause]++
	}
	if happened {
		h.done = append(h.done, porcupine.Operation{
			ClientId: w.id, Input: op, Call: began.Sub(h.began).Nanoseconds(), Return: ended.Sub(h.began).Nanoseconds(),
		})
	}
	if r.Result == Unknown {
		h.doubts[n].Add(1)
	}
	if w.onRequestDone != nil {
		w.onRequestDone(r)
	}
	return r.Result == OK || r.Result == Refused
}

func resultOf(op *history.Operation, happened bool) Result {
	switch {
	case !happened:
		return Failed
	case op.Result == history.Refused:
		return Refused
	case op.Result == history.Unknown:
		return Unknown
	}
	return OK
}

// conclude records an answer in op. It returns false if op is not part of the history: a write that is known to have
// had no effect, or a read without an answer.
func (w *Witness) conclude(op *history.Operation, got Answer, err error) (happened bool) {
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return false
	case err != nil || got.Status >= http.StatusInternalServerError:
		return op.Kind != history.Get && (err != nil || !got.Untouched())
	case got.Status == http.StatusPreconditionFailed:
		op.Result = history.Refused
		return true
	case got.Status >= http.StatusBadRequest && (op.Kind != history.Get || got.Status != http.StatusNotFound):
		return false // 429: the operation was never started
	}
	op.Result = history.Done
	op.Created = got.Status == http.StatusCreated // 200 does not prove that the key existed before
	if op.Kind == history.Get && got.Status == http.StatusOK {
		op.Got, err = strconv.ParseUint(string(got.Body), 10, 64)
		if err != nil {
			op.Got = 1 << 63 // an ID that no client writes, so the check will fail
		}
		w.seen[op.Key] = version{op.Got, got.ETag()}
	}
	if op.Kind.Puts() {
		w.seen[op.Key] = version{op.Value, got.ETag()}
	}
	return true
}

const (
	judgePatience   = 2 * time.Minute // porcupine either finishes in seconds or practically never
	picturePatience = 20 * time.Second
)

// Judge returns an error if a history is not known to be linearizable. In that case it writes a visualization to dir.
func Judge(all []porcupine.Operation, dir string) error {
	err := history.Judge(all, judgePatience)
	if err == nil {
		return nil
	}
	picture, ferr := os.CreateTemp(dir, "history-*.html")
	if ferr == nil {
		ferr = picture.Close()
	}
	if ferr == nil {
		ferr = history.Draw(all, picturePatience, picture.Name())
	}
	if ferr != nil {
		return fmt.Errorf("%w; cannot write the visualization: %w", err, ferr)
	}
	return fmt.Errorf("%w; see %s", err, picture.Name())
}

// The kinds of operations in a writer's workload. Mix gives their proportions.
const (
	OpPutSmall = iota // up to SmallMax bytes
	OpPutLarge        // too large to be stored in the journal
	OpDelete
	OpIfMatch     // with the right version: must succeed
	OpIfStale     // with an old version: must be refused
	OpIfNoneMatch // '*': succeeds if the key does not exist
	OpGet
	// OpNothing is not part of Mix. In statistics, it stands for writes that changed nothing, because their condition
	// did not hold or there was nothing to delete.
	OpNothing
	OpCount
)

const (
	SmallMax = 8 << 10
	LargeMin = 64<<10 + 1
	LargeMax = 256 << 10
)

// Mix is the percentage of operations of each kind.
var Mix = [OpCount]int{OpPutSmall: 45, OpPutLarge: 8, OpDelete: 15, OpIfMatch: 12, OpIfStale: 5, OpIfNoneMatch: 5, OpGet: 10}
