package virtual

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing/iotest"
	"time"

	httpclient "github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/feature/quota"
	"github.com/estorajed/estorajed/internal/model/key"
)

func (b balancer) client() httpclient.Client {
	return httpclient.New(httpclient.Config{URL: url.URL{Scheme: "http", Host: "balancer.invalid"}, Transport: b})
}

// An answer is what the clients need of a response. Its status is 0 if none came.
type answer struct {
	status int
	etag   string
}

func (a answer) ok() bool { return a.status/100 == 2 }

// do sends one request, and never repeats it. The target may have a query. header has names and values in turn.
func (b balancer) do(method, target string, body io.Reader, size int, header ...string) answer {
	path, query, _ := strings.Cut(target, "?")
	r := httpclient.Request{Method: method, Path: "/" + path, Header: http.Header{}, Body: body, Size: int64(size)}
	r.Query, _ = url.ParseQuery(query)
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	resp, err := b.client().Do(context.Background(), r)
	if err != nil {
		return answer{}
	}
	resp.Body.Close()
	return answer{resp.StatusCode, resp.Header.Get("ETag")}
}

func (b balancer) ask(method, target string, header ...string) answer {
	return b.do(method, target, nil, 0, header...)
}

func (b balancer) put(method, target string, n number, header ...string) answer {
	return b.do(method, target, strings.NewReader(n.text()), 0, append(header, "Content-Type", n.contentType())...)
}

// shortNumber returns a new number whose value is short.
func (b balancer) shortNumber() number {
	for {
		if n := b.newNumber(); len(n.text()) < 100 {
			return n
		}
	}
}

func (b balancer) readData() {
	for range 5 {
		b.sleep(b.rng.duration(100 * ms))
		b.ask(http.MethodGet, pick(b.rng, dataKeys...))
	}
}

func (b balancer) writeData() { b.change(pick(b.rng, dataKeys...)) }

func (b balancer) change(k string) {
	switch n, draw := b.newNumber(), b.rng.intN(100); {
	case draw < 25:
		b.ask(http.MethodDelete, k)
	case draw < 40:
		b.put(http.MethodPut, k+"?ttl=1s", n)
	case draw < 45:
		b.counts.inc("uploads broken off")
		half := io.MultiReader(strings.NewReader(n.text()[1:]), iotest.ErrReader(errUploadAborted))
		b.do(http.MethodPut, k, half, len(n.text()), "Content-Type", n.contentType())
	case draw < 50: // a key that a restore finds to be created later
		b.put(http.MethodPut, fmt.Sprint(k, n), n)
	default:
		b.put(http.MethodPut, k, n)
	}
}

// holdLease takes a lease of a key that had a plain value before, tries to restore that value, and renews the lease.
// Only restores write the key besides. So they are to blame if the lease is gone before its time.
func (b balancer) holdLease() {
	const ttl = 2 * time.Second
	plain := b.put(http.MethodPut, leaseKey, b.newNumber())
	b.sleep(b.rng.duration(b.profile.thinkTime))
	b.ask(http.MethodDelete, leaseKey)
	target, renewed := fmt.Sprint(leaseKey, "?ttl=", ttl), b.now()
	lease := b.put(http.MethodPut, target, b.shortNumber(), "If-None-Match", "*")
	for renewals := 0; lease.ok() && renewals < 3; renewals++ {
		b.sleep(b.rng.duration(ttl / 4))
		var restore answer
		if plain.ok() && b.rng.chance(300) {
			restore = b.restoreKey(leaseKey, plain.etag)
		}
		due := renewed + ttl
		renewed = b.now()
		switch lease = b.ask(http.MethodPatch, target, "If-Match", lease.etag); {
		case lease.ok() && restore.status/100 == 4:
			b.counts.inc("leases that outlast a restore")
		case (lease.status == http.StatusPreconditionFailed || lease.status == http.StatusNotFound) && b.now() < due:
			b.fail("%s: a restore has replaced a lease that was held until %v", leaseKey, due)
		}
	}
	b.sleep(pick(b.rng, 0, ttl))
}

