package cli

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/estorajed/estorajed/internal/model/apitypes"
)

func statusWith(nodes ...apitypes.Node) (s apitypes.Status) {
	for _, n := range nodes {
		s.Members = append(s.Members, apitypes.Member{Node: n})
	}
	return s
}

func printFor(t *testing.T, s apitypes.Status, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	body, err := json.Marshal(s)
	if err != nil {
		t.Fatal(err)
	}
	return runCommand(t, startServer(t, respond(http.StatusOK, string(body))), append([]string{"print"}, args...)...)
}

// The real programs get these settings in internal/testing.
func TestPrintedSettingsHaveJustTheMembers(t *testing.T) {
	for _, what := range []string{"caddy", "nginx", "haproxy", "prometheus"} {
		for _, scheme := range []string{"", "https"} {
			// The first member has the name and the address that the files give to others.
			s := statusWith(apitypes.Node{Name: "node_3", Address: "10.0.0.2:8000", Scheme: scheme}, apitypes.Node{Name: "b", Address: "[fd00::7]:81", Scheme: scheme})
			code, text, stderr := printFor(t, s, what)
			if first := strings.Count(text, "10.0.0.2:8000"); code != 0 || first == 0 || strings.Count(text, "[fd00::7]:81") != first || strings.Count(text, "10.0.0.") != first {
				t.Fatalf("%s: exit code %d, %s; want each member equally often, and no other node:\n%s", what, code, stderr, text)
			}
			if got := strings.Contains(text, printedCAFile+" must hold"); got != (scheme == "https") || got && strings.Count(text, printedCAFile) != 2 {
				t.Errorf("%s: with the scheme %q, the CA is named %d times", what, scheme, strings.Count(text, printedCAFile))
			}
			if what == "prometheus" {
				if err := yaml.Unmarshal([]byte(text), new(any)); err != nil || strings.Contains(text, " authorization:") {
					t.Errorf("want YAML without a token: %v\n%s", err, text)
				}
			}
		}
	}
}

func TestPrintRefusesWhatWouldNotWork(t *testing.T) {
	plain, secure := apitypes.Node{Name: "a", Address: "a:1"}, apitypes.Node{Name: "b", Address: "b:1", Scheme: "https"}
	for _, tc := range []struct {
		status     apitypes.Status
		args, want string
	}{
		{statusWith(), "caddy", "does not know its cluster yet"},
		{statusWith(plain, secure), "nginx", "only some nodes speak TLS"},
		{statusWith(secure), "nginx -cacert /a;b", "its whole path"},
		{statusWith(secure), "ca", "your own CA"},
		{apitypes.Status{CA: "sha256:00"}, "ca", "with https"},
		{statusWith(plain), "apache", "ca|caddy|nginx|haproxy|prometheus"},
	} {
		if code, stdout, stderr := printFor(t, tc.status, strings.Fields(tc.args)...); code == 0 || stdout != "" || !strings.Contains(stderr, tc.want) {
			t.Errorf("print %s: exit code %d, %q, %q; want only an error with %q", tc.args, code, stdout, stderr, tc.want)
		}
	}
}
