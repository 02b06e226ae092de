package acceptance

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestFailedStartIsExplainedInOneLine(t *testing.T) {
	t.Parallel()
	running := newTestNode(t, t.TempDir())
	running.start()

	newNode := func(flags ...string) testNode { return newTestNode(t, t.TempDir(), flags...) }
	busy := newNode()
	busy.Ports.API = running.Ports.API
	second := newNode()
	second.DataPath = running.DataPath
	notFolder := newNode()
	notFolder.DataPath = filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(notFolder.DataPath, []byte("not a folder"), 0o600); err != nil {
		t.Fatal(err)
	}
	otherName := newNode()
	otherName.start()
	otherName.stop()
	otherName.Flags = append(otherName.Flags, "-name", "n2")

	for _, tc := range []struct {
		name string
		node testNode
		want []string // words that the line must contain
	}{
		{"busy port", busy, []string{fmt.Sprint(busy.Ports.API), "in use"}},
		{"data directory of a running process", second, []string{second.DataPath, "held by another"}},
		{"file in the place of the data directory", notFolder, []string{notFolder.DataPath, "not a directory"}},
		{"data directory of another node", otherName, []string{otherName.DataPath, "n1", "n2"}},
		{"unknown flag", newNode("-no-such-flag"), []string{"-no-such-flag"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			tc.node.t = t
			if err := checkRefusesToStart(tc.node, tc.want); err != nil {
				t.Error(err)
			}
		})
	}
	if err := running.Ready(t.Context()); err != nil {
		t.Errorf("the running daemon does not serve any more: %v", err)
	}
}

// checkRefusesToStart launches a daemon and checks that it refuses to start. The daemon must serve no client and exit
// with a non-zero code. Its last line of output must give the reason and contain all given fragments.
func checkRefusesToStart(n testNode, want []string) error {
	logBefore := len(n.Log())
	if _, err := os.Stat(n.LogPath); err != nil {
		logBefore = 0
	}
	probeErr := make(chan error, 1)
	_, err := http.Get(n.URL("_health"))
	if err := n.Launch(); err != nil {
		return err
	}
	if err != nil {
		go func() { probeErr <- n.checkServesNoReads() }()
	} else {
		probeErr <- nil // another process is listening on the daemon's port
	}
	code := n.awaitExit()
	if err := <-probeErr; err != nil {
		return err
	}
	output := n.Log()[logBefore:]
	if code == 0 {
		return errors.New("exit code 0, want non-zero")
	}
	lines := strings.Split(strings.TrimSpace(output), "\n")
	last := lines[len(lines)-1]
	errorLines := strings.Count("\n"+output, "\nestorajed: ")
	if errorLines != 1 || !strings.HasPrefix(last, "estorajed: ") || strings.Contains(output, "goroutine ") {
		return fmt.Errorf("the daemon printed\n%s\nwant one line at the end that begins with 'estorajed: '", output)
	}
	for _, word := range want {
		if !strings.Contains(last, word) {
			return fmt.Errorf("the daemon printed %q, want %q in it", last, word)
		}
	}
	return nil
}

// checkServesNoReads reads a key repeatedly until the process exits. It returns an error if a read gets any answer but
// 503.
func (n testNode) checkServesNoReads() error {
	for {
		resp, err := http.Get(n.URL("key?consistency=eventual"))
		if err == nil {
			resp.Body.Close()
			if resp.StatusCode != http.StatusServiceUnavailable {
				return fmt.Errorf("a read was answered with %d, want 503", resp.StatusCode)
			}
		}
		select {
		case <-n.Ended():
			return nil
		case <-time.After(time.Millisecond):
		}
	}
}
