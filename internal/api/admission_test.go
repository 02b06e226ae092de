package api

import (
	"context"
	"io"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
)

func TestExcessRequestsGet429(t *testing.T) {
	entered, release := make(chan bool), make(chan bool)
	keys := &memKeys{beforeRead: func(context.Context) error { entered <- true; <-release; return nil }}
	c := testConfig(keys, nil)
	c.Limits.InFlight, c.Limits.AdmitTimeout = 1, 20*time.Millisecond
	s := newTestServer(t, c)
	first := make(chan int)
	go func() { first <- callHandler(s, "GET", "/k", nil, nil).Code }()
	<-entered
	began := time.Now()
	r := callHandler(s, "GET", "/k", nil, nil)
	if r.Code != 429 || r.Header().Get("Retry-After") != "1" {
		t.Errorf("request over the limit = %d, Retry-After %q; want 429 and 1", r.Code, r.Header().Get("Retry-After"))
	}
	if took := time.Since(began); took < c.Limits.AdmitTimeout {
		t.Errorf("the request was refused after only %v; want it to wait AdmitTimeout for a free slot", took)
	}
	if r := callHandler(s, "GET", "/_health", nil, nil); r.Code != 200 {
		t.Errorf("/_health under overload = %d, want 200", r.Code)
	}
	close(release)
	if code := <-first; code != 404 {
		t.Errorf("the admitted request = %d, want 404", code)
	}
	go func() { <-entered }()
	if r := callHandler(s, "GET", "/k", nil, nil); r.Code != 404 {
		t.Errorf("request after the overload = %d, want 404", r.Code)
	}
}

func TestConcurrentRefusalsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release, written := make(chan bool), make(chan bool)
		var refused atomic.Int64
		keys := &memKeys{beforeRead: func(context.Context) error { <-release; return nil }}
		c := testConfig(keys, nil)
		c.Limits.InFlight, c.Limits.Refusals = 1, 2
		c.Events.Rejected = func(context.Context, string) { refused.Add(1); <-written }
		s := newTestServer(t, c)
		codes := make(chan int, 8)
		for range cap(codes) {
			go func() { codes <- callHandler(s, "GET", "/k", nil, nil).Code }()
		}
		time.Sleep(time.Minute)
		for want := int64(c.Limits.Refusals); want <= 4; want++ {
			if synctest.Wait(); refused.Load() != want {
				t.Fatalf("%d refusals have started, want %d", refused.Load(), want)
			}
			written <- true
		}
		synctest.Wait()
		close(release) // requests that have not been refused yet are served
		close(written)
		got := map[int]int{}
		for range cap(codes) {
			got[<-codes]++
		}
		if got[404] < 1 || got[429] < 5 || got[404]+got[429] != cap(codes) {
			t.Errorf("responses by status: %v; want at least one 404, at least five 429, and nothing else", got)
		}
	})
}

// A client that sends or fetches a long value over a slow link can block only other transfers of long values.
func TestLongValuesDoNotBlockShortRequests(t *testing.T) {
	keys := &memKeys{}
	c := testConfig(keys, nil)
	c.Limits.InFlight, c.Limits.Transfers, c.Limits.AdmitTimeout = 1, 1, 20*time.Millisecond
	s := newTestServer(t, c)
	for _, length := range []int64{register.InlineMax + 1, -1} {
		pr, pw := io.Pipe()
		uploaded := make(chan int)
		go func() {
			r := httptest.NewRequest("PUT", "/slow", pr)
			r.ContentLength = length
			w := httptest.NewRecorder()
			s.ServeHTTP(w, r)
			uploaded <- w.Code
		}()
		if _, err := pw.Write(make([]byte, 10)); err != nil {
			t.Fatal(err)
		}
		if r := callHandler(s, "GET", "/k", nil, nil); r.Code != 404 {
			t.Errorf("a read during a slow upload = %d, want 404", r.Code)
		}
		if r := callHandler(s, "PUT", "/k", nil, strings.NewReader(strings.Repeat("x", register.InlineMax+1))); r.Code != 429 {
			t.Errorf("a second upload = %d, want 429", r.Code)
		}
		if _, err := pw.Write(make([]byte, register.InlineMax-9)); err != nil {
			t.Fatal(err)
		}
		pw.Close()
		if code := <-uploaded; code > 201 {
			t.Errorf("the slow upload = %d, want 200 or 201", code)
		}
	}
	if r := callHandler(s, "GET", "/slow", nil, nil); r.Code != 200 || r.Body.Len() != register.InlineMax+1 {
		t.Errorf("GET of the uploaded value = %d, %d bytes; want 200 and the whole value", r.Code, r.Body.Len())
	}
	s.transfers <- struct{}{} // take the only transfer slot, as another client's download would
	if r := callHandler(s, "GET", "/slow", nil, nil); r.Code != 429 || r.Header().Get("Etag") != "" {
		t.Errorf("download over the limit = %d, ETag %q; want 429 and no ETag", r.Code, r.Header().Get("Etag"))
	}
	if r := callHandler(s, "GET", "/k", nil, nil); r.Code != 404 {
		t.Errorf("a read during a download = %d, want 404", r.Code)
	}
}

func TestExcessRequestWaitsForAdmission(t *testing.T) {
	entered, release := make(chan bool), make(chan bool)
	keys := &memKeys{beforeRead: func(context.Context) error { entered <- true; <-release; return nil }}
	c := testConfig(keys, nil)
	c.Limits.InFlight, c.Limits.AdmitTimeout = 1, time.Minute
	s := newTestServer(t, c)
	codes := make(chan int)
	for range 2 {
		go func() { codes <- callHandler(s, "GET", "/k", nil, nil).Code }()
	}
	for range 2 {
		<-entered
		release <- true
	}
	for range 2 {
		if code := <-codes; code != 404 {
			t.Errorf("one of two concurrent requests = %d, want 404", code)
		}
	}
}
