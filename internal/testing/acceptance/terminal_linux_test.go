package acceptance

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

func TestNodeStopsWhenItsTerminalCloses(t *testing.T) {
	t.Parallel()
	node, terminal := startInTerminal(t)
	if err := node.process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, startTimeout, node.checkReloaded) // while the terminal is open, SIGHUP only triggers a reload
	terminal.Close()
	select {
	case err := <-node.ended:
		if err != nil {
			t.Errorf("the node whose terminal was closed exited with %v, want a clean exit", err)
		}
	case <-time.After(stopTimeout):
		t.Error("the node kept running after its terminal was closed; want it to stop")
	}
}

func TestNodeUnderNohupSurvivesItsTerminal(t *testing.T) {
	t.Parallel()
	node, terminal := startInTerminal(t, "nohup")
	terminal.Close()
	poll.Until(t, startTimeout, node.checkReloaded) // the kernel has sent a SIGHUP, as the terminal is gone
	if err := node.Ready(t.Context()); err != nil {
		t.Error(err)
	}
}

// terminalNode is a node that was started in a terminal.
type terminalNode struct {
	testNode
	process *os.Process
	ended   chan error
}

// startInTerminal starts a node in a terminal and waits until it serves. The optional arguments are a wrapper command,
// such as nohup.
func startInTerminal(t *testing.T, wrap ...string) (node terminalNode, terminal *os.File) {
	t.Helper()
	node = terminalNode{testNode: newTestNode(t, t.TempDir()), ended: make(chan error, 1)}
	terminal, tty := openTerminal(t)
	defer tty.Close()
	log, err := os.Create(node.LogPath)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	args := append(wrap, node.Args()...)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, log, log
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
	rig.Within(t, startTimeout, node.Ready)
	return node, terminal
}

func (n terminalNode) checkReloaded() error {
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
