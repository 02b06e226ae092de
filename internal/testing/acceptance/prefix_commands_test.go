package acceptance

import (
	"bufio"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func requireText(t *testing.T, output []byte, want ...string) {
	t.Helper()
	if got := strings.Join(strings.Fields(string(output)), " "); got != strings.Join(want, " ") {
		t.Errorf("the output is\n%s\nwant\n%s", output, strings.Join(want, "\n"))
	}
}

func TestDuSumsFoldersAndMistypedPrefixesGetAdvice(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "tokens.yaml")
	all, narrow := makeToken(t, file, "all", "-read=", "-write="), makeToken(t, file, "narrow", "-read=a/b/")
	n := newTestNode(t, t.TempDir(), "-token-file="+file)
	o := operatorAt(t, n)
	o.run(nil, 0, rules.CheckPrefix("x/*").Error(), "token", "star", "-read=x/*", "-token-file="+file)
	o.run(nil, 2, rules.CheckPrefix("/x/").Error(), "token", "slash", "-read=/x/", "-token-file="+file)
	n.start()
	for k, size := range map[string]int{"a": 1, "a/": 2, "a/b/1": 5000, "a/b/c/2": 10, "a/b0": 20, "a/c/1": 0, "z/1": 7, "%2Freal/*": 3} {
		requireStatus(t, http.StatusCreated)(sendTo(t, n, "PUT", "/"+k, strings.Repeat("v", size), "Authorization", "Bearer "+all))
	}
	const header = "KEYS SIZE FOR A QUOTA FOLDER"
	o.env = append(o.env, "ESTORAJED_TOKEN="+narrow)
	requireText(t, o.run(nil, 0, "the token may read only some", "du"), header, "2 4.9 KiB 12 KiB a/", "2 4.9 KiB 12 KiB total")
	o.env[1] = "ESTORAJED_TOKEN=" + all
	requireText(t, o.run(nil, 0, "", "du", "-bytes", "a/"), header, "2 5010 12288 a/b/", "1 0 4096 a/c/", "2 22 8192 (in no further folder)", "5 5032 24576 total")

	backup := o.run(nil, 0, "", "export")
	for _, typed := range []string{"/a/", "a/*"} {
		advice := rules.CheckPrefix(typed).Error()
		for command, code := range map[string]int{"ls ": 0, "du ": 0, "export -prefix=": 0, "import -prefix=": 1, "verify -prefix=": 1, "delete -prefix=": 0, "expire -prefix=": 0} {
			if command+typed == "export -prefix=/a/" {
				code = 1
			}
			o.run(backup, code, advice, strings.Fields(command+typed)...)
		}
		watch := o.command("watch", typed)
		notes, _ := watch.StderrPipe()
		if err := watch.Start(); err != nil {
			t.Fatal(err)
		}
		deadline := time.AfterFunc(outageTimeout, func() { watch.Process.Kill() })
		if line, _ := bufio.NewReader(notes).ReadString('\n'); !strings.Contains(line, advice) {
			t.Errorf("watch %s says %q", typed, line)
		}
		deadline.Reset(0)
		watch.Wait()
	}
	for _, command := range []string{"ls ", "du ", "verify -prefix=", "delete -prefix=", "expire -prefix="} {
		cmd := o.command(strings.Fields(command + "/real/*")...)
		cmd.Stdin = strings.NewReader(string(backup))
		if out, _ := cmd.CombinedOutput(); len(out) == 0 || strings.Contains(string(out), "note") {
			t.Errorf("%s of a key that exists: %s", command, out)
		}
	}
	n.awaitLog("the token star has the prefix")
}

