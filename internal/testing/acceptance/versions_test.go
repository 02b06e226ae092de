package acceptance

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// A team sends requests and runs commands with its token.
type team struct {
	operator
	server harness.Server
	token  string
}

func teamAt(t *testing.T, server harness.Server, token string) team {
	o := operatorAt(t, server)
	o.env = append(o.env, "ESTORAJED_TOKEN="+token)
	return team{o, server, token}
}

func (m team) send(status int, method, target, body string, header ...string) harness.Response {
	m.t.Helper()
	return requireStatus(m.t, status)(sendTo(m.t, m.server, method, target, body, append(header, "Authorization", "Bearer "+m.token)...))
}

func (m team) wantValue(target, want string) {
	m.t.Helper()
	if got := string(m.send(http.StatusOK, "GET", target, "").Body); got != want {
		m.t.Errorf("%s is %.40q, want %.40q", target, got, want)
	}
}

func (m team) versions(target string) []apitypes.Version {
	m.t.Helper()
	var list struct{ Versions []apitypes.Version }
	if err := json.Unmarshal(m.send(http.StatusOK, "GET", target, "").Body, &list); err != nil {
		m.t.Fatal(err)
	}
	return list.Versions
}

// moment returns a time that lies after all earlier writes, and before all later ones.
func (m team) moment() string {
	var at time.Time
	for range 2 {
		at = time.Now()
		poll.Until(m.t, outageTimeout, func() error {
			if time.Since(at) < 5*time.Millisecond {
				return fmt.Errorf("it is still %v", at)
			}
			return nil
		})
	}
	return at.Format(time.RFC3339Nano)
}

func bare(etag string) string { return strings.Trim(etag, `"`) }

func TestOnlyAnAdminDestroysAValueAndNoListShowsVersions(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "tokens.yaml")
	tokens := []string{makeToken(t, file, "ci", "-read=f/", "-write=f/"), makeToken(t, file, "other", "-read=g/", "-write=g/"), makeToken(t, file, "root", "-admin", "-read=")}
	c := startTestCluster(t, 3, "-partitions=16", "-token-file="+file, "-keep=f/=1h", "-audit=f/", "-quota=f/=1MiB", "-public=f/")
	balancer := c.startBalancer()
	ci, other, root := teamAt(t, balancer, tokens[0]), teamAt(t, balancer, tokens[1]), teamAt(t, balancer, tokens[2])
	const k, versions = "/f/a@%0A", "/_versions/f/a@%0A"
	long := strings.Repeat("v", 400<<10)
	first := ci.send(http.StatusCreated, "PUT", k, long, "Content-Type", "text/x-first").ETag()
	ci.send(http.StatusPreconditionFailed, "PUT", k, "no", "If-None-Match", "*")
	ci.send(http.StatusPreconditionFailed, "DELETE", k, "", "If-Match", `"1-1"`)
	secret := ci.send(http.StatusOK, "PUT", k, "hunter2", "If-Match", first).ETag()
	ci.send(http.StatusOK, "PATCH", k+"?ttl=1s", "")
	ci.send(http.StatusCreated, "PUT", "/f/short?ttl=1s", "short")
	poll.Until(t, outageTimeout, func() error { return checkListOf(root, "") })

	kept := ci.versions("/_versions?prefix=f/")
	if len(kept) != 4 || kept[0].ETag != first || kept[0].Writer != "ci" || kept[0].Size != int64(len(long)) || kept[1].Follows != first || !kept[2].Deleted {
		t.Fatalf("the versions are %+v", kept)
	}
	if rest := ci.versions("/_versions?limit=1&after=" + kept[2].Cursor); len(rest) != 1 || rest[0].Key != "f/short" {
		t.Errorf("the last page is %+v", rest)
	}
	if got := ci.send(http.StatusOK, "GET", versions+"?etag="+bare(first), ""); string(got.Body) != long || got.ETag() != first || got.Header.Get("Content-Type") != "text/x-first" {
		t.Errorf("the first version is %v, %v", got.Header, got)
	}
	ci.wantValue("/_versions/f/short?etag="+bare(kept[3].ETag), "short")
	other.send(http.StatusForbidden, "GET", versions+"?etag="+bare(first), "")
	other.send(http.StatusForbidden, "POST", versions+"?etag="+bare(first), "")
	requireStatus(t, http.StatusUnauthorized)(sendTo(t, balancer, "GET", versions, ""))
	if seen := other.versions("/_versions"); len(seen) > 0 {
		t.Errorf("another team sees %+v", seen)
	}
	for _, out := range [][]byte{root.run(nil, 0, "no keys", "export"), root.send(http.StatusOK, "GET", "/_keys?prefix=_", "").Body, root.send(http.StatusMultiStatus, "PROPFIND", "/", "", "Depth", "1").Body} {
		if bytes.Contains(out, []byte("_old")) {
			t.Errorf("a version shows in %q", out)
		}
	}
	requireParts(t, ci.run(nil, 0, "", "du", "f/"), "earlier versions", "400 KiB")
	poll.Until(t, outageTimeout, func() error {
		if got, _ := sendTo(t, c.Nodes[0], "PUT", "/f/big", long+long, "Authorization", "Bearer "+ci.token); !strings.Contains(string(got.Body), "estorajed destroy") {
			root.run(nil, 0, "", "destroy", "f/big", bare(got.ETag()), "-yes")
			return fmt.Errorf("a write beyond the quota gets %v", got)
		}
		return nil
	})

	ci.send(http.StatusForbidden, "DELETE", versions+"?etag="+bare(secret), "")
	root.run(nil, 0, "destroyed", "destroy", "f/a@\n", bare(secret), "-yes")
	ci.send(http.StatusNotFound, "GET", versions+"?etag="+bare(secret), "")
	current := ci.send(http.StatusCreated, "POST", versions+"?etag="+bare(first), "").ETag()
	root.run(nil, 0, "destroyed 3 earlier versions", "destroy", "-prefix=f/", "-yes")
	root.send(http.StatusConflict, "DELETE", versions+"?etag="+bare(current), "")
	ci.wantValue(k, long)
	root.run(nil, 0, "present value", "destroy", "f/a@\n", bare(current), "-yes")
	if left := ci.versions(versions); len(left) > 0 {
		t.Errorf("%+v are left", left)
	}
	ci.send(http.StatusBadRequest, "PUT", "/f/"+strings.Repeat("k", 993), "")

	c.stop()
	var log strings.Builder
	for _, n := range c.Nodes {
		log.WriteString(n.Log())
	}
	for _, line := range []string{
		`audit: method=PUT route=/\{key\} key="f/a%40%0A" token=ci client=\S+ status=200 etag=` + bare(secret) + ` remote=\S+ trace_id=\w+`,
		`audit: method=EXPIRE key=f/short status=204 etag=` + bare(kept[3].ETag),
		`audit: method=DELETE route=/_versions/\{key\} key="f/a%40%0A" token=root client=\S+ status=204 etag=` + bare(secret),
		`audit: method=POST .* token=other .* status=403`, `refused request: method=GET .* token=other reason=forbidden`,
	} {
		if !regexp.MustCompile(line).MatchString(log.String()) || strings.Contains(log.String(), "hunter2") {
			t.Errorf("the log lacks %s, or has a value", line)
		}
	}
}

