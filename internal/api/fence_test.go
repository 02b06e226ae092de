package api

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/feature/tfstate"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

func stateJSON(serial int) string { return fmt.Sprintf(`{"version":4,"serial":%d}`, serial) }

// playFence sends requests such as "LOCK a" and "save a 3 409": the holder, the serial and the status. A save that is
// refused must leave the state as it was.
func playFence(t *testing.T, s *Server, keys *memKeys, script string) {
	t.Helper()
	for step := range strings.SplitSeq(script, "; ") {
		var verb, id string
		var serial, status int
		_, _ = fmt.Sscan(step, &verb, &id, &serial, &status)
		holder := fmt.Sprintf(`{"ID":%q}`, id)
		if strings.HasPrefix(id, "apply") {
			holder = fmt.Sprintf(`{"ID":%q,"Operation":"OperationTypeApply"}`, id)
		}
		switch verb {
		case "LOCK", "UNLOCK":
			callHandler(s, verb, "/s.lock", nil, strings.NewReader(holder))
		case "purge":
			delete(keys.values, "s.lock")
		case "unlocked":
			callHandler(s, "POST", "/s", headers("Content-Type", "application/json", "Content-MD5", md5Of(stateJSON(serial))), strings.NewReader(stateJSON(serial)))
		case "plain":
			callHandler(s, "PUT", "/"+id, nil, strings.NewReader(stateJSON(serial)))
		default:
			want, _ := keys.get("s")
			if status < 300 {
				want = stateJSON(serial)
			}
			r := callHandler(s, "POST", "/s?ID="+id, nil, strings.NewReader(stateJSON(serial)))
			if got, _ := keys.get("s"); r.Code != status || got != want {
				t.Errorf("%s = %d %s, and the state is %s", step, r.Code, r.Body, got)
			}
		}
	}
}

func TestLockFencesTheState(t *testing.T) {
	const twoRuns = "LOCK a; save a 1 201; save a 2 200; UNLOCK a; LOCK b; save b 3 200; "
	for name, script := range map[string]string{
		"another run holds the lock":            twoRuns + "save a 4 409",
		"both runs have ended":                  twoRuns + "UNLOCK b; purge; save a 2 409; save b 3 409",
		"a run repeats and overtakes its saves": twoRuns + "save b 3 200; save b 5 200; save b 4 409",
		"a new holder may lower the serial":     twoRuns + "UNLOCK b; LOCK push; save push 1 200",
		"a save follows its late LOCK":          twoRuns + "UNLOCK b; LOCK push; save push 1 200; UNLOCK push; LOCK a; save a 2 409",
		"so does that of a run that failed":     twoRuns + "UNLOCK b; LOCK apply; save apply 3 409; save apply 4 200",
		"an ID may be used again":               twoRuns + "UNLOCK b; LOCK a; save a 4 200",
		"the lock lives elsewhere":              "save a 2 201; save b 1 200; save a 1 200",
		"the lock's key holds another value":    "plain s.lock 1; save a 1 201; save b 2 200",
		"the lock has moved":                    twoRuns + "UNLOCK b; save c 4 409; unlocked s 4; save c 5 200; save d 1 200",
		"a run has saved without a lock":        twoRuns + "UNLOCK b; purge; unlocked s 4; save a 2 409; LOCK c; save c 5 200",
		"the first run has lost its lock":       "LOCK a; UNLOCK a; save a 1 409",
		"an earlier release took the last save": "LOCK a; UNLOCK a; LOCK b; plain s 2; UNLOCK b; save a 1 409",
	} {
		t.Run(name, func(t *testing.T) {
			keys := &memKeys{}
			playFence(t, newTestServer(t, testConfig(keys, nil)), keys, script)
		})
	}
}

func TestSaveThatStallsAfterItsCheckUndoesNothing(t *testing.T) {
	for _, before := range []string{"LOCK a", "LOCK a; save a 1 201; UNLOCK a; LOCK a", "purge"} {
		for _, padding := range []int{0, register.InlineMax} {
			keys := &memKeys{}
			s := newTestServer(t, testConfig(keys, nil))
			playFence(t, s, keys, before)
			keys.afterBody = func() error {
				keys.afterBody = nil
				playFence(t, s, keys, "UNLOCK a; LOCK b")
				callHandler(s, "POST", "/s?ID=b", nil, strings.NewReader(stateJSON(2)))
				return nil
			}
			r := callHandler(s, "POST", "/s?ID=a", nil, strings.NewReader(stateJSON(7)+strings.Repeat(" ", padding)))
			if got, _ := keys.get("s"); r.Code != http.StatusConflict || got != stateJSON(2) {
				t.Errorf("after %q, with %d more bytes: %d %s, and the state is %.30s", before, padding, r.Code, r.Body, got)
			}
		}
	}
}