func TestExpireAppliesTodaysRulesAndLosesNoWrite(t *testing.T) {
	t.Parallel()
	settings := filepath.Join(t.TempDir(), "node.yaml")
	setRules := func(text string) {
		if err := os.WriteFile(settings, []byte("expire: ["+text+"]\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	setRules("c/old/=1h, c/keep/=1h, c/same/=2d")
	n := newTestNode(t, t.TempDir(), "-config="+settings)
	n.start()
	for _, target := range []string{"c/plain", "c/raced", "c/gone", "c/old/a", "c/keep/a", "c/same/a", "c/lease?ttl=1h", "other"} {
		requireStatus(t, http.StatusCreated)(sendTo(t, n, "PUT", "/"+target, "v"))
	}
	requireStatus(t, http.StatusOK)(sendTo(t, n, "LOCK", "/c/state.lock", `{"ID":"run"}`))
	setRules("c/=30d, c/keep/=never, c/same/=2d")
	n.Signal(syscall.SIGHUP)
	poll.Until(t, outageTimeout, func() error {
		got, err := sendTo(t, n, "PATCH", "/c/plain?ttl=rule&dry-run=true", "")
		if !strings.Contains(n.Log(), `"estorajed expire -prefix 'c/'"`) || !strings.Contains(string(got.Body), `"added"`) {
			return fmt.Errorf("the reload has not acted, or names no command: %v, %v", got, err)
		}
		return nil
	})
	requireDays := func(want map[string]int) {
		t.Helper()
		for k, days := range want {
			seconds := -24 * 3600
			fmt.Sscan(requireStatus(t, http.StatusOK)(sendTo(t, n, "HEAD", "/"+k, "")).Header.Get("Estorajed-Ttl"), &seconds)
			if got := (seconds + 36*3600) / (24 * 3600); got-1 != days {
				t.Errorf("%s has %d days left, want %d (-1 is never)", k, got-1, days)
			}
		}
	}
	requireText(t, operatorAt(t, n).run(nil, 1, "this would change 5 keys", "expire", "-prefix=c/"),
		"3 keys PERMANENT until now: will expire 30d from now",
		"1 key another rule's deadline until now: will expire 30d from now",
		"1 key another rule's deadline until now: will never expire",
		"1 key left alone: already as the rules say",
		"1 key left alone: own ttl, such as leases (-own-ttl includes them)",
		"1 key left alone: Terraform's locks")
	requireStatus(t, http.StatusConflict)(sendTo(t, n, "PATCH", "/c/plain?ttl=rule&rules=other", ""))
	requireStatus(t, http.StatusBadRequest)(sendTo(t, n, "PATCH", "/c/plain?ttl=rule&dry-run", ""))
	requireStatus(t, http.StatusBadRequest)(sendTo(t, n, "PATCH", "/c/plain?ttl=1h&dry-run=true", ""))
	requireDays(map[string]int{"c/plain": -1, "c/old/a": 0, "c/keep/a": 0})

	// Other clients write between the count and the first change.
	race := sync.OnceFunc(func() {
		sendTo(t, n, "PUT", "/c/raced?ttl=5d", "newer")
		sendTo(t, n, "DELETE", "/c/gone", "")
	})
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.Address()})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("If-Match") != "" {
			race()
		}
		forward.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	o := operator{t, []string{"ESTORAJED_URL=" + proxy.URL}}
	o.run(nil, 0, "2 had been written or deleted in the meantime", "expire", "-prefix=c/", "-yes")
	requireDays(map[string]int{"c/plain": 30, "c/old/a": 30, "c/keep/a": -1, "c/same/a": 2, "c/raced": 5, "c/lease": 0, "c/state.lock": -1, "other": -1})
	requireStatus(t, http.StatusNotFound)(sendTo(t, n, "GET", "/c/gone", ""))
	o.run(nil, 0, "needs a change", "expire", "-prefix=c/")
	o.run(nil, 0, "changed 2 keys (6 B)", "expire", "-all", "-own-ttl", "-yes")
	requireDays(map[string]int{"c/raced": 30, "c/lease": 30, "c/state.lock": -1, "other": -1})
}