func checkListOf(m team, want string) error {
	if got := string(m.send(http.StatusOK, "GET", "/_keys", "").Body); got != want {
		return fmt.Errorf("the keys are %q, want %q", got, want)
	}
	return nil
}

func TestRestoreReturnsAPrefixToATimeAndCanBeUndone(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, t.TempDir(), "-keep==1h", "-audit=p/run", "-log-level=error")
	n.start()
	m := teamAt(t, n, "")
	for _, k := range []string{"changed", "deleted", "again", "same", "run"} {
		m.send(http.StatusCreated, "PUT", "/p/"+k, "good")
	}
	m.send(http.StatusNoContent, "DELETE", "/p/again", "")
	m.send(http.StatusCreated, "PUT", "/p/lease?ttl=1h", "holder", "If-None-Match", "*")
	m.send(http.StatusOK, "PUT", "/p/changed?ttl=1h", "good")
	good := m.moment()
	m.send(http.StatusOK, "PATCH", "/p/lease?ttl=1h", "")
	m.send(http.StatusNoContent, "DELETE", "/p/lease", "")
	m.send(http.StatusOK, "PATCH", "/p/changed?ttl=2h", "")
	m.send(http.StatusOK, "PUT", "/p/changed", "bad")
	m.send(http.StatusBadRequest, "PUT", "/p/same", "{}", "Content-Type", apitypes.LockType)
	m.send(http.StatusNoContent, "DELETE", "/p/deleted", "")
	m.send(http.StatusCreated, "PUT", "/p/again", "bad")
	m.send(http.StatusCreated, "PUT", "/p/new", "bad")
	m.send(http.StatusOK, "PUT", "/p/run", "bad")
	m.send(http.StatusOK, "LOCK", "/p/run.lock", `{"ID":"run"}`)

	requireParts(t, m.run(nil, 1, "add -yes", "restore", "-prefix=p/", "-at", good), "roll back p/changed", "undelete p/deleted", "delete p/again")
	m.wantValue("/p/changed", "bad")
	said, _ := m.command("restore", "-prefix=p/", "-at", good, "-yes").CombinedOutput()
	requireParts(t, said, "p/run: not restored: a run holds the lock")
	undo := regexp.MustCompile(`to undo it, restore -at (\S+Z)`).FindSubmatch(said)
	if undo == nil {
		t.Fatalf("the restore names no way back: %s", said)
	}
	requireParts(t, said, "p/lease: left alone: it was written like a lease", "p/run.lock: left alone: it is a lock", "p/changed: restored without its deadline")
	m.run(nil, 1, "p/new: left alone: it was created later", "restore", "-prefix=p/new", "-at", good, "-yes")
	m.wantValue("/p/changed", "good")
	m.wantValue("/p/deleted", "good")
	m.wantValue("/p/run", "bad")
	if err := checkListOf(m, "p/changed\np/deleted\np/new\np/run\np/run.lock\np/same\n"); err != nil {
		t.Error(err)
	}
	m.run(nil, 0, "restored 3 keys", "restore", "-prefix=p/", "-at", string(undo[1]), "-yes")
	m.wantValue("/p/changed", "bad")
	m.wantValue("/p/again", "bad")
	m.send(http.StatusNotFound, "GET", "/p/deleted", "")
	m.run(nil, 2, "is no time", "restore", "-prefix=p/", "-at=20")
	if n.stop(); !strings.Contains(n.Log(), "audit: method=LOCK") {
		t.Error("-log-level hides the audit log")
	}
}

