package acceptance

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// stubborn is a job whose processes all ignore SIGTERM. One is a daemon: an orphan in a session of its own.
const stubborn = `trap '' TERM; (setsid sleep 600 & echo $! >> pids); sh -c 'sleep 600 & echo $! $$ >> pids; wait' &
	echo $$ >> pids; echo $PPID > guard; wait`

// untilEnd is a job that runs until the file 'end' exists.
const untilEnd = `echo $FENCING_TOKEN >> tokens; until [ -e end ]; do sleep 0.1; done`

// A locker runs 'estorajed lock' in a folder of its own.
type locker struct {
	kitchen
	key string
	url string
}

func newLocker(t *testing.T, server harness.Server) locker {
	return locker{kitchen{t: t, dir: t.TempDir(), server: server}, "locks/" + filepath.Base(t.Name()), "http://" + server.Address()}
}

// shell prepares a script, in which $lock is the command up to its own flags. It has no terminal.
func (l locker) shell(script string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(l.t.Context(), recipeTimeout)
	l.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "bash", "-c", script)
	cmd.Dir, cmd.WaitDelay = l.dir, time.Second
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "lock=" + binary + " lock -url " + l.url, "key=" + l.key, "url=" + l.url}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd
}

// hold starts a job under the lock. Its messages go to the file 'stderr'.
func (l locker) hold(ttl, job string) *exec.Cmd {
	cmd := l.shell(`exec $lock -ttl ` + ttl + ` $key sh -c "$job" 2>> stderr`)
	cmd.Env = append(cmd.Env, "job="+job)
	if err := cmd.Start(); err != nil {
		l.t.Fatal(err)
	}
	return cmd
}

func (l locker) requireExit(cmd *exec.Cmd, code int, message string) {
	l.t.Helper()
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != code || !strings.Contains(l.read("stderr"), message) {
		l.t.Errorf("got %v and %q, want exit code %d and %q", err, l.read("stderr"), code, message)
	}
}

func (l locker) awaitWords(file string, n int) []string {
	l.t.Helper()
	poll.UntilTrue(l.t, recipeTimeout, fmt.Sprint(file, " has ", n, " words"), func() bool { return len(strings.Fields(l.read(file))) >= n })
	return strings.Fields(l.read(file))
}

func (l locker) get() harness.Response {
	resp, _ := harness.NewClient(l.server, 1).Get(l.t.Context(), l.key) // an error has the status 0
	return resp
}

func (l locker) awaitRenewals(n int) {
	l.t.Helper()
	tags := map[string]bool{"": true}
	poll.UntilTrue(l.t, recipeTimeout, "the lease is renewed", func() bool { tags[l.get().ETag()] = true; return len(tags) > n+1 })
}

func (l locker) finish(holder *exec.Cmd) {
	l.t.Helper()
	if err := os.WriteFile(filepath.Join(l.dir, "end"), nil, 0o600); err != nil {
		l.t.Fatal(err)
	}
	l.requireExit(holder, 0, "")
	if got := l.get(); got.Status != http.StatusNotFound {
		l.t.Errorf("the lock was not released: %v", got)
	}
}

// behind puts a proxy before the server. serve may call pass to get the server's answer.
func (l *locker) behind(serve func(w http.ResponseWriter, r *http.Request, pass http.Handler)) {
	pass := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: l.server.Address()})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/_") { // like a balancer, it names no nodes
			http.NotFound(w, r)
			return
		}
		serve(w, r, pass)
	}))
	l.t.Cleanup(proxy.Close)
	l.url = proxy.URL
}

func running(pids []string) []string {
	return slices.DeleteFunc(slices.Clone(pids), func(pid string) bool { _, err := os.Stat("/proc/" + pid); return err != nil })
}

func TestLockCommand(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, t.TempDir())
	node.start()
	var wg sync.WaitGroup
	for name, test := range map[string]func(locker){
		"shell": testLockInAShell, "signals": testLockPassesSignals, "terminal": testLockOnATerminal,
		"script": testLockIsSharedWithTheScript, "lost-answers": testLockSurvivesLostAnswers,
		"cut-off": lockEndsJob("cut-off"), "killed": lockEndsJob("killed"), "frozen": lockEndsJob("frozen"),
		"stolen": lockEndsJob("stolen"), "guard-killed": lockEndsJob("guard-killed"),
	} {
		wg.Go(func() { t.Run(name, func(t *testing.T) { test(newLocker(t, node)) }) })
	}
	wg.Wait()
}

