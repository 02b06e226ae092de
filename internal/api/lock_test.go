package api

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/feature/tfstate"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/register"
)

const (
	alice = `{"ID":"a","Who":"alice@<here>"}`
	bob   = `{"ID":"b","Who":"bob"}`
)

func TestLockHasOneHolder(t *testing.T) {
	keys := &memKeys{}
	addr := startServer(t, testConfig(keys, nil))
	for _, step := range []struct {
		request, body string
		header        []string
		status        int
		holder        string
	}{
		{"UNLOCK /l", alice, nil, 200, ""},
		{"LOCK /l", "", nil, 400, ""},
		{"LOCK /l", `{"Who":"nobody"}`, nil, 400, ""},
		{"LOCK /l", `<?xml version="1.0"?><lockinfo xmlns="DAV:"/>`, nil, 400, ""},
		{"LOCK /l", alice, []string{"Content-MD5", "1B2M2Y8AsgTpgAmY7PhCfg=="}, 400, ""},
		{"LOCK /l", alice, []string{"If-Match", "*"}, 400, ""},
		{"LOCK /l", alice + strings.Repeat(" ", tfstate.HolderBytesMax), nil, 413, ""},
		{"LOCK /l?ttl=1h", alice, nil, 400, ""},
		{"LOCK /l", alice, nil, 200, alice},
		{"LOCK /l", alice, nil, 200, alice},
		{"LOCK /l", bob, nil, 423, alice},
		{"POST /state?ID=a", "state", nil, 201, alice},
		{"POST /state?ID=a&id=b", "state", nil, 400, alice},
		{"DELETE /l?ID=a", "", nil, 400, alice},
		{"UNLOCK /l", bob, nil, 423, alice},
		{"UNLOCK /l", "b", nil, 423, alice},
		{"UNLOCK /l?ID=b", "", nil, 423, alice},
		{"UNLOCK /l?ID=b", alice, nil, 400, alice},
		{"UNLOCK /l?ID=", "", nil, 400, alice},
		{"UNLOCK /l", "{}", nil, 400, alice},
		{"UNLOCK /l", "\n", nil, 400, alice},
		{"UNLOCK /l", "", []string{"Lock-Token", "<urn:uuid:a>"}, 400, alice},
		{"UNLOCK /l", alice, nil, 200, ""},
		{"LOCK /l", bob, nil, 200, bob},
		{"UNLOCK /l", `{"ID":"b","Who":""}`, nil, 200, ""}, // OpenTofu's force-unlock
		{"LOCK /l", bob, nil, 200, bob},
		{"UNLOCK /l", "b\n", nil, 200, ""},
		{"LOCK /l", bob, nil, 200, bob},
		{"UNLOCK /l", "", nil, 200, ""}, // Terraform's
	} {
		method, path, _ := strings.Cut(step.request, " ")
		r := doRequest(t, addr, method, path, headers(step.header...), step.body)
		if holder, _ := keys.get("l"); r.StatusCode != step.status || holder != step.holder || step.status == 423 && r.body != holder {
			t.Fatalf("%s %.40q = %d %s, and %q holds the lock; want %d and %q", step.request, step.body, r.StatusCode, r.body, holder, step.status, step.holder)
		}
	}
}

func TestLocksLeaveOtherValuesAlone(t *testing.T) {
	keys := &memKeys{}
	s := newTestServer(t, testConfig(keys, nil))
	for _, tc := range []struct{ value, mediaType string }{{`{"version":4}`, "application/json"}, {alice, "application/json"}, {"", ""}, {"text", apitypes.LockType}} {
		callHandler(s, "PUT", "/k", headers("Content-Type", tc.mediaType), strings.NewReader(tc.value))
		for _, request := range [][2]string{{"LOCK", alice}, {"UNLOCK", alice}, {"UNLOCK", ""}} {
			r := callHandler(s, request[0], "/k", nil, strings.NewReader(request[1]))
			var body struct{ Error, ID string }
			err := json.Unmarshal(r.Body.Bytes(), &body)
			if value, ok := keys.get("k"); r.Code != 409 || err != nil || body.Error == "" || !strings.Contains(body.ID, "not a lock") || !ok || value != tc.value {
				t.Errorf("%q on %+v = %d %s, and left %q", request, tc, r.Code, r.Body, value)
			}
		}
	}
}

func TestLockOutlivesTheExpiryOfItsPrefix(t *testing.T) {
	keys := &memKeys{}
	s := newTestServer(t, ttlConfig(t, keys))
	for _, request := range [][2]string{{"LOCK", alice}, {"PATCH", ""}, {"PUT", alice}} {
		callHandler(s, request[0], "/cache/l", headers("Content-Type", apitypes.LockType), strings.NewReader(request[1]))
		if record := keys.values["cache/l"].record; !record.Present() || record.Deadline() != 0 {
			t.Errorf("after %s, the lock is %+v", request[0], record)
		}
	}
}

func TestLockLosesARaceBetweenItsReadAndItsWrite(t *testing.T) {
	for _, tc := range []struct{ holder, method, body string }{{"", "LOCK", alice}, {alice, "UNLOCK", alice}, {alice, "UNLOCK", ""}} {
		keys := &memKeys{}
		s := newTestServer(t, testConfig(keys, nil))
		callHandler(s, "LOCK", "/l", nil, strings.NewReader(tc.holder))
		keys.beforeWrite = func(context.Context) error {
			keys.beforeWrite = nil
			callHandler(s, "UNLOCK", "/l", nil, nil)
			callHandler(s, "LOCK", "/l", nil, strings.NewReader(bob))
			return nil
		}
		r := callHandler(s, tc.method, "/l", nil, strings.NewReader(tc.body))
		if holder, _ := keys.get("l"); r.Code != 423 || holder != bob {
			t.Errorf("%+v = %d, and %q holds the lock", tc, r.Code, holder)
		}
	}
}

func TestRepeatSettlesAnUnknownOutcomeOfALock(t *testing.T) {
	for _, isApplied := range []bool{false, true} {
		keys := &memKeys{}
		s := newTestServer(t, testConfig(keys, nil))
		for _, step := range [][2]string{{"LOCK", alice}, {"UNLOCK", ""}} {
			send := func() int { return callHandler(s, step[0], "/l", nil, strings.NewReader(alice)).Code }
			keys.beforeWrite = func(context.Context) error {
				if keys.beforeWrite = nil; isApplied {
					send()
				}
				return &register.UnknownError{Cause: register.ErrPrecondition}
			}
			first, second := send(), send()
			if holder, _ := keys.get("l"); first != 504 || second != 200 || holder != step[1] {
				t.Errorf("%s (applied: %v) = %d and %d, and %q holds the lock", step[0], isApplied, first, second, holder)
			}
		}
	}
}

func checkOnlyAnEmptyBodyForces(t *testing.T, body string) {
	if id, err := unlockID([]byte(body), nil); (id == "" && err == nil) != (body == "") {
		t.Fatalf("unlockID(%q) = %q, %v", body, id, err)
	}
}

func TestOnlyAnEmptyBodyForcesALock(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	parts := []string{"{", "}", `"ID"`, ":", `"`, "a", "null", " ", "<", `{"ID":`}
	for range 5000 {
		var body strings.Builder
		for range random.IntN(6) {
			fmt.Fprint(&body, parts[random.IntN(len(parts))])
		}
		checkOnlyAnEmptyBodyForces(t, body.String())
	}
}

func FuzzUnlockID(f *testing.F) {
	f.Add(alice)
	f.Fuzz(checkOnlyAnEmptyBodyForces)
}