func TestRestoredStateStaysFenced(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, t.TempDir(), "-keep==1h")
	n.start()
	m := teamAt(t, n, "")
	apply := func(id string, serial, status int) {
		t.Helper()
		holder := `{"ID":"` + id + `","Operation":"OperationTypeApply"}`
		m.send(http.StatusOK, "LOCK", "/s.lock", holder)
		m.send(status, "POST", "/s?ID="+id, fmt.Sprintf(`{"serial":%d}`, serial))
		m.send(http.StatusOK, "UNLOCK", "/s.lock", holder)
	}
	apply("a", 1, http.StatusCreated)
	apply("b", 9, http.StatusOK)
	m.run(nil, 0, "restored s", "restore", "s")
	m.send(http.StatusConflict, "POST", "/s?ID=b", `{"serial":10}`)
	apply("b", 9, http.StatusConflict)
	m.wantValue("/s", `{"serial":1}`)
	apply("c", 2, http.StatusOK)
	const pushed = `{"serial":7}` // as by 'terraform state push -lock=false'
	sum := md5.Sum([]byte(pushed))
	m.send(http.StatusOK, "POST", "/s", pushed, "Content-Type", "application/json", "Content-MD5", base64.StdEncoding.EncodeToString(sum[:]))
	m.run(nil, 0, "restored s", "restore", "s")
	m.send(http.StatusConflict, "POST", "/s?ID=stalled", `{"serial":2}`)
	backup := m.run(nil, 0, "exported", "export")
	apply("d", 3, http.StatusOK)
	m.send(http.StatusOK, "LOCK", "/s.lock", `{"ID":"e"}`)
	m.run(backup, 1, "a run holds the lock", "import", "-overwrite")
	m.send(http.StatusOK, "UNLOCK", "/s.lock", "")
	m.run(backup, 0, "imported 1 key", "import", "-overwrite")
	m.send(http.StatusConflict, "POST", "/s?ID=d", `{"serial":4}`)
	if locks := m.versions("/_versions/s.lock"); len(locks) > 0 {
		t.Errorf("locks are kept: %+v", locks)
	}
}

