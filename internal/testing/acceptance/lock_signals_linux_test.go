package acceptance

import (
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// A script's background job ignores SIGINT, and nohup SIGHUP. Children inherit that, unless there is a handler.
func init() {
	for _, s := range []os.Signal{unix.SIGINT, unix.SIGHUP} {
		if signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
}

// processTree returns a process and its descendants, parents first.
func processTree(pid int) []int {
	tree := []int{pid}
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, list := range lists {
		children, _ := os.ReadFile(list) // the thread may have ended
		for child := range strings.FieldsSeq(string(children)) {
			n, _ := strconv.Atoi(child)
			tree = append(tree, processTree(n)...)
		}
	}
	return tree
}

// The command tells one signal from two by the time between them, so the sender must not be held up.
func TestTimedLockedCommandGetsEachSignalOnce(t *testing.T) {
	node := newTestNode(t, t.TempDir())
	node.start()
	var wg sync.WaitGroup
	for name, receivers := range map[string]func(lock int) []int{
		"kill":    func(lock int) []int { return []int{lock} },
		"group":   func(lock int) []int { return []int{-lock} },
		"timeout": func(lock int) []int { return []int{lock, -lock} },
		"systemd": processTree,
		"children-first": func(lock int) []int {
			tree := processTree(lock)
			slices.Reverse(tree)
			return tree
		},
		"pidof": func(lock int) []int {
			return slices.DeleteFunc(processTree(lock), func(pid int) bool {
				program, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
				return filepath.Base(program) != filepath.Base(binary)
			})
		},
	} {
		for _, place := range []string{"service", "terminal", "own-group"} {
			wg.Go(func() {
				t.Run(name+"-"+place, func(t *testing.T) { testSignalsArriveOnce(newLocker(t, node), place, receivers) })
			})
		}
	}
	wg.Wait()
}

func testSignalsArriveOnce(l locker, place string, receivers func(lock int) []int) {
	const job = `ulimit -c 0; for s in INT TERM HUP QUIT USR1; do trap "echo SIG$s >> got" $s; done; echo $PPID > guard; ` + untilEnd
	holder := l.shell(`exec $lock $key $wrapper sh -c "$job" 2>> stderr`)
	if holder.Env = append(holder.Env, "job="+job); place == "own-group" {
		holder.Env = append(holder.Env, "wrapper=setsid")
	}
	if place != "service" {
		window, tty := openTerminal(l.t)
		defer window.Close()
		defer tty.Close()
		holder.Stdin, holder.SysProcAttr.Setctty = tty, true
		go io.Copy(io.Discard, window)
	}
	if err := holder.Start(); err != nil {
		l.t.Fatal(err)
	}
	guard, _ := strconv.Atoi(l.awaitWords("guard", 1)[0])
	poll.UntilTrue(l.t, recipeTimeout, "the guard has left the job", func() bool { session, _ := unix.Getsid(guard); return session == guard })
	var want []string
	for _, s := range []syscall.Signal{unix.SIGINT, unix.SIGINT, unix.SIGTERM, unix.SIGTERM, unix.SIGHUP, unix.SIGQUIT} {
		for _, pid := range receivers(holder.Process.Pid) {
			_ = unix.Kill(pid, s) // the job's sleep may have ended
		}
		l.awaitWords("got", len(want)+1)
		// Signals are passed on in their order, so a repeat would arrive before this one.
		if err := holder.Process.Signal(unix.SIGUSR1); err != nil {
			l.t.Fatal(err)
		}
		want = append(want, unix.SignalName(s), "SIGUSR1")
		if got := l.awaitWords("got", len(want)); !slices.Equal(got, want) {
			l.t.Errorf("the job got %v, want %v", got, want)
			break
		}
	}
	l.finish(holder)
}

// The child reports its signals, and ends at SIGUSR1. The script passes that on after its own SIGTERM.
func TestKillOfLockReachesOnlyItsCommand(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, t.TempDir())
	node.start()
	l := newLocker(t, node)
	const child = `trap "echo child >> got" TERM; trap exit USR1; echo $$ > child; while :; do sleep 0.05; done`
	holder := l.shell(`exec $lock $key sh -c "$job"`)
	holder.Env = append(holder.Env, "child="+child, `job=trap 'kill -USR1 $!; wait $!; echo script >> got' TERM; sh -c "$child" & `+untilEnd)
	if err := holder.Start(); err != nil {
		t.Fatal(err)
	}
	l.awaitWords("child", 1)
	if err := holder.Process.Signal(unix.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if got := l.awaitWords("got", 1); !slices.Equal(got, []string{"script"}) {
		t.Errorf("SIGTERM has reached %v", got)
	}
	l.finish(holder)
}

func TestBackgroundJobOfAScriptGetsAnInterruptThatItHandles(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, t.TempDir())
	node.start()
	l := newLocker(t, node)
	// A shell cannot trap what it has inherited as ignored.
	holder := l.shell(`trap '' INT; exec $lock $key env --default-signal=INT sh -c "$job"`)
	holder.Env = append(holder.Env, `job=trap "echo int >> got" INT; echo up >> got; `+untilEnd)
	if err := holder.Start(); err != nil {
		t.Fatal(err)
	}
	l.awaitWords("got", 1)
	if err := holder.Process.Signal(unix.SIGINT); err != nil {
		t.Fatal(err)
	}
	l.awaitWords("got", 2)
	l.finish(holder)
}
