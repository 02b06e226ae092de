package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
)

// A faultyStore is an in-memory store in which a test can drop or corrupt values.
type faultyStore struct {
	*httptest.Server

	mu        sync.Mutex // guards the fields below
	values    map[string]string
	failOneIn int // if set to n > 0, every n-th write gets status 500, whether or not it was applied
	writes    int
	editList  func(keys []string) []string // if not nil, it falsifies lists
}

func newFaultyStore(t *testing.T) *faultyStore {
	s := &faultyStore{values: map[string]string{}}
	s.Server = httptest.NewServer(s)
	t.Cleanup(s.Close)
	return s
}

func (s *faultyStore) Address() string { return strings.TrimPrefix(s.URL, "http://") }

func (s *faultyStore) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // a body that ends early is stored as it is
	s.mu.Lock()
	defer s.mu.Unlock()
	key := r.URL.Path
	if key == "/_keys" {
		s.list(w)
		return
	}
	old, found := s.values[key]
	if r.Method == http.MethodGet {
		if !found {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, old)
		return
	}
	s.writes++
	failed := s.failOneIn > 0 && s.writes%s.failOneIn == 0
	switch {
	case failed && s.writes%2 == 0: // this failed write is not applied
	case r.Method == http.MethodDelete:
		delete(s.values, key)
	default:
		s.values[key] = string(body)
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

func (s *faultyStore) list(w io.Writer) {
	keys := slices.Sorted(maps.Keys(s.values))
	if s.editList != nil {
		keys = s.editList(keys)
	}
	var page struct{ Keys []apitypes.ListEntry }
	for _, key := range keys {
		page.Keys = append(page.Keys, apitypes.ListEntry{Key: key[1:]})
	}
	_ = json.NewEncoder(w).Encode(page)
}

func TestLedgerClientDetectsWrongLists(t *testing.T) {
	for want, edit := range map[string]func([]string) []string{
		"":                   nil,
		": false":            func(keys []string) []string { return keys[1:] },
		"out of order":       func(keys []string) []string { return append(keys, keys[0]) },
		"no client wrote it": func(keys []string) []string { return append(keys, "/cold/x") },
	} {
		s := newFaultyStore(t)
		ctx, cancel := context.WithCancel(t.Context())
		requests := 0
		lc := NewLedgerClient([]Server{s}, "cold/", 50, RequestTimeout, rand.New(rand.NewPCG(1, 0)), func(Request) {
			if requests++; requests == 200 {
				cancel()
			}
		})
		lc.Lists = true
		if err := lc.Run(ctx, time.Microsecond, time.Microsecond); err != nil {
			t.Fatal(err)
		}
		s.mu.Lock()
		s.editList = edit
		s.mu.Unlock()
		if err := lc.Audit(t.Context(), s); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("Audit returned %v, want %q", err, want)
		}
	}
}

func TestLedgerClientDetectsLostWrites(t *testing.T) {
	for _, tc := range []struct {
		name      string
		failOneIn int
		tamper    func(s *faultyStore, key string)
		want      string
	}{
		{"no fault", 0, func(*faultyStore, string) {}, ""},
		{"writes that failed", 3, func(*faultyStore, string) {}, ""},
		{"a lost key", 0, func(s *faultyStore, key string) { delete(s.values, key) }, "an acknowledged write is lost"},
		{"a truncated value", 0, func(s *faultyStore, key string) { s.values[key] = s.values[key][:len(s.values[key])-1] }, "torn"},
		{"lost keys and failed writes", 3, func(s *faultyStore, _ string) { clear(s.values) }, "an acknowledged write is lost"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := newFaultyStore(t)
			s.failOneIn = tc.failOneIn
			ctx, cancel := context.WithCancel(t.Context())
			results := map[Result]int{}
			lc := NewLedgerClient([]Server{s, s}, "cold/", 50, RequestTimeout, rand.New(rand.NewPCG(1, 0)), func(r Request) {
				if results[r.Result]++; results[OK] == 300 {
					cancel()
				}
			})
			if err := lc.Run(ctx, time.Microsecond, time.Microsecond); err != nil {
				t.Fatal(err)
			}
			if lc.Keys() < 20 || (results[Unknown] > 0) != (tc.failOneIn > 0) {
				t.Errorf("%d keys, results %v; want at least 20 keys, and unknown outcomes exactly if writes fail", lc.Keys(), results)
			}
			s.mu.Lock()
			for key := range s.values {
				tc.tamper(s, key)
				break
			}
			s.mu.Unlock()
			err := lc.Audit(t.Context(), s)
			if tc.want == "" && err != nil || tc.want != "" && (err == nil || !strings.Contains(err.Error(), tc.want)) {
				t.Errorf("Audit returned %v, want %q", err, tc.want)
			}
		})
	}
}

func TestNothingChanged(t *testing.T) {
	for _, tc := range []struct {
		body string
		want bool
	}{
		{`{"error":"no quorum for partition 1: 1 of 3 replicas answered (node_1 not reached); nothing was written","trace_id":""}`, true},
		{`{"error":"outcome unknown: too few of the 3 replicas confirmed the write: prepare at n1: n1 is down for 10ms: nothing was heard of it for 700ms"}`, false},
		{`{"error":"outcome unknown: too few of the 3 replicas confirmed the write: accept at n1: it is full; nothing was begun"}`, false},
		{`{"error":"no node gave an answer; the outcome of a write is unknown; the write may still land, even after a read: repeat it with the same If-Match or If-None-Match until the answer is definite"}`, false},
	} {
		if got := (Response{Body: []byte(tc.body)}).NothingChanged(); got != tc.want {
			t.Errorf("NothingChanged() = %v, want %v for %s", got, tc.want, tc.body)
		}
	}
}
