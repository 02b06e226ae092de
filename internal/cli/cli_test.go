package cli

import (
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/estorajed/estorajed/internal/node/config"
)

// parsed parses a command line. Its words of the form ESTORAJED_NAME=value are the environment.
func parsed(line string, files map[string]string) (*invocation, error) {
	in := &invocation{readFile: func(path string) ([]byte, error) {
		if text, found := files[path]; found {
			return []byte(text), nil
		}
		return nil, fs.ErrNotExist
	}}
	args := slices.DeleteFunc(strings.Fields(line), func(word string) bool {
		isVariable := strings.HasPrefix(word, "ESTORAJED_")
		if isVariable {
			in.environ = append(in.environ, word)
		}
		return isVariable
	})
	in.getenv = config.EnvLookup(in.environ)
	return in, in.parse(args)
}

func TestCommandLineSelectsCommandAndWords(t *testing.T) {
	for line, want := range map[string]string{
		"":                                "",
		"-port 8100 -name status":         "",
		"status -watch -port 8100 --json": "status",
		"-port 8100 -json status":         "status",
		"-url http://h -debug health":     "health",
		"explain -port 8100 k -json":      "explain k",
		"-json explain status":            "explain status",
		"explain -odd":                    "explain -odd",
		"explain -- -json":                "explain -json",
		"-read x token -token-file=f x":   "token x",
		"weight n -1":                     "weight n -1",
		"forget a -yes b":                 "forget a b",
		"plan stop -help":                 "help plan",
		"-h drain":                        "help drain",
		"help plan stop":                  "help plan stop",
		"-port 9 -help -nonsense":         "help all",
		"help ESTORAJED_WRONG=1":          "help",
		"status -version":                 "version",
	} {
		in, err := parsed(line, nil)
		if got := strings.TrimSpace(in.command.name + " " + strings.Join(in.words, " ")); err != nil || got != want {
			t.Errorf("%q: %q, %v; want %q", line, got, err, want)
		}
	}
}

func TestMistakesNameTheirRemedy(t *testing.T) {
	for line, want := range map[string]string{
		"stauts":                         "stauts is not a command; did you mean status?",
		"cat k":                          "write estorajed get KEY",
		"list -l":                        "write estorajed ls",
		"delete k":                       "write estorajed rm KEY",
		"rm -rf a/":                      "estorajed delete -prefix",
		"rm a _nodes/delete/n":           "key is reserved",
		"get -escaped %5Fready":          "key is reserved",
		"get -escaped 100%":              "write %25",
		"get k /":                        "is a folder",
		"put k -if-match=":               "is not an ETag",
		"put k -if-match 1-1 -if-absent": "leave out -if-absent",
		"put k -ttl soon":                "-ttl soon",
		"put k -type json":               "is not a media type",
		"rm a b -if-match 1-1":           "give only one",
		"import -code-page cp857":        "unpack the archive",
		"cp a a":                         "the same key",
		"help darin":                     "did you mean drain?",
		"serve":                          "to run a node, give only flags",
		"-prot 9 status":                 "did you mean -port?",
		"status -josn":                   "did you mean -json?",
		"health -json":                   "-json is not a flag",
		"-url http://h":                  "-url is not a flag",
		"status now":                     "unexpected now: write estorajed status [-watch] [-json]",
		"explain":                        "explain needs more arguments: estorajed explain KEY; for example: ",
		"forget -yes":                    "forget needs more arguments",
		"plan weight n":                  "estorajed plan weight NODE NUMBER",
		"plan drain n 2":                 "too many arguments",
		"plan drain n -wait":             "-wait works only with 'plan stop'",
		"token -read=":                   "token needs more arguments",
		"token shop":                     "the token shop has no permissions",
		"token shop -read":               "-read= is all keys",
		"token -write -read= shop":       "-write= is all keys",
		"token shop -read=/orders":       `write the prefix as "orders"`,
		"token a/b -admin":               `the name "a/b"`,
		"status -url h1:8000":            "write it like http://h1:8000",
		"status -url http://h/?a":        "is not the URL of a node",
		"status -url http://a:pw@h":      "estorajed: the URL must not have a user or password",
		"status -url http://h -port 9":   "leave out -host, -port",
		"pause -url=":                    "-url is empty",
		"status -cacert /dev/null":       "-cacert /dev/null: it has no certificate",
	} {
		var stdout, stderr strings.Builder
		code := Run(t.Context(), Build{}, strings.Fields(line), []string{"ESTORAJED_CONFIG=/dev/null"}, nil, &stdout, &stderr)
		if code != exitUsage || stdout.Len() > 0 || !strings.Contains(stderr.String(), want) || strings.Count(stderr.String(), "\n") != 1 {
			t.Errorf("%s: exit code %d, stdout %q, stderr %q; want %d and one line with %q", line, code, stdout.String(), stderr.String(), exitUsage, want)
		}
	}
}