func testLockInAShell(l locker) {
	for _, tc := range []struct{ script, want string }{
		{`seq 1000 | $lock $key wc -l`, "1000\n"},
		{`$lock $key sh -c 'exit 7'; echo $?`, "7\n"},
		{`$lock $key sh -c 'kill -9 $$'; echo $?`, "137\n"},
		{`$lock -wait 5 $key echo -ttl 1 -help -version -- '' x`, "-ttl 1 -help -version --  x\n"},
		{`$lock $key -- echo a`, "a\n"},
		{`$lock $key sh -c 'cat <&3; echo "[$NO_PROXY]"' 3<<< three`, "three\n[]\n"},
		{`$lock $key yes | head -1; echo ${PIPESTATUS[0]}`, "y\n141\n"},
		{`trap '' HUP; $lock $key sh -c 'kill -HUP $$; echo alive'`, "alive\n"},
		{`$lock $key sh -c 'kill -INT $$; kill -QUIT $$; echo alive' & wait`, "alive\n"},
		{`$lock $key sh -c 'sleep 600 &'; echo $?`, "had left running (1); they must not outlast the lock\n0\n"},
		{`$lock $key $lock -wait 0 -conflict-exit-code 75 $key echo ran; echo $?`, "; the command was not run\n75\n"},
		{`$lock $key $lock -wait 200ms -conflict-exit-code 0 $key echo ran; echo $?`, "; the command was not run\n0\n"},
		{`$lock -conflict-exit-code 75 _x echo ran; echo $?`, "; the command was not run\n1\n"},
		{`$lock -conflict-exit-code 256 $key true; echo $?`, "such as 75\n2\n"},
		{`p=$($lock -ttl 10 $key sh -c 'sleep 600 > /dev/null & echo $!' 2> /dev/null); test -e /proc/$p || echo gone`, "gone\n"},
		{`$lock $key ./missing; echo $?`, "no such file or directory\n127\n"},
		{`$lock $key /; echo $?`, "\n126\n"},
		{`$lock $key $lock -wait 0 $key echo ran; echo $?`, "; the command was not run\n1\n"},
		{`$lock $key $lock -wait 200ms $key echo ran; echo $?`, "; the command was not run\n1\n"},
		{`$lock _x echo ran; echo $?`, "; the command was not run\n1\n"},
		{`$lock $key -ttl 5s true; echo $?`, "before the key\n2\n"},
		{`$lock -ttl never $key true; echo $?`, "30s or 5m\n2\n"},
		{`$lock -wait soon $key true; echo $?`, "0 to try once\n2\n"},
		{`$lock $key; echo $?`, "./deploy.sh\n2\n"},
	} {
		if out, err := l.shell(tc.script).CombinedOutput(); err != nil || !strings.HasSuffix(string(out), tc.want) {
			l.t.Errorf("%s: got %q and %v, want the end %q", tc.script, out, err, tc.want)
		}
		if got := l.get(); got.Status != http.StatusNotFound {
			l.t.Fatalf("%s: the lock was not released: %v", tc.script, got)
		}
	}
}

func testLockPassesSignals(l locker) {
	holder := l.hold("10s", `for s in INT TERM QUIT USR1 USR2; do trap "echo $s >> got" $s; done; `+untilEnd)
	l.awaitWords("tokens", 1)
	for i, s := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGTERM, syscall.SIGUSR1, syscall.SIGUSR2} {
		if err := syscall.Kill(-holder.Process.Pid, s); err != nil {
			l.t.Fatal(err)
		}
		l.awaitWords("got", i+1)
	}
	l.awaitRenewals(1) // a job that cleans up still needs its lock
	l.finish(holder)
	if got := l.read("got"); got != "INT\nTERM\nTERM\nUSR1\nUSR2\n" {
		l.t.Errorf("the job got the signals %q, want each once", got)
	}
}

func testLockOnATerminal(l locker) {
	window, tty := openTerminal(l.t)
	defer window.Close()
	shell := l.shell("exec bash --norc --noediting +o history -i")
	shell.Stdin, shell.Stdout, shell.Stderr, shell.SysProcAttr.Setctty = tty, tty, tty, true
	if err := shell.Start(); err != nil {
		l.t.Fatal(err)
	}
	tty.Close()
	go io.Copy(io.Discard, window)
	const job = `trap "echo int >> got" INT; echo $$ >> got; until [ "$a" = end ]; do read a < /dev/tty && echo $a >> got; done; exit 5`
	fmt.Fprintf(window, "$lock $key sh -c '%s'\n", job)
	pid := l.awaitWords("got", 1)[0]
	for i, keys := range []string{"one\n", "\x03", "two\n"} {
		fmt.Fprint(window, keys)
		l.awaitWords("got", i+2)
	}
	fmt.Fprint(window, "\x1a")
	poll.UntilTrue(l.t, recipeTimeout, "Ctrl-Z has stopped the job", func() bool {
		stat, _ := os.ReadFile("/proc/" + pid + "/stat")
		return strings.Contains(string(stat), ") T ")
	})
	fmt.Fprint(window, "echo shell >> got; fg; echo $? >> got\nend\n")
	if got := strings.Join(l.awaitWords("got", 7)[1:], " "); got != "one int two shell end 5" {
		l.t.Errorf("got %q, want the typed lines, one Ctrl-C, the shell's turn, and the exit code", got)
	}
	fmt.Fprint(window, `bash -c '$lock $key sh -c "echo x > began; exec sleep 600"; echo on > went'`+"\n")
	l.awaitWords("began", 1)
	fmt.Fprint(window, "\x03")
	poll.UntilTrue(l.t, recipeTimeout, "the lock is free", func() bool { return l.get().Status == http.StatusNotFound })
	fmt.Fprint(window, "exit 0\n")
	if l.requireExit(shell, 0, ""); l.read("went") != "" {
		l.t.Error("a script went on after Ctrl-C")
	}
}

