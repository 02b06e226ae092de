package acceptance

import (
	"context"
	"flag"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// binary is the daemon that all tests run: built once by TestMain, or given by ACCEPTANCE_BINARY.
var binary = os.Getenv("ACCEPTANCE_BINARY")

// parallelTests is the default for -parallel. It is no limit, because reserveNodes sets one.
const parallelTests = "1000"

func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", parallelTests); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(run(m))
}

func run(m *testing.M) int {
	if binary != "" {
		return m.Run()
	}
	dir, err := os.MkdirTemp("", "estorajed-acceptance-")
	if err == nil {
		defer os.RemoveAll(dir)
		binary, err = harness.Build(dir)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}

// dependOnSource makes the test cache depend on the daemon's source, by listing all source directories. The daemon is
// not linked into this test, so 'go test' would otherwise reuse a cached result after the daemon has changed. 'go test'
// records only the directories that are listed while tests run, so a call from TestMain would have no effect.
var dependOnSource = sync.OnceValue(func() error {
	for _, folder := range []string{"../../../cmd", "../.."} {
		err := filepath.WalkDir(folder, func(_ string, _ fs.DirEntry, err error) error { return err })
		if err != nil {
			return err
		}
	}
	_, err := os.Stat("../../../go.sum")
	return err
})

const (
	startTimeout = 30 * time.Second // from launch to ready, on a busy machine
	stopTimeout  = 50 * time.Second // from SIGTERM to the exit; the drain, peers, etcd and traces may take 21 s
	logTimeout   = 10 * time.Second // from an event to its line in the log
)

// A testNode is a daemon that fails the test on errors.
type testNode struct {
	*harness.Daemon
	t testing.TB
}

// newTestNode configures a daemon in dir without starting it.
func newTestNode(t testing.TB, dir string, flags ...string) testNode {
	t.Helper()
	if err := dependOnSource(); err != nil {
		t.Fatal(err)
	}
	reserveNodes(t, 1)
	return testNode{rig.NewNode(t, binary, dir, append([]string{"-name", "n1", "-drain-delay", "0s"}, flags...)...), t}
}

// start launches the daemon and waits until it is ready.
func (n testNode) start() {
	n.t.Helper()
	rig.Start(n.t, n)
}

// stop stops the daemon gracefully.
func (n testNode) stop() {
	n.t.Helper()
	rig.Within(n.t, stopTimeout, n.Stop)
}

// awaitLog waits until the daemon's log contains text. A daemon may answer, or show a new state, before it logs that.
func (n testNode) awaitLog(text string) {
	n.t.Helper()
	poll.UntilTrue(n.t, logTimeout, fmt.Sprintf("the log of %s says %q", n.Host, text), func() bool { return strings.Contains(n.Log(), text) })
}

// awaitExit waits until a launched daemon exits on its own, and returns its exit code.
func (n testNode) awaitExit() int {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	code, err := n.Wait(ctx)
	if err != nil {
		n.t.Fatalf("the daemon did not exit: %v\n%s", err, n.LogTail())
	}
	return code
}

// notReady returns a condition for use with poll.Until. The condition succeeds once /_ready answers 503, and stores the
// response body in *readyText.
func notReady(node testNode, readyText *string) func() error {
	return func() error {
		resp, err := http.Get(node.URL("_ready"))
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		body := make([]byte, 1<<10)
		n, _ := resp.Body.Read(body) // a read error shows up as missing text, which the caller checks
		if resp.StatusCode != http.StatusServiceUnavailable {
			return fmt.Errorf("/_ready returned %d, want 503", resp.StatusCode)
		}
		*readyText = string(body[:n])
		return nil
	}
}