func TestEveryCommandHasItsOwnHelpAndAValidExample(t *testing.T) {
	for _, c := range commands() {
		var byCommand, byFlag strings.Builder
		codes := Run(t.Context(), Build{}, []string{"help", c.name}, nil, nil, &byCommand, io.Discard) + Run(t.Context(), Build{}, []string{c.name, "-help"}, nil, nil, &byFlag, io.Discard)
		text := byCommand.String()
		if codes != 0 || text != byFlag.String() || !strings.HasPrefix(text, "usage: estorajed "+c.name) || !strings.HasSuffix(text, "estorajed "+c.example+"\n") {
			t.Errorf("'help %s' prints\n%s\nand -help prints\n%s", c.name, text, byFlag.String())
		}
		for _, f := range c.allFlags() {
			if !strings.Contains(text, "\n  -"+f.Name+" ") {
				t.Errorf("the help of %s lacks -%s", c.name, f.Name)
			}
		}
		if in, err := parsed(c.example, map[string]string{"node.yaml": "", config.InstalledFile: ""}); err != nil || in.command.name != c.name {
			t.Errorf("the example %q runs %q, %v", c.example, in.command.name, err)
		}
	}
}

func TestHelpFitsAScreenAndNamesEveryCommand(t *testing.T) {
	printed := func(args ...string) string {
		var out strings.Builder
		Run(t.Context(), Build{}, args, nil, nil, &out, io.Discard)
		return out.String()
	}
	short, flags, all := printed("help"), printed("help", "flags"), printed("-help")
	if lines := strings.Split(short, "\n"); len(lines) > 24 || slices.ContainsFunc(lines, func(l string) bool { return len(l) > 80 }) {
		t.Errorf("the help does not fit 80 by 24 characters:\n%s", short)
	}
	for _, c := range commands() {
		if !slices.Contains(strings.Fields(short), c.name) || !strings.Contains(all, "\n  "+c.name+" ") {
			t.Errorf("help or -help lacks %s", c.name)
		}
	}
	for _, f := range config.AllFlags() {
		if row := "\n  -" + f.Name + " "; !strings.Contains(flags, row) || !strings.Contains(all, row) {
			t.Errorf("'help flags' or -help lacks -%s", f.Name)
		}
	}
}

func TestCamelCaseFlagsHaveTheSpellingOfTheOthersToo(t *testing.T) {
	const cluster = "a=http://h:8000"
	for _, line := range []string{"--data-path /d -initial-cluster=" + cluster, "-config f"} {
		in, err := parsed(line, map[string]string{"f": "data-path: /d\ninitial-cluster: " + cluster})
		if err != nil || in.config.DataPath != "/d" || len(in.config.InitialCluster) != 1 {
			t.Errorf("%s: %q, %v, %v", line, in.config.DataPath, in.config.InitialCluster, err)
		}
	}
	if _, err := parsed("-config f", map[string]string{"f": "data-path: /d\ndataPath: /e"}); err == nil {
		t.Error("a file may set one flag in both spellings")
	}
}

