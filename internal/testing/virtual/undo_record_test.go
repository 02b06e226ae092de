package virtual

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing/iotest"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/register"
)

// A number names a value. It stands in the value and in its content type, so lists show it too.
type number uint64

const (
	absent number = 0
	pushed number = 1<<40 + 1 // every state that is saved without a lock; the API knows it only by Terraform's type
)

const typePrefix = "application/x-value-"

func (n number) contentType() string {
	if n == pushed {
		return "application/json"
	}
	return fmt.Sprint(typePrefix, n)
}

// text returns the value, which Terraform's protocol takes for a state. Every eighth one is long.
func (n number) text() string {
	if n%8 == 0 {
		return fmt.Sprintf(`{"serial":%d%*s}`, n, register.InlineMax, "")
	}
	return fmt.Sprintf(`{"serial":%d}`, n)
}

func numberOf(contentType string) number {
	if contentType == pushed.contentType() {
		return pushed
	}
	n, _ := strconv.ParseUint(strings.TrimPrefix(contentType, typePrefix), 10, 64)
	return number(n)
}

const never = time.Duration(math.MaxInt64 / 2)

// An interval is a stretch of the bubble's time, counted from the start of the run.
type interval struct{ from, to time.Duration }

func (i interval) overlaps(other interval) bool { return i.from <= other.to && other.from <= i.to }

func (i interval) String() string { return fmt.Sprint(i.from.Round(ms), "..", i.to.Round(ms)) }

type outcome int

const (
	refused outcome = iota // it has changed nothing
	unknown
	done
)

// An event is what one request has done to a key, or has seen of it.
type event struct {
	interval  // from the call to the return
	outcome   outcome
	value     number
	version   register.Stamp // zero if the answer named none
	ttl       time.Duration
	renews    register.Stamp // the version whose life it extends
	deletes   bool           // it is a destroy that may take the present value
	takenBack bool           // it is a restore that may have met a destroy, and then has put back what it found
	job       *job           // the command that sent it, if any
}

// A sight is a version that a list or a read has shown.
type sight struct {
	interval
	apitypes.Version
}

// A keyLog has all that clients know of one key.
type keyLog struct {
	writes, reads []event
	destroys      []event // their version is the one to destroy
	sights        []sight
	values        map[register.Stamp]number
}

// A journal has the logs of all keys.
type journal struct {
	sync.Mutex
	keys map[string]*keyLog
}

func (j *journal) of(k string) *keyLog {
	if j.keys[k] == nil {
		j.keys[k] = &keyLog{values: map[register.Stamp]number{}}
	}
	return j.keys[k]
}

// A balancer passes each request to one node, and records it. So the journal has the commands' requests too.
type balancer struct {
	*undo
	rng *rng
	job *job
	to  *machine // nil for any member
}

func (b balancer) anyMember() *machine { return pick(b.rng, b.machines[:b.members.Load()]...) }

func (b balancer) RoundTrip(r *http.Request) (*http.Response, error) {
	var sent []byte
	var broken error
	if r.Body != nil { // a node that has died may still read, so it gets a copy
		sent, broken = io.ReadAll(r.Body)
		r.Body.Close()
	}
	inner := httptest.NewRequest(r.Method, r.URL.RequestURI(), bytes.NewReader(sent))
	inner.Host, inner.RemoteAddr = "localhost", "127.0.0.1:1" // without tokens, an admin works on the node's machine
	if inner.Header = r.Header.Clone(); broken != nil {
		inner.Body, inner.ContentLength = io.NopCloser(io.MultiReader(inner.Body, iotest.ErrReader(broken))), r.ContentLength
	}
	n := cmp.Or(b.to, b.anyMember()).incarnation.Load()
	if n == nil {
		return nil, errDown
	}
	call := b.now()
	got, err := n.serveHTTP(inner)
	if err != nil {
		got = &httptest.ResponseRecorder{Code: http.StatusGatewayTimeout, Body: new(bytes.Buffer)}
	}
	resp := &http.Response{StatusCode: got.Code, Header: http.Header{}, Body: io.NopCloser(bytes.NewReader(got.Body.Bytes())), ContentLength: int64(got.Body.Len()), Request: r}
	for name, values := range got.Header() {
		resp.Header[http.CanonicalHeaderKey(name)] = values
	}
	if b.record(r, resp, got.Body.Bytes(), interval{call, b.now()}); err != nil {
		return nil, err
	}
	return resp, nil
}

