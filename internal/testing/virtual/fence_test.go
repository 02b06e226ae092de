package virtual

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/testing/history"
)

// TestFencing races Terraform's runs through the HTTP API. They force each other's locks open, and abandon saves that
// arrive later. The state must stay linearizable, and never go back to an earlier holder or an earlier save.
// Every other seed runs under -keep, where each replaced state must have its copy.
func TestFencing(t *testing.T) {
	runSeeds(t, 4, 100, []string{"saves: 200", "saves: 409", "saves abandoned", "states kept"}, func(seed uint64, counts *Counts) {
		p := leaseProfile(seed)
		p.maxTTL, p.maxSkew, p.initialSkew, p.clients = 0, time.Second, 0, 3
		if seed%2 == 0 {
			p.rules.Keep = rules.List[time.Duration]{{Prefix: "state.", Value: 24 * time.Hour}}
		}
		runWorld(t, seed, p, counts, raceRuns)
	})
}

// A savedState says which save it is. Saves are ordered by the version of their run's lock, and then by serial.
type savedState struct {
	Serial  int `json:"serial"`
	Lock    register.Stamp
	Attempt uint64
}

func (s savedState) less(other savedState) bool {
	return s.Lock.Less(other.Lock) || s.Lock == other.Lock && s.Serial < other.Serial
}

// A race is what the runs share.
type race struct {
	*world
	attempts sync.WaitGroup
	stored   sync.Map // the path of each acknowledged save's version → its savedState
	newestMu sync.Mutex
	newest   map[string]savedState // by key: the latest state that a client knows to be stored
}

func raceRuns(w *world) {
	w.runScenario(func() {
		r := &race{world: w, newest: map[string]savedState{}}
		r.attempts.Go(w.injectFaults)
		for i := range w.profile.clients + 1 {
			rng := newRNG(w.seed, 4, uint64(i))
			r.attempts.Go(func() {
				for time.Since(w.began) < w.profile.loadDuration {
					w.sleep(rng.duration(w.profile.thinkTime))
					if k := "state." + string(w.keyAt(0)); i == 0 {
						r.read(rng, k)
					} else {
						r.run(rng, k)
					}
				}
			})
		}
		r.attempts.Wait()
		if len(w.profile.rules.Keep) > 0 {
			w.heal()
			r.requireCopies(newRNG(w.seed, 7))
		}
	})
}

func (r *race) requireCopies(rng *rng) {
	for path, want := range r.stored.Range {
		r.waitUntilResolved(time.Minute, func() string {
			var s savedState
			if got := r.request(rng, http.MethodGet, path.(string), ""); got.Code != http.StatusOK || json.Unmarshal(got.Body.Bytes(), &s) != nil || s != want {
				return fmt.Sprintf("%s gives %d and %+v, want %+v", path, got.Code, s, want)
			}
			return ""
		})
		r.counts.inc("states kept")
	}
}

func versionOf(got *httptest.ResponseRecorder) register.Stamp {
	return stampOf(map[string][]string(got.Header())["ETag"][0])
}

func stampOf(etag string) register.Stamp {
	version, _ := register.ParseStamp(strings.Trim(etag, `"`))
	return version
}

func (r *race) run(rng *rng, k string) {
	id := fmt.Sprint(r.tick())
	holder := `{"ID":"` + id + `"}`
	if r.request(rng, "LOCK", k+".lock", holder).Code != http.StatusOK {
		if rng.chance(150) {
			r.request(rng, "UNLOCK", k+".lock", "")
		}
		return
	}
	lock := r.request(rng, http.MethodGet, k+".lock", "")
	if lock.Body.String() != holder {
		return
	}
	for serial := range 1 + rng.intN(4) {
		done, delay := make(chan struct{}), rng.duration(pick(rng, 0, 0, 60*ms, time.Second))
		r.attempts.Go(func() {
			defer close(done)
			r.sleep(delay)
			r.save(rng, k, id, savedState{serial, versionOf(lock), uint64(r.tick())})
		})
		select {
		case <-done:
		case <-time.After(pick(rng, 30*ms, 300*ms)):
			r.counts.inc("saves abandoned")
		}
	}
	r.request(rng, "UNLOCK", k+".lock", holder)
}

func (r *race) save(rng *rng, k, id string, s savedState) {
	body, _ := json.Marshal(s)
	op := porcupine.Operation{Call: r.tick()}
	known := r.observe(k, savedState{})
	got := r.request(rng, http.MethodPost, k+"?ID="+id, string(body)+strings.Repeat(" ", pick(rng, 0, 0, 0, register.InlineMax)))
	r.counts.inc(fmt.Sprint("saves: ", got.Code))
	put := history.Operation{Key: k, Kind: history.Put, Value: s.Attempt}
	switch got.Code {
	case http.StatusOK, http.StatusCreated:
		put.Result, op.Return = history.Done, r.tick()
		r.stored.Store(fmt.Sprint("_versions/", k, "?etag=", versionOf(got)), s)
		r.requireNotBefore(k, s, known)
	case http.StatusGatewayTimeout, http.StatusInternalServerError:
		r.unknownOutcomes[0].Add(1)
		op.Return = math.MaxInt64
	default:
		return // a read of this save now fails the check
	}
	op.Input = put
	r.recordOp(op)
}

func (r *race) read(rng *rng, k string) {
	began, known := r.tick(), r.observe(k, savedState{})
	var s savedState
	if got := r.request(rng, http.MethodGet, k, ""); got.Code == http.StatusOK && json.Unmarshal(got.Body.Bytes(), &s) == nil {
		r.requireNotBefore(k, s, known)
		r.recordOp(porcupine.Operation{Input: history.Operation{Key: k, Kind: history.Get, Result: history.Done, Got: s.Attempt}, Call: began, Return: r.tick()})
	}
}

func (r *race) requireNotBefore(k string, s, known savedState) {
	if r.observe(k, s); s.less(known) {
		r.fail("%s went back from %+v to %+v", k, known, s)
	}
}

// observe notes a stored state, and returns the newest one.
func (r *race) observe(k string, s savedState) savedState {
	r.newestMu.Lock()
	defer r.newestMu.Unlock()
	if r.newest[k].less(s) {
		r.newest[k] = s
	}
	return r.newest[k]
}

// request sends a request to any node. If the node dies meanwhile, the status is 504.
func (r *race) request(rng *rng, method, path, body string) *httptest.ResponseRecorder {
	n := pick(rng, r.machines...).incarnation.Load()
	if n == nil {
		return &httptest.ResponseRecorder{Code: http.StatusBadGateway}
	}
	got, err := n.serveHTTP(httptest.NewRequest(method, "/"+path, strings.NewReader(body)))
	if err != nil {
		return &httptest.ResponseRecorder{Code: http.StatusGatewayTimeout}
	}
	return got
}
