package acceptance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// manager stands in for systemd. It records the notifications from a daemon that has env in its environment.
type manager struct {
	env []string

	mu    sync.Mutex
	heard []string // guarded by mu
}

func newManager(t *testing.T) *manager {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	m := &manager{env: []string{"NOTIFY_SOCKET=" + socket}}
	go func() {
		message := make([]byte, 4<<10)
		for {
			n, err := conn.Read(message)
			if err != nil {
				return
			}
			m.mu.Lock()
			m.heard = append(m.heard, strings.Split(string(message[:n]), "\n")...)
			m.mu.Unlock()
		}
	}()
	return m
}

// received returns a condition for use with eventually. It succeeds once a line with the given prefix has arrived.
func (m *manager) received(prefix string) func() error {
	return func() error {
		m.mu.Lock()
		defer m.mu.Unlock()
		for _, line := range m.heard {
			if strings.HasPrefix(line, prefix) {
				return nil
			}
		}
		return fmt.Errorf("no %q among %q", prefix, m.heard)
	}
}

func TestSystemdIsNotifiedOfTheState(t *testing.T) {
	t.Parallel()
	m := newManager(t)
	waiting := newTestNode(t, t.TempDir())
	waiting.Env = m.env
	waiting.Flags = append(waiting.Flags, "-initialCluster", fmt.Sprintf("n1=http://127.0.0.1:%d,n2=http://127.0.0.1:1", waiting.Ports.EtcdPeer))
	if err := waiting.Launch(); err != nil {
		t.Fatal(err)
	}
	eventually(t, startPatience, m.received("STATUS=forming: waiting for n2"))
	if m.received("READY=1")() == nil {
		t.Error("the node sent READY=1 while still waiting for other nodes")
	}
	waiting.stop()

	m = newManager(t)
	node := newTestNode(t, t.TempDir())
	node.Env = m.env
	node.start()
	for _, line := range []string{"READY=1", "STATUS=serving", "WATCHDOG=1"} {
		eventually(t, startPatience, m.received(line))
	}
	if m.received("STOPPING=1")() == nil {
		t.Error("the node sent STOPPING=1 while still serving")
	}
	node.stop()
	for _, line := range []string{"STOPPING=1", "EXTEND_TIMEOUT_USEC=60000000"} {
		eventually(t, stopPatience, m.received(line))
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

	body, client := io.Pipe()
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
	if _, err := client.Write([]byte("first half, ")); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct{ file, says string }{
		{"log-level: debug\nzone: z\n", "the configuration was read again: changed=log-level=debug"},
		{"log-level: [\n", "the configuration could not be reloaded; all settings stay as they were"},
		{"log-level: error\nzone: z\n", "settings take effect only after a restart: settings=zone"},
	} {
		write(step.file)
		before := len(node.Log())
		if err := node.Signal(syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		eventually(t, startPatience, func() error {
			if log := node.Log()[before:]; !strings.Contains(log, step.says) {
				return fmt.Errorf("no %q in the log: %s", step.says, log)
			}
			return nil
		})
	}
	if _, err := client.Write([]byte("second half")); err != nil {
		t.Fatal(err)
	}
	client.Close()
	if err := <-uploaded; err != nil {
		t.Errorf("an upload that spanned three SIGHUPs failed: %v", err)
	}
	node.stop()
}

func TestNodeStopsWhenItsTerminalCloses(t *testing.T) {
	t.Parallel()
	node, terminal := startInTerminal(t)
	if err := node.process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	eventually(t, startPatience, node.hasReadAgain) // while the terminal is open, SIGHUP only triggers a reload
	terminal.Close()
	select {
	case err := <-node.ended:
		if err != nil {
			t.Errorf("the node whose terminal was closed exited with %v, want a clean exit", err)
		}
	case <-time.After(stopPatience):
		t.Error("the node kept running after its terminal was closed; want it to stop")
	}
}

func TestNodeUnderNohupSurvivesItsTerminal(t *testing.T) {
	t.Parallel()
	node, terminal := startInTerminal(t, "nohup")
	terminal.Close()
	eventually(t, startPatience, node.hasReadAgain) // the kernel has sent a SIGHUP, as the terminal is gone
	if err := node.Ready(t.Context()); err != nil {
		t.Error(err)
	}
}

// inTerminal is a node that was started in a terminal.
type inTerminal struct {
	testNode
	process *os.Process
	ended   chan error
}

// startInTerminal starts a node in a terminal and waits until it serves. The optional arguments are a wrapper command,
// such as nohup.
func startInTerminal(t *testing.T, wrap ...string) (node inTerminal, terminal *os.File) {
	t.Helper()
	node = inTerminal{testNode: newTestNode(t, t.TempDir()), ended: make(chan error, 1)}
	terminal, end := openTerminal(t)
	defer end.Close()
	log, err := os.Create(node.LogPath)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	args := append(wrap, node.Args()...)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = end, log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true, Pdeathsig: syscall.SIGKILL}
	// The parent of this test may ignore SIGHUP, and the node would inherit that. Installing a handler prevents this,
	// because exec resets handled signals to their default action.
	handled := make(chan os.Signal, 1)
	signal.Notify(handled, syscall.SIGHUP)
	defer signal.Stop(handled)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill() })
	node.process = cmd.Process
	go func() { node.ended <- cmd.Wait() }()
	ctx, cancel := context.WithTimeout(t.Context(), startPatience)
	defer cancel()
	if err := node.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	return node, terminal
}

func (n inTerminal) hasReadAgain() error {
	if !strings.Contains(n.Log(), "the configuration was read again") {
		return errors.New("a SIGHUP has not made the node read its configuration again")
	}
	return nil
}

// openTerminal opens a pseudo-terminal and returns both ends: one for the terminal window and one for the program. The
// terminal buffers a few KiB of unread output.
func openTerminal(t *testing.T) (window, program *os.File) {
	t.Helper()
	window, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.IoctlSetPointerInt(int(window.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	number, err := unix.IoctlGetInt(int(window.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	program, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	return window, program
}
