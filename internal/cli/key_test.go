package cli

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/cli/archive"
)

// inTurn serves the key k with one handler after the other, and repeats the last. It counts those requests.
func inTurn(t *testing.T, handlers ...http.HandlerFunc) (port int, requests *atomic.Int64) {
	requests = new(atomic.Int64)
	return startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/k" {
			w.Header().Set("Connection", "close") // or Go repeats a read by itself
			http.NotFound(w, r)
			return
		}
		handlers[min(int(requests.Add(1)), len(handlers))-1](w, r)
	})), requests
}

// serveValue announces one value, and sends another.
func serveValue(announced, sent string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		sum := sha256.Sum256([]byte(announced))
		w.Header().Set("Repr-Digest", "sha-256=:"+base64.StdEncoding.EncodeToString(sum[:])+":")
		w.Header().Set("Content-Length", fmt.Sprint(len(announced)))
		io.WriteString(w, sent)
	}
}

func TestGetPassesOnOnlyAWholeValue(t *testing.T) {
	for name, tc := range map[string]struct {
		answers []http.HandlerFunc
		code    int
	}{
		"cut, then shorter": {[]http.HandlerFunc{serveValue("a longer value", "a longer"), serveValue("new", "new")}, exitSuccess},
		"always cut":        {[]http.HandlerFunc{serveValue("new", "ne")}, exitFailure},
		"altered":           {[]http.HandlerFunc{serveValue("new", "now")}, exitFailure},
		"no checksum":       {[]http.HandlerFunc{respond(200, "new")}, exitFailure},
		"absent":            {[]http.HandlerFunc{respond(404, "")}, exitAbsent},
		"a foreign 404":     {[]http.HandlerFunc{http.NotFound}, exitFailure},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			folder := t.TempDir()
			file, link := filepath.Join(folder, "file"), filepath.Join(folder, "link")
			if os.WriteFile(file, []byte("old"), 0o700) != nil || os.Symlink("file", link) != nil {
				t.Fatal("cannot make the files")
			}
			printed, kept := "", "old"
			if tc.code == exitSuccess {
				printed, kept = "new", "new"
			}
			port, _ := inTurn(t, tc.answers...)
			if code, out, errs := runCommand(t, port, "get", "k"); code != tc.code || out != printed {
				t.Errorf("to standard output: %d, %q, %s", code, out, errs)
			}
			port, _ = inTurn(t, tc.answers...)
			code, _, errs := runCommand(t, port, "get", "k", link)
			text, _ := os.ReadFile(file)
			info, _ := os.Stat(file)
			if entries, _ := os.ReadDir(folder); code != tc.code || string(text) != kept || info.Mode() != 0o700 || len(entries) != 2 {
				t.Errorf("to a file: %d, %q with mode %v, in %v; %s", code, text, info.Mode(), entries, errs)
			}
		})
	}
}

func TestGetSparesFilesThatItMustNotReplace(t *testing.T) {
	port, _ := inTurn(t, serveValue("new", "new"))
	folder := t.TempDir()
	log, protected, link := filepath.Join(folder, "log"), filepath.Join(folder, "protected"), filepath.Join(folder, "link")
	if os.WriteFile(log, []byte("old "), 0o600) != nil || os.WriteFile(protected, []byte("old"), 0o400) != nil || os.Symlink("unmounted/file", link) != nil {
		t.Fatal("cannot make the files")
	}
	stream, err := os.OpenFile(log, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	stderr := filepath.Join(folder, "stderr") // a link to a descriptor, as /dev/stderr is
	if err := os.Symlink(fmt.Sprint("/dev/fd/", stream.Fd()), stderr); err != nil {
		t.Fatal(err)
	}
	code, _, errs := runCommand(t, port, "get", "k", stderr)
	if text, _ := os.ReadFile(log); code != exitSuccess || string(text) != "old new" {
		t.Errorf("an open stream: %d, %q, %s", code, text, errs)
	}
	code, _, errs = runCommand(t, port, "get", "k", link)
	if _, err := os.Readlink(link); code != exitFailure || err != nil {
		t.Errorf("a link to nothing: %d, %v, %s", code, err, errs)
	}
	wantCode, want := exitFailure, "old"
	if os.Geteuid() == 0 { // root may write any file
		wantCode, want = exitSuccess, "new"
	}
	code, _, errs = runCommand(t, port, "get", "k", protected)
	if text, _ := os.ReadFile(protected); code != wantCode || string(text) != want {
		t.Errorf("a read-only file: %d, %q, %s", code, text, errs)
	}
}

func TestCopyWithALostAnswerSucceedsOnlyIfAllIsAsAsked(t *testing.T) {
	for flags, want := range map[string]int{"": exitSuccess, "-type image/png": exitUnknown, "-ttl 1h": exitUnknown} {
		var puts atomic.Int64
		port := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.Method != http.MethodPut:
				w.Header().Set("Content-Type", "text/plain")
				serveValue("v", "v")(w, r)
			case puts.Add(1) == 1:
				io.Copy(io.Discard, r.Body)
				hangUp(w, r)
			default:
				respond(412, `{"error":"no"}`)(w, r)
			}
		}))
		if code, _, errs := runCommand(t, port, strings.Fields("cp a b "+flags)...); code != want {
			t.Errorf("%q: exit code %d, want %d; %s", flags, code, want, errs)
		}
	}
}