func (b balancer) record(r *http.Request, resp *http.Response, body []byte, during interval) {
	b.journal.Lock()
	defer b.journal.Unlock()
	e := event{interval: during, version: stampOf(resp.Header.Get("ETag")), job: b.job}
	e.ttl, _ = time.ParseDuration(r.URL.Query().Get("ttl")) // "never" is 0
	switch status := resp.StatusCode; {
	case status/100 == 2:
		e.outcome = done
	case status == http.StatusGatewayTimeout, status == http.StatusInternalServerError:
		e.outcome = unknown
	}
	path, ofVersions := strings.CutPrefix(r.URL.Path, "/_versions")
	k, etag := strings.TrimPrefix(path, "/"), r.URL.Query().Get("etag")
	switch reads := r.Method == http.MethodGet || r.Method == http.MethodHead; {
	case ofVersions && reads && etag == "":
		b.recordList(body, during)
	case strings.HasPrefix(k, "_"), strings.HasSuffix(k, ".lock"):
	case resp.Header.Get(apitypes.UnchangedHeader) != "":
	case !reads:
		b.journal.of(k).recordWrite(r, resp.StatusCode, ofVersions, e)
	case resp.StatusCode == http.StatusNotFound && !ofVersions:
		b.journal.of(k).recordRead(event{interval: during})
	case resp.StatusCode == http.StatusOK:
		if e.value = numberOf(resp.Header.Get("Content-Type")); r.Method == http.MethodGet && string(body) != e.value.text() {
			b.fail("%s: the value %d reads as %.40q", k, e.value, body)
		}
		if log := b.journal.of(k); ofVersions {
			log.sights = append(log.sights, sight{during, apitypes.Version{ETag: etag, Type: e.value.contentType()}})
		} else {
			log.recordRead(e)
		}
	}
}

func (b balancer) recordList(body []byte, during interval) {
	var list struct{ Versions []apitypes.Version }
	_ = json.Unmarshal(body, &list) // an error's body has no versions
	for _, v := range list.Versions {
		if strings.HasSuffix(v.Key, ".lock") {
			continue
		}
		log := b.journal.of(v.Key)
		log.sights, log.values[stampOf(v.ETag)] = append(log.sights, sight{during, v}), numberOf(v.Type)
		if v.Current {
			log.recordRead(event{interval: during, value: numberOf(v.Type), version: stampOf(v.ETag)})
		}
	}
}

func (l *keyLog) recordRead(e event) {
	e.outcome = done
	l.reads, l.values[e.version] = append(l.reads, e), e.value
}

func (l *keyLog) recordWrite(r *http.Request, status int, ofVersions bool, e event) {
	named := stampOf(r.URL.Query().Get("etag"))
	switch {
	case ofVersions && r.Method == http.MethodDelete:
		e.version, e.deletes = named, r.URL.Query().Get("current") == "true"
		l.destroys = append(l.destroys, e)
		return
	case ofVersions:
		e.value = l.values[named] // absent for etag=nothing
		if e.takenBack = e.value != absent && (status == http.StatusNotFound || e.outcome == unknown); e.takenBack {
			e.outcome = unknown
		}
	case r.Method == http.MethodPatch:
		e.renews = stampOf(r.Header.Get("If-Match"))
		e.value = l.values[e.renews]
	case r.Method != http.MethodDelete:
		e.value = numberOf(r.Header.Get("Content-Type"))
	}
	if e.outcome != done || e.value == absent {
		e.version = register.Stamp{}
	} else {
		l.values[e.version] = e.value
	}
	l.writes = append(l.writes, e)
}