func TestLockThatIsLostDuringAnUploadRefusesTheSave(t *testing.T) {
	keys := &memKeys{}
	s := newTestServer(t, testConfig(keys, nil))
	playFence(t, s, keys, "LOCK a; save a 1 201")
	keys.beforeWrite = func(context.Context) error {
		keys.beforeWrite = nil
		playFence(t, s, keys, "UNLOCK a; LOCK apply")
		return nil
	}
	if r := callHandler(s, "POST", "/s?ID=a", nil, strings.NewReader(stateJSON(2)+strings.Repeat(" ", 2*register.InlineMax))); r.Code != 409 {
		t.Errorf("the save = %d", r.Code)
	}
	playFence(t, s, keys, "save apply 2 200")
}

func TestFencedSaveKeepsConditionsAndLongValues(t *testing.T) {
	keys := &memKeys{}
	s := newTestServer(t, testConfig(keys, nil))
	playFence(t, s, keys, "LOCK a; save a 1 201")
	long := stateJSON(2) + strings.Repeat(" ", 3*register.InlineMax)
	if r := callHandler(s, "POST", "/s?ID=a", headers("If-None-Match", "*"), strings.NewReader(stateJSON(2))); r.Code != 412 {
		t.Errorf("a save whose condition fails = %d", r.Code)
	}
	for _, k := range []string{"s", strings.Repeat("s", key.Max)} {
		r := callHandler(s, "POST", "/"+k+"?ID=a", nil, strings.NewReader(long))
		if got, _ := keys.get(key.Key(k)); r.Code > 201 || got != long {
			t.Errorf("a long save = %d %s, and stored %d bytes", r.Code, r.Body, len(got))
		}
	}
}

func TestForcedUnlockIsReported(t *testing.T) {
	for body, want := range map[string]string{alice: "", "": "a", `{"ID":"a","Who":""}`: "a", "a": "a", "b": ""} {
		var got string
		c := testConfig(&memKeys{}, nil)
		c.Events.ForcedUnlock = func(_ context.Context, id, _, _ string) { got = id }
		s := newTestServer(t, c)
		callHandler(s, "LOCK", "/l", nil, strings.NewReader(alice))
		if callHandler(s, "UNLOCK", "/l", nil, strings.NewReader(body)); got != want {
			t.Errorf("UNLOCK %q reported %q, want %q", body, got, want)
		}
	}
}

func TestLockByAnotherMethodIsRefused(t *testing.T) {
	const lock = `{"ID":"1","Operation":"OperationTypeApply","Info":"","Who":"a@b","Version":"1.11.4","Created":"2030-01-01T00:00:00Z","Path":""}`
	keys := &memKeys{}
	s := newTestServer(t, testConfig(keys, nil))
	send := func(method, body string) (int, string) {
		r := callHandler(s, method, "/l", headers("Content-Type", "application/json", "Content-MD5", md5Of(body)), strings.NewReader(body))
		return r.Code, r.Body.String()
	}
	for _, body := range []string{alice, `{"Zone":"",` + lock[1:], "[1]", "text"} {
		code, _ := send(http.MethodPost, body)
		if got, _ := keys.get("l"); code > 201 || got != body {
			t.Errorf("POST %s = %d, and stored %q", body, code, got)
		}
	}
	for _, method := range []string{"POST", "PUT"} {
		code, text := send(method, lock)
		if got, _ := keys.get("l"); code != 409 || !strings.Contains(tfstate.HolderOf([]byte(text)).ID, "remove lock_method") || got != "text" {
			t.Errorf("%s of a lock = %d %s, and left %q", method, code, text, got)
		}
	}
	delete(keys.values, "l")
	for holder, want := range map[string]int{bob: 423, lock: 200} {
		callHandler(s, "UNLOCK", "/l", nil, nil)
		callHandler(s, "LOCK", "/l", nil, strings.NewReader(holder))
		code, _ := send(http.MethodDelete, lock)
		if _, held := keys.get("l"); code != want || held != (want == 423) {
			t.Errorf("DELETE with a lock's JSON = %d, want %d; the lock is held: %v", code, want, held)
		}
	}
}

func md5Of(text string) string {
	sum := md5.Sum([]byte(text))
	return base64.StdEncoding.EncodeToString(sum[:])
}

func TestRefusedSaveNamesTheHolderOnlyToThoseWhoMayReadTheLock(t *testing.T) {
	events := new(eventRecorder)
	c, bearer := configWithTokens(t, events,
		token.Token{Name: "team", Read: token.Prefixes{"s"}, Write: token.Prefixes{"s"}}, token.Token{Name: "blind", Write: token.Prefixes{"s"}})
	s := newTestServer(t, c)
	callHandler(s, "LOCK", "/s.lock", bearer["team"], strings.NewReader(bob))
	for name, header := range bearer {
		r := callHandler(s, "POST", "/s?ID=a", header, strings.NewReader(stateJSON(1)))
		if r.Code != 409 || strings.Contains(r.Body.String(), "bob") != (name == "team") {
			t.Errorf("%s got %d %s", name, r.Code, r.Body)
		}
	}
	if logged := fmt.Sprint(events.failed); len(events.failed) != 2 || strings.Contains(logged, "bob") {
		t.Errorf("the log gets %s", logged)
	}
}