func TestCopyWithALostAnswerBringsNoDeletedKeyBack(t *testing.T) {
	var puts atomic.Int64
	port := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch io.Copy(io.Discard, r.Body); {
		case r.URL.Path == "/a":
			serveValue("v", "v")(w, r)
		case r.Method != http.MethodPut:
			w.WriteHeader(http.StatusNotFound)
		case puts.Add(1) == 1:
			hangUp(w, r)
		}
	}))
	if code, _, errs := runCommand(t, port, "cp", "a", "b"); code != exitUnknown || puts.Load() != 1 {
		t.Errorf("exit code %d after %d writes; %s", code, puts.Load(), errs)
	}
}

func TestWriteWithAnUnknownOutcomeIsRepeatedOnlyIfThatIsSafe(t *testing.T) {
	short, long := filepath.Join(t.TempDir(), "short"), filepath.Join(t.TempDir(), "long")
	if os.WriteFile(short, []byte("v"), 0o600) != nil || os.WriteFile(long, make([]byte, 2<<20), 0o600) != nil {
		t.Fatal("cannot make the files")
	}
	whole := func(h http.HandlerFunc) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			w.Header().Set("ETag", `"2-1"`)
			h(w, r)
		}
	}
	refusal := func(status int) http.HandlerFunc { return whole(respond(status, `{"error":"no"}`)) }
	lost, stored := whole(hangUp), whole(respond(200, ""))
	damagedIfChecked := func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("If-Match") != "" {
			respond(503, `{"error":"no","code":"damaged"}`)(w, r)
		}
	}
	for _, tc := range []struct {
		line           string
		first, then    http.HandlerFunc
		code, requests int
	}{
		{"put k " + short, lost, stored, exitUnknown, 1},
		{"put k " + short, refusal(504), stored, exitUnknown, 1},
		{"put k " + short, refusal(500), stored, exitUnknown, 1},
		{"put k " + short, whole(respond(503, "<h1>a proxy</h1>")), stored, exitUnknown, 1},
		{"put k " + short, refusal(503), stored, exitSuccess, 2},
		{"put k " + short, refusal(403), stored, exitFailure, 1},
		{"put k " + long, hangUp, stored, exitSuccess, 2}, // the node never had the whole value
		{"put k -if-match * " + short, lost, stored, exitUnknown, 1},
		{"put k -if-match 1-1 " + short, lost, stored, exitSuccess, 2},
		{"put k -if-match 1-1 " + short, lost, refusal(412), exitUnknown, 2},
		{"put k -if-match 1-1 " + short, lost, refusal(403), exitUnknown, 2},
		{"put k -if-absent " + short, lost, stored, exitUnknown, 1}, // the key may have been deleted since
		{"put k -if-absent " + short, refusal(504), stored, exitUnknown, 1},
		{"put k -if-absent " + long, hangUp, stored, exitSuccess, 2},
		{"put k -if-absent " + short, refusal(429), refusal(412), exitRefused, 2},
		{"rm k k", lost, stored, exitUnknown, 1},
		{"rm k -if-match 1-1", lost, stored, exitSuccess, 2},
		{"rm k k", refusal(412), stored, exitAbsent, 2},
		{"rm k", damagedIfChecked, damagedIfChecked, exitSuccess, 4},
	} {
		port, requests := inTurn(t, tc.first, tc.then)
		if code, _, errs := runCommand(t, port, strings.Fields(tc.line)...); code != tc.code || int(requests.Load()) != tc.requests {
			t.Errorf("%s: exit code %d after %d requests, want %d after %d; %s", tc.line, code, requests.Load(), tc.code, tc.requests, errs)
		}
	}
}

func TestMeterOfOneValueCountsBytes(t *testing.T) {
	m, now := meter{oneValue: true, progress: new(archive.Progress)}, time.Now()
	m.progress.Total.Store(4 << 20)
	m.line(now)
	m.progress.Done.Store(1 << 20)
	if got := m.line(now.Add(time.Second)); got != "1 MiB of 4 MiB; 25%, 3s left" {
		t.Error(got)
	}
}