// restoreKey puts one version back, whatever the key holds.
func (b balancer) restoreKey(k, etag string) answer {
	b.job = &job{} // the journal must know that the value is not new
	return b.ask(http.MethodPost, "_versions/"+k+"?etag="+url.QueryEscape(etag))
}

// saveState is one run of Terraform. It returns the run's ID and the answer to its save, or false unless the run has
// surely saved and ended.
func (b balancer) saveState() (id string, saved answer, ok bool) {
	id = fmt.Sprint("run-", b.tick())
	if b.do("LOCK", stateKey+".lock", strings.NewReader(`{"ID":"`+id+`"}`), 0).ok() {
		b.sleep(b.rng.duration(100 * ms))
		saved = b.put(http.MethodPost, stateKey+"?ID="+id, b.newNumber())
	}
	return id, saved, b.ask("UNLOCK", stateKey+".lock").ok() && saved.ok()
}

func (b balancer) mustSaveState() {
	for range 10 {
		if _, _, ok := b.saveState(); ok {
			return
		}
	}
	b.fail("%s cannot be saved before the first fault", stateKey)
}

// runTerraform saves the state, and then sends a save of a run that has no lock. Restores may come between the two.
func (b balancer) runTerraform() {
	id, saved, ok := b.saveState()
	if !ok {
		return
	}
	event := "late saves refused"
	if b.rng.chance(400) { // 'state push -lock=false' opens the fence, and a restore closes it again
		if !b.push().ok() || !b.restoreKey(stateKey, saved.etag).ok() {
			return
		}
		event += " after a restore"
	}
	b.sleep(b.rng.duration(2 * time.Second))
	switch late := b.put(http.MethodPost, stateKey+"?ID="+pick(b.rng, id, "stalled"), b.newNumber()); {
	case late.ok():
		b.fail("%s is not fenced: a run without the lock has saved it (%s)", stateKey, event)
	case late.status == http.StatusConflict:
		b.counts.inc(event)
	}
}

func (b balancer) push() answer {
	b.job = &job{} // see restoreKey
	sum := md5.Sum([]byte(pushed.text()))
	return b.put(http.MethodPost, stateKey, pushed, "Content-MD5", base64.StdEncoding.EncodeToString(sum[:]))
}

// quotaSlack is how far fullFolder may exceed its quota. A node estimates from its own partitions between two counts,
// and here there are only four.
const quotaSlack = fullQuota / 2

// fillAndJoin fills half of a quota, lets a node join, and offers that node far more than the rest. Nothing frees room
// there, so each acknowledged value counts. There is one upload at a time.
func (b balancer) fillAndJoin() {
	var used int64
	fill := func() answer {
		b.sleep(b.rng.duration(40 * ms))
		k, n := fmt.Sprint(fullFolder, b.rng.intN(4)), b.shortNumber()
		got := b.put(http.MethodPut, k, n)
		if got.ok() {
			used += quota.Cost(key.Key(k), int64(len(n.text())))
		}
		return got
	}
	for used < fullQuota/2 && b.loading() {
		fill()
	}
	b.sleep(b.rng.duration(2 * time.Second))
	joined := b.join()
	b.sleep(b.rng.duration(time.Second))
	for refusals := 0; b.loading() && used <= fullQuota+quotaSlack; {
		if b.to = joined; refusals > 5 { // from now on, try each node, also after its restarts
			b.to = nil
			b.sleep(b.rng.duration(time.Second))
		}
		switch got := fill(); {
		case b.to == nil:
		case got.ok():
			b.counts.inc("quota: admitted at the new node")
		case got.status == http.StatusRequestEntityTooLarge:
			b.counts.inc("quota: refused at the new node")
			refusals++
		}
	}
	if used > fullQuota+quotaSlack {
		b.fail("%s has taken %d bytes, but its quota is %d", fullFolder, used, fullQuota)
	}
}