func testLockIsSharedWithTheScript(l locker) {
	script, err := filepath.Abs("testdata/with-lock") // as earlier releases printed it
	if err != nil {
		l.t.Fatal(err)
	}
	// mkdir fails while another holder is inside.
	out, err := l.shell(`job='mkdir inside && echo $FENCING_TOKEN >> tokens && sleep 0.3 && rmdir inside'
		for i in 1 2; do $lock $key sh -c "$job" & sh ` + script + ` script sh -c "$job" & $lock $key sh -c "$job"; wait; done`).CombinedOutput()
	tokens := strings.Fields(l.read("tokens"))
	if err != nil || len(slices.Compact(tokens)) != 6 || !slices.IsSorted(tokens) || len(strings.Join(tokens, "")) != 6*24 {
		l.t.Errorf("the fencing tokens are %q, want six of one length that grow; %v: %s", tokens, err, out)
	}
}

func testLockSurvivesLostAnswers(l locker) {
	var seen sync.Map
	l.behind(func(w http.ResponseWriter, r *http.Request, pass http.Handler) {
		if n, _ := seen.LoadOrStore(r.Method, new(atomic.Int64)); r.Method != http.MethodGet && n.(*atomic.Int64).Add(1)%3 == 1 {
			pass.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		}
		pass.ServeHTTP(w, r)
	})
	holder := l.hold("8s", untilEnd)
	l.awaitWords("tokens", 1)
	l.awaitRenewals(4)
	l.finish(holder)
}

// lockEndsJob returns a test that a stubborn job has ended after a fault, while its lease still lasts.
func lockEndsJob(fault string) func(locker) {
	return func(l locker) {
		var cut atomic.Bool
		l.behind(func(w http.ResponseWriter, r *http.Request, pass http.Handler) {
			if cut.Load() {
				<-r.Context().Done()
				return
			}
			pass.ServeHTTP(w, r)
		})
		holder := l.hold("10s", stubborn)
		pids := l.awaitWords("pids", 4)
		guard, _ := strconv.Atoi(l.awaitWords("guard", 1)[0])
		code, message, err := 1, "cannot keep the lock", error(nil)
		switch fault {
		case "cut-off":
			cut.Store(true)
		case "killed":
			code, message, err = -1, "", syscall.Kill(-holder.Process.Pid, syscall.SIGKILL)
		case "frozen":
			err = syscall.Kill(-holder.Process.Pid, syscall.SIGSTOP)
		case "stolen":
			_, err = harness.NewClient(l.server, 1).Put(l.t.Context(), l.key, "thief")
		case "guard-killed":
			message, err = "has died", syscall.Kill(guard, syscall.SIGKILL)
		}
		if err != nil {
			l.t.Fatal(err)
		}
		poll.UntilTrue(l.t, recipeTimeout, "the job has ended", func() bool {
			free, left := l.get().Status == http.StatusNotFound, running(pids)
			if free && len(left) > 0 {
				l.t.Fatalf("the lock is free, but the processes %v still run", left)
			}
			return len(left) == 0
		})
		_ = holder.Process.Signal(syscall.SIGCONT) // it may have ended
		l.requireExit(holder, code, message)
		if got := l.get(); fault == "stolen" && string(got.Body) != "thief" {
			l.t.Errorf("the other holder's lock was changed: %v", got)
		}
	}
}

func TestLockOutlastsAHungNode(t *testing.T) {
	t.Parallel()
	cluster := startTestCluster(t, 3)
	l := newLocker(t, cluster.Nodes[1])
	l.url = "http://" + cluster.Nodes[0].Address()
	holder := l.hold("10s", untilEnd)
	l.awaitWords("tokens", 1)
	if err := cluster.Nodes[0].Freeze(t.Context()); err != nil {
		t.Fatal(err)
	}
	l.awaitRenewals(3)
	l.finish(holder)
}

func TestLockFindsTheOtherNodesAfterAFailedStart(t *testing.T) {
	t.Parallel()
	cluster := startTestCluster(t, 3, "-partitions=16")
	l := newLocker(t, cluster.Nodes[1])
	var started, broken atomic.Bool
	pass := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: cluster.Nodes[0].Address()})
	first := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !started.Swap(true) || broken.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		got := httptest.NewRecorder()
		pass.ServeHTTP(got, r)
		maps.Copy(w.Header(), got.Header())
		w.Header().Del("Content-Length")
		w.WriteHeader(got.Code)
		fmt.Fprint(w, strings.ReplaceAll(got.Body.String(), cluster.Nodes[0].Address(), r.Host)) // so it counts as that node, not as a tunnel
	}))
	defer first.Close()
	l.url = first.URL
	holder := l.hold("20s", untilEnd)
	l.awaitWords("tokens", 1)
	broken.Store(true)
	l.awaitRenewals(1)
	l.finish(holder)
}
