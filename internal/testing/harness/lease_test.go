package harness

import (
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
)

func TestHoldersMustFollowTheirTokens(t *testing.T) {
	held := func(token register.Time, from, until int64) hold {
		return hold{register.Stamp{Time: token}, time.Unix(from, 0), time.Unix(until, 0)}
	}
	for _, tc := range []struct {
		name  string
		holds []hold
		ok    bool
	}{
		{"one after the other", []hold{held(2, 5, 7), held(1, 1, 5)}, true},
		{"an answer that came after its lease", []hold{held(1, 9, 2), held(2, 3, 4)}, true},
		{"two holders overlap", []hold{held(1, 1, 5), held(2, 4, 7)}, false},
		{"a token shrinks", []hold{held(2, 1, 2), held(1, 3, 4)}, false},
		{"a token repeats", []hold{held(1, 1, 2), held(1, 3, 4)}, false},
	} {
		if _, err := (&Lock{holds: tc.holds}).CheckHolders(); (err == nil) != tc.ok {
			t.Errorf("%s: %v", tc.name, err)
		}
	}
}

type serverAt string

func (s serverAt) Address() string { return string(s) }

func TestKeysThatEndEarlyAreNoticed(t *testing.T) {
	forgetful := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if w.Header().Set("ETag", `"1-1"`); r.Method != http.MethodPut {
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	defer forgetful.Close()
	server := serverAt(forgetful.Listener.Addr().String())
	l := &Lock{Key: "lock", OnRequest: func(Request) {}, witnesses: []string{"w"}}
	if err := l.Contend(t.Context(), server, rand.New(rand.NewPCG(1, 1))); err == nil || !strings.Contains(err.Error(), "early") {
		t.Errorf("the contender: %v", err)
	}
	if _, err := l.CheckWitnesses(t.Context(), NewClient(server, 0)); err == nil || !strings.Contains(err.Error(), "before its ttl") {
		t.Errorf("the witnesses: %v", err)
	}
}
