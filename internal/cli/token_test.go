package cli

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/api/admin"
)

func TestTokenGetsTheGrantsOfItsFlags(t *testing.T) {
	for args, want := range map[string]token.Token{
		"token shop -read= -write=orders/ -write carts/": {Name: "shop", Read: token.Prefixes{""}, Write: token.Prefixes{"orders/", "carts/"}},
		"--admin token shop --metrics":                   {Name: "shop", Metrics: true, Admin: true},
		"token --read x read -admin=false":               {Name: "read", Read: token.Prefixes{"x"}},
	} {
		path := filepath.Join(t.TempDir(), "tokens.yaml")
		var out strings.Builder
		Run(t.Context(), Build{}, strings.Fields(args), []string{"ESTORAJED_CONFIG=/dev/null", "ESTORAJED_TOKEN_FILE=" + path}, nil, &out, io.Discard)
		tokens, err := token.Open(path)
		if err != nil {
			t.Fatalf("%s: %v", args, err)
		}
		got := tokens.Find(strings.TrimSpace(out.String()))
		if got == nil || got.Name != want.Name || !slices.Equal(got.Read, want.Read) || !slices.Equal(got.Write, want.Write) || got.Metrics != want.Metrics || got.Admin != want.Admin {
			t.Errorf("%s: %+v, want %+v", args, got, want)
		}
	}
}

func TestTokenIsPrintedOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "tokens.yaml")
	var out, stderr strings.Builder
	if code := Run(t.Context(), Build{}, []string{"token", "shop", "-read=", "-token-file", path}, nil, nil, &out, &stderr); code != exitSuccess {
		t.Fatalf("exit code %d: %s", code, stderr.String())
	}
	tokens, err := token.Open(path)
	if err != nil || tokens.Find(strings.TrimSuffix(out.String(), "\n")) == nil || strings.Contains(stderr.String(), "esto_") {
		t.Errorf("error %v, stdout %q, stderr %q; want a valid token on stdout only", err, out.String(), stderr.String())
	}
	for args, want := range map[string]string{
		"token shop -read= -token-file " + path: "it already has a token named shop:",
		"token shop -read=":                     "give -token-file FILE",
		"token a -admin -token-file /none/t":    "/none: no such file",
	} {
		stderr.Reset()
		if code := Run(t.Context(), Build{}, strings.Fields(args), []string{"ESTORAJED_CONFIG=/dev/null"}, nil, io.Discard, &stderr); code != exitUsage || !strings.Contains(stderr.String(), want) {
			t.Errorf("%s: exit code %d, stderr %q; want %d, %q", args, code, stderr.String(), exitUsage, want)
		}
	}
}

func TestBrokenTokenFileEndsTheStart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "tokens.yaml")
	if err := os.WriteFile(path, []byte("a:\n  reed: x\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"check-config", "-debug"} {
		var stderr strings.Builder
		args := []string{command, "-port", "8000", "-dataPath", t.TempDir(), "-token-file", path}
		if code := Run(t.Context(), Build{}, args, nil, nil, io.Discard, &stderr); code != exitUsage || !strings.Contains(stderr.String(), "line 2: reed is unknown") {
			t.Errorf("%s: exit code %d, stderr %q; want a usage error about line 2", command, code, stderr.String())
		}
	}
}

func TestCommandsSendTheirToken(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.Header.Get("Authorization") {
		case "":
			w.WriteHeader(http.StatusUnauthorized)
			fmt.Fprint(w, `{"error":"a token is needed"}`)
		case "Bearer weak":
			w.WriteHeader(http.StatusForbidden)
			fmt.Fprint(w, `{"error":"the token lacks the scope read"}`)
		default:
			fmt.Fprint(w, `{"partition":1,"copies":[{"node":"n","state":"none"}]}`)
		}
	}))
	defer node.Close()
	port := node.Listener.Addr().(*net.TCPAddr).Port
	for _, tc := range []struct {
		token, command string
		code           int
		want           string
	}{
		{"", "explain k", exitFailure, "requires a valid token: set ESTORAJED_TOKEN or -token-from; 'estorajed token' creates tokens; on a node's machine, sudo needs none\n"},
		{"weak", "explain k", exitFailure, "the token lacks the scope read; put another token into ESTORAJED_TOKEN, or into the file of -token-from\n"},
		{"strong\n", "explain k", exitSuccess, ""},
		{"", "status", exitFailure, "set ESTORAJED_TOKEN"},
		{"", fmt.Sprint("drain node_1 -admin-port ", startServer(t, admin.Handler(&pausableCluster{}))), exitFailure, "unless ESTORAJED_TOKEN has a valid token"},
		{"", "load", exitFailure, "set ESTORAJED_TOKEN"},
		{"weak", "load", exitFailure, "put another token into ESTORAJED_TOKEN"},
	} {
		var out strings.Builder
		code := Run(t.Context(), Build{}, strings.Fields(fmt.Sprint(tc.command, " -port ", port)), []string{"ESTORAJED_TOKEN=" + tc.token}, nil, io.Discard, &out)
		stderr := out.String()
		if code != tc.code || !strings.HasSuffix(stderr, tc.want) && tc.command == "explain k" || !strings.Contains(stderr, tc.want) || strings.Count(stderr, "\n") > 1 {
			t.Errorf("%s with token %q: exit code %d, stderr %q; want %d, %q", tc.command, tc.token, code, stderr, tc.code, tc.want)
		}
	}
}

func TestQuotedExclusionIsRefusedUnlessItIsStored(t *testing.T) {
	text := "tokens:\n  ci:\n    sha256: " + strings.Repeat("ab", 32) + "\n    write: [ci/, '!ci/release/']\n"
	p, err := policy.Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	if err := checkExclusions(&policy.Policy{}, p, text); err == nil || !strings.HasPrefix(err.Error(), "line 4: ! excludes nothing") || checkExclusions(p, p, text) != nil {
		t.Errorf("got %v", err)
	}
}
