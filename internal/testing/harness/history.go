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

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/testing/history"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// A Server is something that clients connect to, at host:port.
type Server interface{ Address() string }

// A Result is the outcome of a request.
type Result int

// The results. All are final except Unknown, which means that the request may still take effect.
const (
	OK      Result = iota
	Refused        // 412: the condition did not hold
	Failed         // the request is known to have had no effect
	Unknown
	NumResults // the number of results
)

func (r Result) String() string { return [...]string{"ok", "refused", "failed", "unknown"}[r] }

// A Request is what a client has sent, with the outcome.
type Request struct {
	Kind         string // get, put, delete, if-match, if-absent, or ListKind
	Key          string
	Server       string // host:port
	Description  string // a description of the request and its answer; set only by a HistoryClient
	Began, Ended time.Time
	Result       Result
	Cause        string // why it failed, see CauseOf
}

// maxUnknownPerKey is how many unknown outcomes a key may have before clients switch to a fresh key. Each unknown
// outcome doubles the number of cases that porcupine, the linearizability checker, may have to try.
const maxUnknownPerKey = 10

// A Recorder records the requests and answers of all clients during one era. An era is a phase of a test. Each era uses
// its own keys. An era's history is checked as a whole.
type Recorder struct {
	era           string
	began         time.Time
	timeout       time.Duration
	unknownCounts []atomic.Int64
	Clients       int
	Lists         bool          // the clients list the keys, too; set it before they run
	Unsettled     bool          // full disks may leave keys without a quorum for writes; see Recorder.mayBeUnsettled
	lastValueID   atomic.Uint64 // each put increments this counter and writes the result as its value

	mu        sync.Mutex // guards the fields below
	ops       []porcupine.Operation
	malformed error          // the first list that was wrong in itself
	Causes    map[string]int // failed requests by cause
}

// NewRecorder starts an era with the given number of keys. The timeout applies to each request.
func NewRecorder(era string, keys int, timeout time.Duration) *Recorder {
	return &Recorder{era: era, began: time.Now(), timeout: timeout, unknownCounts: make([]atomic.Int64, keys), Causes: map[string]int{}}
}

// CheckLinearizable returns an error if the history is not linearizable, or if the check times out. In both cases, it
// writes a visualization to dir. All clients must have stopped.
func (rec *Recorder) CheckLinearizable(dir string) error {
	ops, _ := rec.Operations()
	return errors.Join(rec.malformed, CheckLinearizable(ops, dir))
}

// Operations returns the history. An operation with an unknown outcome may still take effect, so it gets an end time
// after all other operations.
func (rec *Recorder) Operations() (ops []porcupine.Operation, unknown int) {
	end := time.Since(rec.began).Nanoseconds() + 1
	for _, op := range rec.ops {
		if rec.mayBeUnsettled(op) {
			continue
		}
		if op.Input.(history.Operation).Result == history.Unknown {
			unknown++
			op.Return = end
		}
		ops = append(ops, op)
	}
	return ops, unknown
}

// HistoryClient returns a new client, for use by one goroutine. If onRequest is not nil, it is called after each
// request.
func (rec *Recorder) HistoryClient(server Server, rng *rand.Rand, onRequest func(Request)) *HistoryClient {
	rec.Clients++
	c := NewClient(server, 1)
	c.API.Timeout = rec.timeout
	return &HistoryClient{recorder: rec, client: c, id: rec.Clients, rng: rng, onRequestDone: onRequest, seen: map[string]version{}}
}

