package acceptance

import (
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// newMachines configures n nodes that have no settings but their addresses.
func newMachines(t *testing.T, n int) testCluster {
	c, adminPort := newTestCluster(t, n), rig.AdminFlag(t, n)
	for _, d := range c.Nodes {
		d.Scheme, d.Flags = "https", []string{"-drain-delay=0s", adminPort}
	}
	return c
}

// launchCommand runs a line such as "estorajed init" with the node's flags, and returns a function that gives its output.
func (n testNode) launchCommand(line string) (output func() string) {
	n.t.Helper()
	before, _ := os.ReadFile(n.LogPath)
	n.Wrap = []string{"sh", "-c", `exec "$0" ` + strings.TrimPrefix(line, "estorajed ") + ` "$@"`}
	if err := n.Launch(); err != nil {
		n.t.Fatal(err)
	}
	return func() string { return n.Log()[len(before):] }
}

// setUp runs init or join until it is done, and returns its output. The node keeps running.
func (n testNode) setUp(line string) string {
	n.t.Helper()
	output := n.launchCommand(line)
	poll.UntilTrue(n.t, 2*formTimeout, line, func() bool { return strings.Contains(output(), "runs until Ctrl-C") || !n.Running() })
	if !n.Running() {
		n.t.Fatalf("%s has failed", line)
	}
	return output()
}

func (n testNode) wantRefusal(line, text string) {
	n.t.Helper()
	output := n.launchCommand(line)
	if code := n.awaitExit(); code == 0 || !strings.Contains(output(), text) {
		n.t.Fatalf("%s: exit code %d, want a refusal with %q:\n%s", line, code, text, output())
	}
}

var (
	printedJoin   = regexp.MustCompile(`estorajed join \S+ \w+`)
	printedExport = regexp.MustCompile(`export ESTORAJED_URL=.*`)
)

// onLaptop runs a script on a machine that has nothing but the line with export. In the script, "$0" is the program.
func onLaptop(t testing.TB, export, script string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", export+"; "+script, binary)
	cmd.Env = append(os.Environ(), "XDG_CACHE_HOME="+filepath.Dir(t.TempDir())) // the same for the whole test
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

func TestInitJoinJoinAndReplace(t *testing.T) {
	t.Parallel()
	c := newMachines(t, 4)
	out := c.node(0).setUp("estorajed init -partitions=16")
	export, joins := printedExport.FindString(out), printedJoin.FindAllString(out, -1)
	if export == "" || len(joins) != 2 {
		t.Fatalf("init has printed:\n%s", out)
	}
	files := t.TempDir()
	onLaptop(t, export, fmt.Sprintf(`echo hello >%[1]s/greeting; "$0" import %[1]s`, files))
	if out := c.node(1).setUp(joins[0]); !strings.Contains(out, "add a third") {
		t.Errorf("the first join has printed:\n%s", out)
	}
	c.node(2).wantRefusal(joins[0], "node_2 has used this invitation")
	c.node(2).wantRefusal(joins[1]+" -name node_2", "the name node_2 is taken")
	if err := os.RemoveAll(c.Nodes[2].DataPath); err != nil {
		t.Fatal(err)
	}

	// A join that is killed after its node has started goes on.
	output := c.node(2).launchCommand(joins[1])
	poll.UntilTrue(t, formTimeout, "the node starts", func() bool { return strings.Contains(output(), "[INFO]") })
	c.Nodes[2].Kill()
	if out := c.node(2).setUp(joins[1]); !strings.Contains(out, "survives the failure of 1 more node") {
		t.Errorf("the second join has printed:\n%s", out)
	}

	// What that says is true: the first node dies, and keys and tokens can still be changed.
	onLaptop(t, export, `"$0" print ca`)
	c.Nodes[0].Kill()
	if out := onLaptop(t, export, `"$0" get greeting; ! "$0" health`); !strings.Contains(out, "hello") || !strings.Contains(out, c.Nodes[2].Address()) {
		t.Errorf("want the line from init to outlive the first node, and to name the others: %s", out)
	}
	export = c.tokenLine(1, "team", "-read=", "-write=")
	if out := onLaptop(t, export, `"$0" ls`); !strings.Contains(out, "greeting") {
		t.Errorf("ls: %s", out)
	}
	poll.UntilTrue(t, outageTimeout, "status advises an invitation", func() bool {
		out, _, _ := c.Nodes[1].Sudo(t.Context(), "status")
		return strings.Contains(out, "sudo estorajed invite node_1")
	})
	if out := c.node(3).setUp(c.node(1).sudo("invite", "node_1")); !strings.Contains(out, "node_1 has joined") {
		t.Errorf("the replacement has printed:\n%s", out)
	}

	// A restart needs only the settings, and warns of nothing.
	n := c.node(1)
	n.stop()
	output = n.launchCommand("estorajed -config " + filepath.Join(n.DataPath, "estorajed.yaml"))
	if err := n.AwaitReady(t.Context()); err != nil || strings.Contains(output(), "-initialCluster") {
		t.Errorf("the restart: %v\n%s", err, output())
	}
	if got, text, err := doRequest(newTLSClient(t, c.certsOf(3), false), "GET", c.Nodes[3].URL("greeting"), ""); err != nil || got.StatusCode != http.StatusUnauthorized {
		t.Errorf("a read without a token: %s, %v", text, err)
	}
}

// tokenLine makes a token at the i-th node, as soon as etcd has a leader, and returns its line with export.
func (c testCluster) tokenLine(i int, args ...string) (line string) {
	c.t.Helper()
	poll.Until(c.t, outageTimeout, func() (err error) {
		line, _, err = c.Nodes[i].Sudo(c.t.Context(), slices.Concat([]string{"token", "-export"}, args)...)
		if line != "" { // even if the outcome is unknown, the name may be taken now
			return nil
		}
		return err
	})
	return line
}

func TestInitAndJoinRefuseWhatIsUnsafe(t *testing.T) {
	t.Parallel()
	c := newMachines(t, 2)
	first, second := c.node(0), c.node(1)
	out := first.setUp("estorajed init -partitions=16")
	export, line := printedExport.FindString(out), printedJoin.FindString(out)
	words := strings.Fields(line)
	address, invitation := words[2], words[3]

	// An impostor has a certificate of another CA. It must hear no secret.
	var requests atomic.Int32
	impostor := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) }))
	impostor.StartTLS()
	defer impostor.Close()
	second.wantRefusal(strings.Replace(line, address, impostor.Listener.Addr().String(), 1), "CA")
	if requests.Load() != 0 {
		t.Error("join has sent a request to an impostor")
	}
	second.wantRefusal(line[:len(line)-3], "the line is incomplete")
	second.wantRefusal(strings.Replace(line, invitation[64:], strings.Repeat("a", 26), 1), "does not know this invitation")
	second.wantRefusal(strings.Replace(line, address, fmt.Sprint(second.Host, ":1"), 1), "open that port")
	if out := onLaptop(t, export, `! "$0" invite`); !strings.Contains(out, "only root on a node") {
		t.Errorf("invite with an admin token: %s", out)
	}
	if status := first.sudo("status", "-json"); strings.Contains(status+first.Log()[len(out):], invitation[64:]) {
		t.Error("the status or the log shows an invitation")
	}

	// Neither command touches a node's directory.
	first.stop()
	before := listFiles(t, first.DataPath)
	first.wantRefusal("estorajed init -name other", "that is fixed")
	first.wantRefusal("estorajed init -partitions 32", "that is fixed")
	first.wantRefusal(line, "belongs to a node already")
	if listFiles(t, first.DataPath) != before {
		t.Error("a refused command has changed the data directory")
	}
}

