package cli

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/cli/archive"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
)

func TestKeysCannotControlATerminal(t *testing.T) {
	for key, want := range map[string]string{
		"photos/é 1.png": "photos/é 1.png", `a\n`: `a\n`, "a\n": `"a\n"`, "\x1b[2J": `"\x1b[2J"`, "\xff": `"\xff"`,
		"\u009b": `"\u009b"`, "a\u202eb": `"a\u202eb"`, "a ": `"a "`, `"a"`: `"\"a\""`,
	} {
		if got := showKey(key); got != want {
			t.Errorf("%q is shown as %s, want %s", key, got, want)
		}
	}
}

func TestCommandsOnManyKeysInAScript(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/_keys" {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		if r.URL.Query().Get("prefix") == "a" {
			w.Header().Set(apitypes.ListWarningHeader, "lost")
		}
		io.WriteString(w, `{"keys":[{"path":"a%1B","size":2048,"content_type":"text/\u001b","written":"2030-01-02T03:04:05Z","expires":"2031-01-02T03:04:05.678Z"}`)
		if r.URL.Query().Get("delimiter") == "/" {
			io.WriteString(w, `,{"path":"ab/","folder":true}`)
		}
		io.WriteString(w, "]}")
	}))
	defer server.Close()
	for _, tc := range []struct {
		line           string
		code           int
		stdout, stderr string
	}{
		{"ls", 0, `"a\x1b" ab/`, ""},
		{"ls -r -l", 0, `2048 2030-01-02T03:04:05Z 2031-01-02T03:04:05Z text/ "a\x1b"`, ""},
		{"ls -r a", 1, `"a\x1b"`, "keys may be missing"},
		{"delete -all", 1, "", "would delete 1 key (2 KiB) in the whole cluster; nothing was deleted: add -yes"},
		{"delete -prefix b -yes", 1, "", "lacks the prefix; nothing was deleted"},
		{"delete -yes", 2, "", "needs a prefix"},
		{"delete -prefix= -yes", 2, "", "-all to delete every key"},
		{"delete -prefix a -all", 2, "", "leave out either"},
		{"delete -prefix a -prefix b", 2, "", "only once"},
		{"export", 1, "", "is not estorajed"},
		{"export -to=", 2, "", "needs the name of a folder"},
		{"import", 1, "", "not a tar file"},
		{"import -edited", 2, "", "only with a folder"},
		{"verify nonexistent.tar", 2, "", "no such file"},
	} {
		var stdout, stderr strings.Builder
		code := Run(t.Context(), Build{}, strings.Fields(tc.line+" -url "+server.URL), nil, strings.NewReader("yes\n"), &stdout, &stderr)
		if code != tc.code || strings.Join(strings.Fields(stdout.String()), " ") != tc.stdout || !strings.Contains(stderr.String(), tc.stderr) {
			t.Errorf("%+v: exit code %d, stdout %q, stderr %q", tc, code, stdout.String(), stderr.String())
		}
	}
}

func TestOnlyMembersThatAreSafeToReachStandIn(t *testing.T) {
	s := apitypes.Status{Node: "self"}
	for _, n := range []apitypes.Node{
		{Name: "self", Address: "127.0.0.1:8000"}, {Name: "local", Address: "127.0.0.2:8000"}, {Name: "plain", Address: "h2:8000"}, {Name: "tls", Address: "h3:8000", Scheme: "https"},
	} {
		s.Members = append(s.Members, apitypes.Member{Node: n})
	}
	for given, want := range map[string]string{
		"http://127.0.0.1:8000": "local plain tls", "http://127.0.0.1:9999": "plain tls", "http://h1:8000": "plain tls", "https://127.0.0.1:8000": "tls",
	} {
		u, _ := url.Parse(given)
		var got []string
		for _, n := range (&target{node: client.New(client.Config{URL: *u}), byURL: true}).standIns(s) {
			got = append(got, n.Name)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %q, want %s", given, got, want)
		}
	}
}

func TestProgressShowsRateAndExpectedEnd(t *testing.T) {
	var p archive.Progress
	m := meter{progress: &p, began: time.Unix(0, 0)}
	p.Total.Store(400)
	m.line(time.Unix(1, 0))
	p.Keys.Store(1100)
	p.Bytes.Store(22 << 20)
	p.Done.Store(100)
	if got, want := m.line(time.Unix(11, 0)), "1100 keys, 22 MiB; 100 keys/s, 2 MiB/s; 25%, 30s left"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