// A HistoryClient is a client whose requests and answers a Recorder collects.
type HistoryClient struct {
	recorder      *Recorder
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

const listOneIn = 20 // of a HistoryClient's requests

// Run sends requests until ctx ends. Between requests it waits for a random time of up to maxPause, or up to
// maxBackoff after a failure. These waits keep the history short enough for porcupine to check.
func (c *HistoryClient) Run(ctx context.Context, maxPause, maxBackoff time.Duration) {
	for ctx.Err() == nil {
		wait := maxPause
		n := c.rng.IntN(len(c.recorder.unknownCounts))
		if c.recorder.Lists && c.rng.IntN(listOneIn) == 0 {
			c.list(context.WithoutCancel(ctx), c.rng.IntN(3) == 0)
		} else if !c.do(context.WithoutCancel(ctx), operationKinds[c.rng.IntN(len(operationKinds))], n, c.recorder.generation(n)) {
			wait = maxBackoff
		}
		_ = sleep.For(ctx, RandomDuration(c.rng, wait))
	}
	c.client.API.CloseIdleConnections()
}

// ReadAll reads every key of the era. It repeats each read until the read succeeds or ctx ends.
func (c *HistoryClient) ReadAll(ctx context.Context) error {
	defer c.client.API.CloseIdleConnections()
	rec := c.recorder
	for n := range rec.unknownCounts {
		for generation := range rec.generation(n) + 1 {
			err := poll.Await(ctx, func() error {
				if !c.do(ctx, history.Get, n, generation) {
					return fmt.Errorf("cannot read key %s from server %s", rec.key(n, generation), c.client.Host)
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
	}
	return poll.Await(ctx, func() error {
		if rec.Lists && !c.list(ctx, false) {
			return fmt.Errorf("cannot list the keys at server %s", c.client.Host)
		}
		return nil
	})
}

// RandomDuration returns a random duration below d.
func RandomDuration(rng *rand.Rand, d time.Duration) time.Duration {
	return time.Duration(rng.Int64N(int64(d)))
}

// generation returns how many times the era's n-th key has been replaced by a fresh key (see maxUnknownPerKey).
func (rec *Recorder) generation(n int) int {
	return int(rec.unknownCounts[n].Load() / maxUnknownPerKey)
}

func (rec *Recorder) key(n, generation int) string {
	return fmt.Sprintf("%s%d/%d", rec.Prefix(), n, generation)
}

// Prefix returns what all keys of the era begin with.
func (rec *Recorder) Prefix() string { return "era/" + rec.era + "/" }

// Keys returns all keys that the era has used.
func (rec *Recorder) Keys() (keys []string) {
	for n := range rec.unknownCounts {
		for generation := range rec.generation(n) + 1 {
			keys = append(keys, rec.key(n, generation))
		}
	}
	return keys
}

// operationKinds lists the kinds of operations that a HistoryClient picks from at random.
var operationKinds = [...]history.Kind{history.Get, history.Put, history.Delete, history.PutIfMatch, history.PutIfAbsent}

// kindName returns the name that statistics use for k.
func kindName(k history.Kind) string {
	return [...]string{history.Get: "get", history.Put: "put", history.Delete: "delete", history.PutIfMatch: "if-match", history.PutIfAbsent: "if-absent"}[k]
}

// do sends one request and adds it to the history. A request whose result is Failed is left out. The method returns
// false if the result is Failed or Unknown.
func (c *HistoryClient) do(ctx context.Context, kind history.Kind, n, generation int) bool {
	rec := c.recorder
	op := history.Operation{Key: rec.key(n, generation), Kind: kind}
	var header []string
	switch last := c.seen[op.Key]; kind {
	case history.PutIfMatch:
		if last.etag == "" {
			return true
		}
		op.Expected, header = last.value, []string{"If-Match", last.etag}
	case history.PutIfAbsent:
		header = []string{"If-None-Match", "*"}
	}
	began := time.Now()
	var resp Response
	var err error
	switch kind {
	case history.Get:
		resp, err = c.client.Get(ctx, op.Key)
	case history.Delete:
		resp, err = c.client.Delete(ctx, op.Key)
	default:
		op.Value = rec.lastValueID.Add(1)
		header = append(header, "Content-Type", fmt.Sprint(numberedType, op.Value))
		resp, err = c.client.Put(ctx, op.Key, strconv.FormatUint(op.Value, 10), header...)
	}
	ended := time.Now()
	inHistory := c.recordResponse(&op, resp, err)
	r := Request{
		Kind: kindName(kind), Key: op.Key, Server: c.client.Host, Description: op.String(), Began: began, Ended: ended, Result: resultOf(&op, inHistory), Cause: CauseOf(resp, err),
	}
	rec.mu.Lock()
	defer rec.mu.Unlock()
	if r.Cause != "" {
		rec.Causes[r.Cause]++
	}
	if inHistory {
		rec.ops = append(rec.ops, porcupine.Operation{
			ClientId: c.id, Input: op, Call: began.Sub(rec.began).Nanoseconds(), Return: ended.Sub(rec.began).Nanoseconds(),
		})
	}
	if r.Result == Unknown {
		rec.unknownCounts[n].Add(1)
	}
	if c.onRequestDone != nil {
		c.onRequestDone(r)
	}
	return r.Result == OK || r.Result == Refused
}

func resultOf(op *history.Operation, inHistory bool) Result {
	switch {
	case !inHistory:
		return Failed
	case op.Result == history.Refused:
		return Refused
	case op.Result == history.Unknown:
		return Unknown
	}
	return OK
}

// recordResponse records an answer in op. It returns false if op is not part of the history: a failed read, or a failed
// write that is known to have had no effect. An unmet condition (412) is not a failure.
func (c *HistoryClient) recordResponse(op *history.Operation, resp Response, err error) (inHistory bool) {
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return false
	case err != nil || resp.Status >= http.StatusInternalServerError:
		return op.Kind != history.Get && (err != nil || !resp.NothingChanged())
	case resp.Status == http.StatusPreconditionFailed:
		op.Result = history.Refused
		return true
	case resp.Status >= http.StatusBadRequest && (op.Kind != history.Get || resp.Status != http.StatusNotFound):
		return false // a 4xx such as 429 means that the operation was never started
	}
	op.Result = history.Done
	op.Created = resp.Status == http.StatusCreated // never set op.Replaced: a 200 does not prove that a value existed
	if op.Kind == history.Get && resp.Status == http.StatusOK {
		op.Got, err = strconv.ParseUint(string(resp.Body), 10, 64)
		if err != nil {
			op.Got = 1 << 63 // an ID that no client writes, so the check will fail
		}
		c.seen[op.Key] = version{op.Got, resp.ETag()}
	}
	if op.Kind.IsPut() {
		c.seen[op.Key] = version{op.Value, resp.ETag()}
	}
	return true
}

const (
	checkTimeout     = 2 * time.Minute // porcupine either finishes in seconds or runs almost forever
	visualizeTimeout = 20 * time.Second
)

// CheckLinearizable returns an error if a history is not linearizable, or if the check times out. In both cases, it
// writes a visualization to dir.
func CheckLinearizable(ops []porcupine.Operation, dir string) error {
	err := history.Check(ops, checkTimeout)
	if err == nil {
		return nil
	}
	file, ferr := os.CreateTemp(dir, "history-*.html")
	if ferr == nil {
		ferr = file.Close()
	}
	if ferr == nil {
		ferr = history.Visualize(ops, visualizeTimeout, file.Name())
	}
	if ferr != nil {
		return fmt.Errorf("%w; cannot write the visualization: %w", err, ferr)
	}
	return fmt.Errorf("%w; see %s", err, file.Name())
}

// The kinds of operations for a test client that is the only writer of its keys, unlike a HistoryClient. Mix gives
// their proportions.
const (
	OpPutSmall = iota // up to SmallMax bytes
	OpPutLarge        // too large to be stored in the journal
	OpDelete
	OpIfMatch     // with the right version: must succeed
	OpIfStale     // with an old version: must be refused
	OpIfNoneMatch // '*': succeeds if the key does not exist
	OpGet
	// OpNoChange is not part of Mix. In statistics, it stands for writes that changed nothing, because their condition
	// did not hold or there was nothing to delete.
	OpNoChange
	OpCount
)

const (
	SmallMax = 8 << 10
	LargeMin = 64<<10 + 1
	LargeMax = 256 << 10
)

// Mix is the percentage of operations of each kind.
var Mix = [OpCount]int{OpPutSmall: 45, OpPutLarge: 8, OpDelete: 15, OpIfMatch: 12, OpIfStale: 5, OpIfNoneMatch: 5, OpGet: 10}
