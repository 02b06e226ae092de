package acceptance

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

func TestCommandsOnManyKeysInATerminal(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, t.TempDir())
	n.start()
	requireStatus(t, http.StatusCreated)(harness.NewClient(n, 1).Put(t.Context(), "tmp/\x1b[2J", "12345"))
	for _, tc := range []struct {
		line, typed string
		code        int
		want        string
	}{
		{"export", "", 2, "not written to a terminal"},
		{"import", "", 2, "name a folder or a file"},
		{"export -to " + t.TempDir(), "", 0, "exported 1 key"},
		{"delete -prefix tmp/", "\n", 1, `Delete 1 key (5 B) with the prefix "tmp/"?`},
		{"ls tmp/", "", 0, `"tmp/\x1b[2J"`},
		{"delete -prefix tmp/", "y\n", 0, "deleted 1 key"},
		{"delete -prefix tmp/", "", 0, "no keys with the prefix"},
	} {
		window, program := openTerminal(t)
		cmd := operatorAt(t, n).command(strings.Fields(tc.line)...)
		cmd.Stdin, cmd.Stdout, cmd.Stderr = program, program, program
		window.WriteString(tc.typed)
		err := cmd.Run()
		program.Close()
		shown, _ := io.ReadAll(window) // it ends with EIO
		window.Close()
		if cmd.ProcessState.ExitCode() != tc.code || !strings.Contains(string(shown), tc.want) {
			t.Errorf("%s: %v, %q; want exit code %d and %q", tc.line, err, shown, tc.code, tc.want)
		}
	}
}