func TestInitAndJoinCanBeRepeated(t *testing.T) {
	t.Parallel()
	c := newMachines(t, 3)
	first, second, host := c.node(0), c.node(1), c.Nodes[0].Host
	first.Host = "127.0.0.3"
	first.wantRefusal("estorajed init -bind "+host, "-host 127.0.0.3 does not lead to this machine")
	export := printedExport.FindString(first.setUp("estorajed init -partitions=16 -bind="))
	onLaptop(t, export, `echo hello | "$0" put greeting`)
	first.stop()
	first.Host = host
	if out := first.setUp("estorajed init -partitions=16 -zone a"); !strings.Contains(out, "was set up before") || strings.Contains(out, "esto_admin") {
		t.Errorf("the second init has printed:\n%s", out)
	}
	first.awaitOutput("1 of 1 voters are healthy", "status")
	line := printedJoin.FindString(first.sudo("invite"))
	second.setUp(line)
	second.stop()
	second.wantRefusal("estorajed init", "belongs to a node already")
	second.setUp(line + " -zone b")
	first.stop()
	first.launchCommand("") // only the flags for addresses
	first.awaitOutput("hello", "get", "greeting")
	second.awaitOutput(`"zone": "a"`, "status", "-json")
	first.awaitOutput(`"zone": "b"`, "status", "-json")
}

// The package keeps the settings outside the data directory, so they outlast its disk.
func TestMachineThatLostItsDiskJoinsAgain(t *testing.T) {
	t.Parallel()
	c := newMachines(t, 2)
	first, second := c.node(0), c.node(1)
	settings := filepath.Join(t.TempDir(), "estorajed.yaml")
	if err := os.WriteFile(settings, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	second.setUp("estorajed init -partitions=16 -config " + settings)
	second.stop()
	if err := os.RemoveAll(second.DataPath); err != nil {
		t.Fatal(err)
	}
	second.wantRefusal("estorajed init -config "+settings, "mount its disk")
	line := printedJoin.FindString(first.setUp("estorajed init -partitions=16"))

	// With a CA but the old settings, the service would found a cluster of its own.
	unwritable := filepath.Join(filepath.Dir(settings), strings.Repeat("x", 255)) // leaves no room for a temporary name
	if err := os.Link(settings, unwritable); err != nil {
		t.Fatal(err)
	}
	second.wantRefusal(line+" -config "+unwritable, "repeat this command")
	second.wantRefusal("estorajed -config "+settings, "sudo estorajed invite node_2")

	if out := second.setUp(line + " -config " + settings); !strings.Contains(out, "node_2 has joined") {
		t.Errorf("join has printed:\n%s", out)
	}
}

// listFiles returns the names, sizes and times of all files in a folder, except for its lock.
func listFiles(t *testing.T, folder string) string {
	var all strings.Builder
	err := filepath.WalkDir(folder, func(path string, d fs.DirEntry, err error) error {
		if info, _ := os.Stat(path); err == nil && !d.IsDir() && d.Name() != "lock" {
			fmt.Fprintln(&all, path, info.Size(), info.ModTime())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all.String()
}

func TestInitOnAllInterfacesNamesItsHost(t *testing.T) {
	t.Parallel()
	n := newMachines(t, 2).node(1)
	if out := n.setUp("estorajed init -partitions=16 -bind '*'"); !strings.Contains(out, "serves on "+n.Address()) {
		t.Errorf("init has printed:\n%s", out)
	}
}
