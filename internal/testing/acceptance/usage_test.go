package acceptance

import (
	"archive/tar"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// sendAs sends a request with a token, as if through a balancer. A body makes it a write.
func (n testNode) sendAs(token, from, path, body string) (status int, answer string) {
	n.t.Helper()
	c := harness.NewClient(n, 0).API
	defer c.CloseIdleConnections()
	path, rawQuery, _ := strings.Cut(path, "?")
	query, _ := url.ParseQuery(rawQuery)
	r := client.Request{Path: path, Query: query, Header: http.Header{"Authorization": {"Bearer " + token}, "X-Forwarded-For": {from}}}
	if body != "" {
		r.Method, r.Body = http.MethodPut, strings.NewReader(body)
	}
	resp, err := c.Do(n.t.Context(), r)
	if err != nil {
		n.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(text)
}

func wantMatches(t *testing.T, text string, patterns ...string) {
	t.Helper()
	if err := checkMatches(text, patterns...); err != nil {
		t.Error(err)
	}
}

// checkMatches wants no match of a pattern that begins with "!".
func checkMatches(text string, patterns ...string) (err error) {
	for _, pattern := range patterns {
		pattern, isUnwanted := strings.CutPrefix(pattern, "!")
		if regexp.MustCompile("(?m)"+pattern).MatchString(text) == isUnwanted {
			err = errors.Join(err, fmt.Errorf("want a match of %s to be %v in:\n%s", pattern, !isUnwanted, text))
		}
	}
	return err
}

func TestClusterTellsWhoUsesIt(t *testing.T) {
	t.Parallel()
	c, shop := startWithPolicy(t, 3)
	first := c.node(0)
	team, ops, old := first.sudo("token", "team", "-read=a/", "-write="), first.sudo("token", "ops", "-admin"), first.sudo("token", "old", "-read=")
	first.sudo("token", "idle", "-read=")
	first.sudo("revoke", "old")
	for i := range 30 {
		c.node(1+i%2).sendAs(team, "10.0.0.7", "/a/hot%0A", "")
		c.node(1).sendAs(old, "10.0.0.9", fmt.Sprint("/a/", i%3), "")
	}
	c.node(2).sendAs(team, "10.0.0.7", "/unreadable", "v")
	c.node(2).sendAs(shop, "10.0.0.8", "/a/shops", "")

	wantMatches(t, first.sudo("top"), `^team `, `^10.0.0.7 .* team$`, `^KEY.*\na/hot%0A .* team$`, `^unreadable `, `^old +[\d.]+ +[1-9]`, "!Not counted")
	_, asTeam := first.sendAs(team, "10.0.0.7", "/_top", "")
	wantMatches(t, asTeam, `"team"`, `"a/hot%0A"`, "!shop", `!10\.0\.0`, "!unreadable")
	_, asOps := first.sendAs(ops, "10.0.0.1", "/_top", "")
	wantMatches(t, asOps, `"shop"`, `"10.0.0.7"`, `"keys":\[\]`)
	_, recentAsOps := c.node(1).sendAs(ops, "10.0.0.1", "/_requests", "")
	wantMatches(t, recentAsOps, `"token":"old".*"error":"the token is revoked","client":"10.0.0.9"`)
	_, recentAsShop := c.node(1).sendAs(shop, "10.0.0.8", "/_requests", "")
	wantMatches(t, recentAsShop, `"token":"old"`, `!10\.0\.0`)
	_, metrics := c.node(1).sendAs(ops, "10.0.0.1", "/metrics", "")
	wantMatches(t, metrics, `^estorajed_token_requests_total{result="served",token="team"} 15$`, "!a/hot")
	wantMatches(t, metrics, `{result="served",token="idle"} 0$`, `{result="refused",token="\*"} 30$`, `!token="old"`)
	c.node(1).sendAs(first.sudo("token", "job", "-read=", "-ttl=1h"), "10.0.0.7", "/k", "")
	_, metrics = c.node(1).sendAs(ops, "10.0.0.1", "/metrics", "")
	wantMatches(t, metrics, `{result="served",token="\(short-lived\)"} 1$`, `!token="job"`)
	_, metrics = c.node(1).sendAs(shop, "10.0.0.8", "/metrics", "")
	wantMatches(t, metrics, "^estorajed_ready 1", `!token="team"`)
	if log := c.Nodes[1].Log(); strings.Count(log, "token=old reason=revoked client=10.0.0.9") != 1 || strings.Contains(log, old) || strings.Contains(log, "a/hot") {
		t.Errorf("want one line on the revoked token, and no secret or key:\n%s", log)
	}
	if status, _ := first.sendAs(team, "10.0.0.7", "/_tokens", ""); status != http.StatusForbidden {
		t.Errorf("a team's token gets %d for /_tokens", status)
	}

	// Only node_3 knows of this use. It must outlast a crash, and a damaged file must keep no node from starting.
	fresh := first.sudo("token", "fresh", "-read=")
	c.node(2).sendAs(fresh, "10.0.0.5", "/k", "")
	poll.UntilTrue(t, outageTimeout, "the use is saved", func() bool {
		text, _ := os.ReadFile(filepath.Join(c.Nodes[2].DataPath, "used.copy"))
		return strings.Contains(string(text), "10.0.0.5")
	})
	c.Kill()
	for _, name := range []string{"used", "used.copy"} {
		if err := os.WriteFile(filepath.Join(c.Nodes[1].DataPath, name), []byte("damaged"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c.start(nil)
	poll.Until(t, outageTimeout, func() error {
		if out := first.sudo("tokens"); !regexp.MustCompile(`(?m)^fresh +never +\d{4}-.* 10.0.0.5 via 127.* -read=\nidle +never +none recorded`).MatchString(out) {
			return fmt.Errorf("tokens prints:\n%s", out)
		}
		return nil
	})
	c.Nodes[2].Kill()
	first.sudoSays(true, "may have been used later at node_3", "tokens")
	first.sudoSays(true, "10.0.0.5", "tokens")
	first.sudoSays(true, "for lack of an answer: node_3", "top")
}

func TestTokensOfAFileShowTheirLastUse(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "tokens.yaml")
	shop := makeToken(t, file, "shop", "-read=")
	n := newTestNode(t, t.TempDir(), "-partitions=16", "-token-file="+file)
	n.start()
	n.sendAs(shop, "10.0.0.7", "/k", "")
	n.stop()
	n.start()
	wantMatches(t, n.sudo("tokens"), `^shop +never +\d{4}-.* 10.0.0.7 via `)
}

func TestReportHasNothingPrivate(t *testing.T) {
	t.Parallel()
	const planted = "planted" // is in each key, prefix and value
	c := newTestCluster(t, 3, "-partitions=16", "-tls=optional", "-log-level=debug")
	tokenFile := filepath.Join(t.TempDir(), "tokens.yaml")
	secrets := []string{planted, "PRIVATE KEY", "10.0.0.7", makeToken(t, tokenFile, "shop", "-read=planted", "-write=planted")}
	for _, d := range c.Nodes {
		d.Flags = append(d.Flags, "-token-file="+tokenFile)
	}
	rig.SelfSigned(t, c.Cluster)
	c.start(nil)
	c.adopt()
	first, shop := c.node(0), secrets[3]
	secrets = append(secrets, first.sudo("token", "old", "-read=planted/"))
	first.sudo("revoke", "old")
	first.sudo("rule", "-quota=planted/=1MiB", "-audit=planted/")
	first.sendAs(shop, "10.0.0.7", "/other-planted", "planted value")
	first.sendAs(shop, "10.0.0.7", "/planted/too-large", strings.Repeat(planted, 1<<18))
	if status, answer := first.sendAs(shop, "10.0.0.7", "/planted/key", "planted value"); status != http.StatusCreated {
		t.Fatal(answer)
	}
	// A damaged file gets its name into the log. Only a restart makes the node read it.
	first.stop()
	keyFiles, _ := filepath.Glob(filepath.Join(first.DataPath, "keys", "*", "k-planted*"))
	for _, file := range keyFiles {
		if err := os.WriteFile(file, []byte("planted damage"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	first.start()
	poll.UntilTrue(t, outageTimeout, "the damage is found", func() bool {
		first.sendAs(shop, "10.0.0.7", "/planted/key", "")
		return strings.Contains(first.Log(), "k-planted")
	})
	first.sendAs(secrets[4], "10.0.0.7", "/planted/revoked", "")
	for _, d := range c.Nodes {
		for _, name := range []string{"node.token", "certs/ca.key", "certs/tls.key"} {
			text, err := os.ReadFile(filepath.Join(d.DataPath, name))
			if err != nil {
				t.Fatal(err)
			}
			secrets = append(secrets, regexp.MustCompile(`[A-Za-z0-9+/]{64}`).FindString(string(text)))
		}
	}
	secrets[3], secrets[4] = secrets[3][len(secrets[3])-64:], secrets[4][len(secrets[4])-64:]

	c.Nodes[2].Kill()
	path := filepath.Join(t.TempDir(), "report.tar.gz")
	first.sudoSays(true, "the report lacks node_3", "report", path)
	first.sudoSays(false, "file exists", "report", path)
	files := readReport(t, path)
	for name, text := range files {
		for _, secret := range secrets {
			if i := strings.Index(name+text, secret); i >= 0 {
				t.Errorf("%s has %q: %.300s", name, secret, (name + text)[max(i-100, 0):])
			}
		}
	}
	wantMatches(t, files["missing.txt"], "node_3")
	wantMatches(t, files["node-node_1/log.txt"], "damaged copy", `token="old" reason="revoked"`)
	for name, want := range map[string]string{
		"log.txt": "serving", "metrics.txt": "^estorajed_ready 1", "goroutines.txt": "watchFaults", "settings.json": `"tls": true`, "status.json": `"node": "node_2"`, "requests.json": "capacity",
	} {
		wantMatches(t, files["node-node_2/"+name], want)
	}
	var o apitypes.Overview
	if err := json.Unmarshal([]byte(files["overview.json"]), &o); err != nil || len(o.Members) != 3 {
		t.Errorf("the overview has %d members: %v", len(o.Members), err)
	}
}

func readReport(t *testing.T, path string) map[string]string {
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	unpacked, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	files, archive := map[string]string{}, tar.NewReader(unpacked)
	for {
		h, err := archive.Next()
		if err == io.EOF {
			return files
		} else if err != nil {
			t.Fatal(err)
		}
		text, _ := io.ReadAll(archive) // Next reports a broken archive
		files[strings.TrimPrefix(h.Name, "estorajed-report/")] = string(text)
	}
}
