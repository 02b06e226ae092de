package acceptance

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// fakeSystemd stands in for systemd. It records a daemon's notifications. To connect a daemon, add the env field to the
// daemon's environment.
type fakeSystemd struct {
	env []string

	mu    sync.Mutex
	lines []string // guarded by mu
}

func newFakeSystemd(t *testing.T) *fakeSystemd {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	sd := &fakeSystemd{env: []string{"NOTIFY_SOCKET=" + socket}}
	go func() {
		message := make([]byte, 4<<10)
		for {
			n, err := conn.Read(message)
			if err != nil {
				return
			}
			sd.mu.Lock()
			sd.lines = append(sd.lines, strings.Split(string(message[:n]), "\n")...)
			sd.mu.Unlock()
		}
	}()
	return sd
}

// received returns a condition for use with poll.Until. It succeeds once a line with the given prefix has arrived.
func (sd *fakeSystemd) received(prefix string) func() error {
	return func() error {
		sd.mu.Lock()
		defer sd.mu.Unlock()
		for _, line := range sd.lines {
			if strings.HasPrefix(line, prefix) {
				return nil
			}
		}
		return fmt.Errorf("no %q among %q", prefix, sd.lines)
	}
}

func TestSystemdIsNotifiedOfTheState(t *testing.T) {
	t.Parallel()
	sd := newFakeSystemd(t)
	waiting := newTestNode(t, t.TempDir())
	waiting.Env = sd.env
	waiting.Flags = append(waiting.Flags, "-initialCluster", fmt.Sprintf("n1=http://127.0.0.1:%d,n2=http://127.0.0.1:1", waiting.Ports.EtcdPeer))
	if err := waiting.Launch(); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, startTimeout, sd.received("STATUS=forming: waiting for n2"))
	poll.Until(t, startTimeout, sd.received("READY=1")) // or the machine's boot would wait, too
	waiting.stop()

	sd = newFakeSystemd(t)
	node := newTestNode(t, t.TempDir())
	node.Env = sd.env
	node.start()
	for _, line := range []string{"READY=1", "STATUS=serving", "WATCHDOG=1"} {
		poll.Until(t, startTimeout, sd.received(line))
	}
	if sd.received("STOPPING=1")() == nil {
		t.Error("the node sent STOPPING=1 while still serving")
	}
	node.stop()
	for _, line := range []string{"STOPPING=1", "EXTEND_TIMEOUT_USEC=60000000"} {
		poll.Until(t, stopTimeout, sd.received(line))
	}
}

func TestSIGHUPReloadsTheConfiguration(t *testing.T) {
	t.Parallel()
	config := filepath.Join(t.TempDir(), "estorajed.yaml")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("log-level: warn\n")
	node := newTestNode(t, t.TempDir(), "-config", config)
	node.start()

	body, bodyWriter := io.Pipe()
	uploaded := make(chan error, 1)
	go func() {
		resp, err := http.Post(node.URL("slow"), "text/plain", body)
		if err == nil {
			resp.Body.Close()
			if resp.StatusCode != http.StatusCreated {
				err = errors.New(resp.Status)
			}
		}
		uploaded <- err
	}()
	if _, err := bodyWriter.Write([]byte("first half, ")); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct{ file, wantLog string }{
		{"log-level: debug\nzone: z\n", "the configuration was read again: changed=log-level=debug"},
		{"log-level: [\n", "the configuration could not be reloaded; all settings stay as they were"},
		{"log-level: error\nzone: z\n", "settings take effect only after a restart: settings=zone"},
	} {
		write(step.file)
		before := len(node.Log())
		if err := node.Signal(syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		poll.Until(t, startTimeout, func() error {
			if log := node.Log()[before:]; !strings.Contains(log, step.wantLog) {
				return fmt.Errorf("no %q in the log: %s", step.wantLog, log)
			}
			return nil
		})
	}
	if _, err := bodyWriter.Write([]byte("second half")); err != nil {
		t.Fatal(err)
	}
	bodyWriter.Close()
	if err := <-uploaded; err != nil {
		t.Errorf("an upload that spanned three SIGHUPs failed: %v", err)
	}
	node.stop()
}
