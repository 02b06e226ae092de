package harness

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"
)

// A liar is an in-memory store that a test can make lose or corrupt values.
type liar struct {
	*httptest.Server

	mu     sync.Mutex // guards the fields below
	values map[string]string
	fails  int // if n > 0, every n-th write gets status 500, whether or not it was applied
	writes int
}

func newLiar(t *testing.T) *liar {
	l := &liar{values: map[string]string{}}
	l.Server = httptest.NewServer(l)
	t.Cleanup(l.Close)
	return l
}

func (l *liar) Address() string { return strings.TrimPrefix(l.URL, "http://") }

func (l *liar) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // a body that ends early is stored as it is
	l.mu.Lock()
	defer l.mu.Unlock()
	key := r.URL.Path
	old, found := l.values[key]
	if r.Method == http.MethodGet {
		if !found {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, old)
		return
	}
	l.writes++
	failed := l.fails > 0 && l.writes%l.fails == 0
	switch {
	case failed && l.writes%2 == 0: // this failed write is not applied
	case r.Method == http.MethodDelete:
		delete(l.values, key)
	default:
		l.values[key] = string(body)
	}
	switch {
	case failed:
		w.WriteHeader(http.StatusInternalServerError)
	case r.Method == http.MethodDelete:
		w.WriteHeader(http.StatusNoContent)
	case !found:
		w.WriteHeader(http.StatusCreated)
	}
}

func TestLedgerClientDetectsLostWrites(t *testing.T) {
	for _, tc := range []struct {
		name  string
		fails int
		lie   func(l *liar, key string)
		want  string
	}{
		{"no fault", 0, func(*liar, string) {}, ""},
		{"writes that failed", 3, func(*liar, string) {}, ""},
		{"a lost key", 0, func(l *liar, key string) { delete(l.values, key) }, "an acknowledged write is lost"},
		{"a truncated value", 0, func(l *liar, key string) { l.values[key] = l.values[key][:len(l.values[key])-1] }, "torn"},
		{"lost keys and failed writes", 3, func(l *liar, _ string) { clear(l.values) }, "an acknowledged write is lost"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			l := newLiar(t)
			l.fails = tc.fails
			ctx, cancel := context.WithCancel(t.Context())
			told := map[Result]int{}
			k := NewLedgerClient([]Server{l, l}, "cold/", 50, RequestPatience, rand.New(rand.NewPCG(1, 0)), func(r Request) {
				if told[r.Result]++; told[OK] == 300 {
					cancel()
				}
			})
			if err := k.Work(ctx, time.Microsecond, time.Microsecond); err != nil {
				t.Fatal(err)
			}
			if k.Keys() < 20 || (told[Unknown] > 0) != (tc.fails > 0) {
				t.Errorf("%d keys, results %v; want at least 20 keys, and unknown outcomes exactly if writes fail", k.Keys(), told)
			}
			l.mu.Lock()
			for key := range l.values {
				tc.lie(l, key)
				break
			}
			l.mu.Unlock()
			err := k.Audit(t.Context(), l)
			if tc.want == "" && err != nil || tc.want != "" && (err == nil || !strings.Contains(err.Error(), tc.want)) {
				t.Errorf("Audit returned %v, want %q", err, tc.want)
			}
		})
	}
}

func TestUntouched(t *testing.T) {
	for _, tc := range []struct {
		body string
		want bool
	}{
		{`{"error":"no quorum for partition 1: 1 of 3 replicas answered (node_1 not reached); nothing was written","trace_id":""}`, true},
		{`{"error":"outcome unknown: too few of the 3 replicas confirmed the write: prepare at n1: n1 is down for 10ms: nothing was heard of it for 700ms"}`, false},
		{`{"error":"outcome unknown: too few of the 3 replicas confirmed the write: accept at n1: it is full; nothing was begun"}`, false},
		{`{"error":"no node gave an answer; the outcome of a write is unknown: read the key before writing again"}`, false},
	} {
		if got := (Answer{Body: []byte(tc.body)}).Untouched(); got != tc.want {
			t.Errorf("Untouched() = %v, want %v for %s", got, tc.want, tc.body)
		}
	}
}
