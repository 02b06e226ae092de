package acceptance

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/testing/harness"
)

// A laptop has the CA and a token, but none of the node's files, and does not use its admin port.
func TestCommandsWorkFromAnotherMachine(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	certs, tokens := filepath.Join(dir, "certs"), filepath.Join(dir, "tokens.yaml")
	if _, err := security.Issue(certs, []security.Holder{{Name: "node", Hosts: []string{harness.Host}}}); err != nil {
		t.Fatal(err)
	}
	ops, reader := makeToken(t, tokens, "ops", "-admin"), makeToken(t, tokens, "reader", "-read=a/")
	n := newTestNode(t, t.TempDir(), "-certs", filepath.Join(certs, "node"), "-token-file", tokens)
	n.Scheme = "https"
	n.start()
	for _, tc := range []struct {
		token, line string
		code        int
		want        string
	}{
		{"", "health", 0, "ready"},
		{"", "status", 1, "set ESTORAJED_TOKEN"},
		{reader, "status", 0, "1 of 1 nodes serve"},
		{reader, "explain a/1", 0, "No node has this key"},
		{reader, "explain b/1", 1, "may only read keys that begin with"},
		{reader, "pause", 1, "lacks the scope admin"},
		{ops, "pause", 0, "resume"},
		{ops, "drain nobody", 1, "nobody"},
		{ops, "resume", 0, ""},
	} {
		cmd := exec.Command(binary, strings.Fields(tc.line)...)
		cmd.Env = []string{"ESTORAJED_URL=" + n.URL(""), "ESTORAJED_CACERT=" + filepath.Join(certs, "ca.crt"), "ESTORAJED_TOKEN=" + tc.token}
		if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != tc.code || !strings.Contains(string(out), tc.want) {
			t.Errorf("%s: %v, %q; want exit code %d and %q", tc.line, cmd.ProcessState, out, tc.code, tc.want)
		}
	}
}