// findCommand skips the flags before a command's name without knowing the command.
func TestAFlagTakesAValueInAllCommandsOrInNone(t *testing.T) {
	flags, takesValue := config.AllFlags(), map[string]bool{}
	for _, c := range commands() {
		if !c.runsProgram() { // cutLockedCommand finds it by its own flags
			flags = append(flags, c.allFlags()...)
		}
	}
	for _, f := range flags {
		if before, seen := takesValue[f.Name]; seen && before != (f.Placeholder != "") {
			t.Errorf("-%s is a switch only for some commands", f.Name)
		}
		takesValue[f.Name] = f.Placeholder != ""
	}
}

func TestInstalledConfigurationIsReadUnlessAnotherNodeIsMeant(t *testing.T) {
	for line, want := range map[string]bool{
		"health": true, "token x": true, "drain x -log-level debug": true, "check-config": true,
		"health -port 9": false, "health -url http://h": false, "health ESTORAJED_URL=http://h": false,
		"check-config -zone a": false, "check-config ESTORAJED_ZONE=a": false,
		"": false, // a node that is started by hand does not use the package's file
	} {
		_, err := parsed(line, map[string]string{config.InstalledFile: "prot: 1"})
		if (err != nil) != want || want && !strings.Contains(err.Error(), config.InstalledFile+", line 1: prot") {
			t.Errorf("%q: error %v; want the broken file to be read: %v", line, err, want)
		}
	}
}

func TestUnreadableInstalledConfigurationIsAnError(t *testing.T) {
	in := &invocation{getenv: config.EnvLookup(nil), readFile: func(string) ([]byte, error) { return nil, fs.ErrPermission }}
	if err := in.parse([]string{"health"}); err == nil || err.Error() != "-config "+config.InstalledFile+": permission denied" {
		t.Error(err)
	}
}

func TestStartErrorHasErrorPriorityInTheJournal(t *testing.T) {
	stream, err := os.Create(filepath.Join(t.TempDir(), "journal"))
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	info, err := stream.Stat()
	if err != nil {
		t.Fatal(err)
	}
	sys := info.Sys().(*syscall.Stat_t)
	t.Setenv("JOURNAL_STREAM", fmt.Sprintf("%d:%d", sys.Dev, sys.Ino))
	code := Run(t.Context(), Build{}, strings.Fields("-port 0"), nil, nil, nil, stream)
	out, err := os.ReadFile(stream.Name())
	if want := "<3>estorajed: -port 0: a port is a number from 1 to 65535\n"; code != exitUsage || err != nil || string(out) != want {
		t.Errorf("exit code %d, %v, %q; want %q", code, err, out, want)
	}
}

// startFakeNode starts a fake node and returns its port. The map gives the response body for each request URI. The word
// ADDRESS in a body is replaced with the fake node's address.
func startFakeNode(t *testing.T, responses map[string]string) (port int) {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, known := responses[r.URL.RequestURI()]
		if !known {
			w.WriteHeader(http.StatusNotFound)
			body = `{"error":"there is no ` + r.URL.Path + `"}`
		}
		fmt.Fprint(w, strings.ReplaceAll(body, "ADDRESS", r.Host))
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().(*net.TCPAddr).Port
}

// runCommand runs a subcommand against the node on the given port, and returns its exit code and output.
func runCommand(t *testing.T, port int, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs strings.Builder
	code = Run(t.Context(), Build{}, append(args, "-port", fmt.Sprint(port)), nil, nil, &out, &errs)
	return code, out.String(), errs.String()
}

// startServer serves h until the test ends, and returns the port.
func startServer(t *testing.T, h http.Handler) int {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s.Listener.Addr().(*net.TCPAddr).Port
}

func respond(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

func hangUp(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