func TestImportLeavesLocksOutAndSaysWhatItReplaces(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, t.TempDir(), "-expire=cache/=1h,renew")
	n.start()
	m := teamAt(t, n, "")
	for _, target := range []string{"/shop", "/shop-staging", "/cache/entry", "/cache/lease?ttl=30m", "/soon?ttl=6s"} {
		m.send(http.StatusCreated, "PUT", target, "night")
	}
	m.send(http.StatusOK, "LOCK", "/shop.lock", `{"ID":"run"}`)
	backup := m.run(nil, 0, "exported 6 keys", "export")
	m.run(nil, 0, "deleted", "delete", "-all", "-yes")
	m.send(http.StatusCreated, "PUT", "/shop", "day")
	m.send(http.StatusCreated, "PUT", "/shop-staging", "day")
	requireParts(t, m.run(backup, 0, `also selects "shop-staging"`, "import", "-prefix=shop", "-overwrite", "-dry-run"), "replace shop\n", "replace shop-staging\n")
	requireParts(t, m.run(backup, 0, "imported 1 key", "import", "-key=shop", "-overwrite"), "replaced shop\n")
	m.wantValue("/shop-staging", "day")
	m.run(backup, 1, `no key matches "shp"`, "import", "-key=shop", "-key=shp", "-overwrite")
	m.run(backup, 0, "shop-staging: kept as it is", "import", "-prefix=shop")
	m.run(backup, 0, "left out 1 lock", "import", "-overwrite", "-except=soon")
	m.send(http.StatusNotFound, "GET", "/shop.lock", "")
	m.run(backup, 0, "matched 4 keys", "verify", "-except=soon")
	requireParts(t, m.send(http.StatusOK, "PATCH", "/cache/entry?ttl=rule&dry-run=true", "").Body, string(apitypes.KeptCurrent))
	requireParts(t, m.send(http.StatusOK, "PATCH", "/cache/lease?ttl=rule&dry-run=true", "").Body, `"own_ttl":true`)
	poll.Until(t, outageTimeout, func() error {
		cmd := m.command("import", "-key=soon", "-dry-run")
		cmd.Stdin = bytes.NewReader(backup)
		if out, _ := cmd.CombinedOutput(); !bytes.Contains(out, []byte("-expired")) {
			return fmt.Errorf("the import says %s", out)
		}
		return nil
	})
	m.run(backup, 0, "imported 1 key", "import", "-key=soon", "-expired")
	if ttl := m.send(http.StatusOK, "GET", "/soon", "").Header.Get(apitypes.TTLHeader); ttl != "" {
		t.Errorf("the key expires again, in %s s", ttl)
	}
	m.run(nil, 1, "leading slash", "export", "-prefix=/cache/")
}

// TestUndoRunsAsPrinted makes each mistake of the manual's page, and runs the lines under its heading.
func TestUndoRunsAsPrinted(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../packaging/docs/operate/undo.md")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.Symlink(binary, filepath.Join(dir, "estorajed")); err != nil {
		t.Fatal(err)
	}
	flags := []string{"-partitions=16", "-keep=terraform/=90d", "-keep=config/=30d"}
	c := startTestCluster(t, 3, flags...)
	m := teamAt(t, c.startBalancer(), "")
	follow := func(heading string, env ...string) {
		t.Helper()
		_, section, found := strings.Cut(string(page), "\n## "+heading+"\n")
		section, _, _ = strings.Cut(section, "\n## ")
		commands := regexp.MustCompile(`(?m)^    estorajed .*$`).FindAllString(strings.ReplaceAll(section, "    $ ", "    "), -1)
		cmd := exec.Command("sh", "-ec", strings.Join(commands, "\n"))
		cmd.Dir, cmd.Env = dir, append(env, "PATH="+dir+":"+os.Getenv("PATH"), "ESTORAJED_URL=http://"+m.server.Address())
		if out, err := cmd.CombinedOutput(); err != nil || !found {
			t.Fatalf("%s: %v\n%s", heading, err, out)
		}
	}
	good := m.send(http.StatusCreated, "PUT", "/terraform/shop", "good").ETag()
	m.send(http.StatusCreated, "PUT", "/config/web", "good")
	backup := filepath.Join(dir, "night.tar")
	if err := os.WriteFile(backup, m.run(nil, 0, "exported", "export"), 0o600); err != nil {
		t.Fatal(err)
	}
	m.send(http.StatusCreated, "PUT", "/terraform/shop-staging", "today")

	m.send(http.StatusOK, "PUT", "/terraform/shop", "bad")
	follow("A Terraform state was overwritten", "etag="+bare(good))
	m.wantValue("/terraform/shop", "good")

	before := m.moment()
	m.run(nil, 0, "deleted", "delete", "-prefix=config/", "-yes")
	follow("A prefix was deleted", "time="+before)
	m.wantValue("/config/web", "good")

	m.send(http.StatusOK, "PUT", "/terraform/shop", "bad")
	follow("No version was kept", "backup="+backup)
	m.wantValue("/terraform/shop", "good")
	m.wantValue("/terraform/shop-staging", "today")

	c.Kill()
	m = teamAt(t, startTestCluster(t, 3, flags...).startBalancer(), "")
	if page, err = os.ReadFile("../../../packaging/docs/setup/without-init.md"); err != nil {
		t.Fatal(err)
	}
	follow("Recover a lost cluster", "backup="+backup)
	m.wantValue("/terraform/shop", "good")
	m.wantValue("/config/web", "good")
}

func requireParts(t *testing.T, output []byte, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !bytes.Contains(output, []byte(part)) {
			t.Errorf("the output lacks %q:\n%s", part, output)
		}
	}
}
