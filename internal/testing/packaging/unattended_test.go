//go:build system

package packaging

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// An unattended is the first year of a cluster. Its machines are the present members.
type unattended struct {
	firstDay
	spares []*machine
	dir    string // the admin's folder, with the secret and the inventory
	token  string // of the clients
	web    *http.Client
}

// It runs alone, as it tolerates no failed request.
func TestUnattended(t *testing.T) {
	all := newMachines(t, network{"auto", "10.1.0.254", "h", "10.1.0."}, 1, 2, 3, 4, 5, 6, 9)
	u := &unattended{firstDay: firstDay{cluster: cluster{t, slices.Clone(all[:3])}, h9: all[6]}, spares: all[3:6], dir: t.TempDir()}
	u.prepare(all)
	runSteps(t, []step{
		{"the playbook forms a cluster, and then changes nothing", u.testPlaybook},
		{"the balancer and Prometheus are set up as printed", u.testBalancer},
		{"backups and the balancer's certificate are watched", u.testWatching},
		{"all nodes are replaced without a failed request", u.testReplacements},
		{"the timer loads no settings that are refused", u.testValidation},
		{"the playbook restarts the nodes one by one", u.testRollingPlaybook},
		{"the CA is changed as printed", u.testChangeOfCA},
		{"the lost cluster comes back as printed", u.testRecovery},
	})
}

// list returns -initialCluster for the members.
func (u *unattended) list() string {
	var entries []string
	for _, m := range u.machines {
		entries = append(entries, m.name()+"=https://"+m.address()+":2380")
	}
	return strings.Join(entries, ",")
}

func (u *unattended) testPlaybook() {
	u.h9.install(oldVersion)
	u.export = u.h9.shell("estorajed secret cluster.secret -initialCluster=" + u.list() + " 2>/dev/null")
	mustRun(u.t, "cp", u.h9.rootDir+"/root/cluster.secret", u.dir)
	if first, second := u.play(), u.play(); first != 3 || second != 0 {
		u.t.Errorf("the runs have changed %d and %d machines, want 3 and 0", first, second)
	}
	u.awaitHealthy()
}

func (u *unattended) awaitHealthy() {
	u.t.Helper()
	poll.Until(u.t, 2*timeout, func() error {
		out, _ := u.machines[0].tryRun("estorajed", "status")
		if !strings.HasPrefix(out, "3 of 3 nodes serve. All keys can be served.\nThe cluster survives") || !strings.Contains(out, "3 of 3 voters") {
			return errors.New(out)
		}
		return nil
	})
}

func (u *unattended) testBalancer() {
	for _, c := range prompt.FindAllStringSubmatch(u.section("setup/first-day.md", "## 3. Start Caddy and Prometheus"), -1)[1:] {
		u.asAdmin(c[2])
	}
	u.awaitTimer()
	u.token = u.asAdmin("estorajed token team -read= -write= 2>/dev/null")
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(u.h9.read("/root/site/ca.crt")))
	u.web = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}, Timeout: timeout}
	if out := u.h9.shell(". /etc/estorajed/follow.env; ! estorajed ls"); !strings.Contains(out, "lacks the scope read") {
		u.t.Errorf("with the timer's token, ls says: %s", out)
	}
	u.h9.shell("echo '# my own line' | tee -a /etc/caddy/Caddyfile /etc/prometheus/prometheus.yml")
}

// ask sends a request through Caddy. An odd one opens a connection of its own, as curl does.
func (u *unattended) ask(n int, method, key, value string) (status int, body string) {
	r, _ := http.NewRequest(method, "https://"+u.h9.address()+":8443/"+key, strings.NewReader(value))
	r.SetBasicAuth("", u.token)
	r.Close = n%2 == 1
	got, err := u.web.Do(r)
	if err != nil {
		return 0, err.Error()
	}
	defer got.Body.Close()
	text, _ := io.ReadAll(got.Body)
	return got.StatusCode, string(text)
}

// during runs work while a client repeats a step, which returns what has gone wrong.
func (u *unattended) during(step func(n int) error, work func()) {
	u.t.Helper()
	ctx, stop := context.WithCancel(u.t.Context())
	var wg sync.WaitGroup
	var failed time.Time
	defer func() {
		stop()
		if wg.Wait(); failed.IsZero() {
			return
		}
		for _, m := range append([]*machine{u.h9}, u.machines...) {
			if m == nil { // the test has no balancer
				continue
			}
			out, _ := m.tryRun("journalctl", "-o", "short-precise", "-u", "estorajed*", "-u", "caddy", fmt.Sprint("--since=@", failed.Unix()-10), fmt.Sprint("--until=@", failed.Unix()+3))
			u.t.Logf("the journal of %s at that time:\n%s", m.name(), out)
		}
	}()
	wg.Go(func() {
		n := 0
		for range sleep.Every(ctx, 20*time.Millisecond) {
			n++
			if err := step(n); err != nil {
				failed = time.Now()
				u.t.Errorf("at %s: %v", failed.Format(time.StampMilli), err)
				return
			}
		}
		u.t.Logf("a client has made %d steps", n)
	})
	work()
}

// underLoad runs work while a client writes keys, and reads each back. No request may fail.
func (u *unattended) underLoad(work func()) {
	u.t.Helper()
	u.during(func(n int) error {
		key, value := fmt.Sprint("load/", n%50), fmt.Sprint(n)
		if status, body := u.ask(n, "PUT", key, value); status/100 != 2 {
			return fmt.Errorf("PUT: %d %s", status, body)
		}
		if status, body := u.ask(n/2, "GET", key, ""); body != value {
			return fmt.Errorf("GET: %d %s, want %s", status, body, value)
		}
		return nil
	}, work)
}

func (u *unattended) testWatching() {
	first := u.machines[0]
	u.asAdmin("echo saved | estorajed put state")
	backup := first.backUp()
	if out := u.asAdmin("estorajed status; estorajed plan remove h1"); !strings.Contains(out, "Last verified backup: h1:"+backup) || !strings.Contains(out, "h1 makes the backups") {
		u.t.Errorf("after a backup, status and plan say:\n%s", out)
	}
	u.awaitSeries("time() - estorajed_backup_timestamp_seconds < 600")
	u.awaitSeries(`estorajed_balancer_tls_expiry_timestamp_seconds{balancer="h9"} - time() > 700 * 86400`)
}

func (u *unattended) testReplacements() {
	for _, m := range u.spares {
		m.install(oldVersion)
		mustRun(u.t, "cp", u.dir+"/cluster.secret", m.rootDir+"/root/")
	}
	u.underLoad(func() {
		for _, m := range u.spares {
			old := u.machines[0]
			m.shell("sudo estorajed init -secret cluster.secret -host " + m.address() + " -initialCluster " + u.list())
			m.waitUntilServing()
			m.shell("sudo estorajed remove " + old.name())
			u.machines = append(u.machines[1:], m)
			poll.Until(u.t, 2*timeout, func() error {
				if old.property("ExecMainStatus") != "3" {
					return errors.New(m.run("estorajed", "status"))
				}
				return nil
			})
			old.cutPower()
			u.awaitHealthy()
		}
	})
	u.awaitTargets("h4", "h5", "h6")
	for _, file := range []string{"/etc/caddy/Caddyfile", "/etc/prometheus/prometheus.yml"} {
		poll.Until(u.t, timeout, func() error { // Prometheus may discover a node before the timer's next run
			if text := u.h9.read(file); !strings.Contains(text, "# my own line") || !strings.Contains(text, "h6=") || strings.Contains(text, "10.1.0.1:") {
				return fmt.Errorf("%s has lost an edit, or is out of date:\n%s", file, text)
			}
			return nil
		})
	}
}

func (u *unattended) testValidation() {
	const file = "/etc/prometheus/prometheus.yml"
	u.h9.shell("systemctl stop estorajed-follow.timer && systemctl start estorajed-follow")
	good := u.h9.read(file)
	broken := strings.ReplaceAll(good, "10.1.0.6:", "10.1.0.66:") + "nonsense: true\n"
	u.h9.write(file, broken)
	if _, err := u.h9.tryRun("systemctl", "start", "estorajed-follow"); err == nil || u.h9.read(file) != broken {
		u.t.Errorf("the unit gave %v, and has left:\n%s", err, u.h9.read(file))
	}
	u.h9.write(file, good)
	u.h9.shell("systemctl start estorajed-follow.service estorajed-follow.timer")
}

func (u *unattended) testRollingPlaybook() {
	u.underLoad(func() {
		if changed := u.play("-e", `{"settings": {"log-format": "json"}}`); changed != 3 {
			u.t.Errorf("the playbook has changed %d machines, want 3", changed)
		}
	})
	u.awaitHealthy()
}

func (u *unattended) testChangeOfCA() {
	blocks := regexp.MustCompile(`(?m)(^    .*\n)+`).FindAllString(u.section("setup/tls.md", "## Change the CA after a lost disk"), -1)
	u.machines[0].shell(blocks[0])
	pin := regexp.MustCompile(`sha256:\w+`).FindString(u.h9.shell(blocks[1]))
	for _, m := range u.machines {
		mustRun(u.t, "cp", "-a", u.h9.rootDir+"/root/new", m.rootDir+"/root/")
	}
	for _, block := range blocks[2 : len(blocks)-1] {
		if strings.Contains(block, "estorajed-follow") { // the manual says what a reload of Caddy may cost
			u.changeCAOfBalancer(block)
			continue
		}
		u.underLoad(func() {
			for _, m := range u.machines {
				m.shell(block)
			}
			if !strings.Contains(block, "ca.key") {
				return
			}
			for _, m := range u.machines {
				poll.Until(u.t, timeout, func() error {
					_, err := u.h9.tryRun("estorajed", "health", "-url", "https://"+m.address()+":8000", "-cacert", pin)
					return err
				})
			}
		})
	}
	u.machines[0].shell(blocks[len(blocks)-1])
	mustRun(u.t, "cp", u.machines[0].rootDir+"/root/new.secret", u.dir+"/cluster.secret")
	u.awaitHealthy()
}

// changeCAOfBalancer runs the commands while a run of the timer is under way, and has passed Caddy with the old CA file.
// When they return, Caddy must have loaded the new one.
func (u *unattended) changeCAOfBalancer(commands string) {
	const stamps = "/var/lib/estorajed-follow/"
	before := u.h9.read(stamps + "caddy")
	poll.Until(u.t, timeout, func() error { // without its stamp, Prometheus is reloaded after a pause
		_, err := u.h9.tryRun("sh", "-c", "rm -f "+stamps+"prometheus; systemctl status estorajed-follow | grep -q 'sleep 5'")
		return err
	})
	u.h9.shell(commands)
	if u.h9.read(stamps+"caddy") == before {
		u.t.Errorf("Caddy has not loaded the new CA file after:\n%s", commands)
	}
}

func (u *unattended) testRecovery() {
	first := u.machines[0]
	backup := first.backUp()
	for _, m := range u.machines {
		m.shell("systemctl disable --now estorajed && find /var/lib/estorajed -mindepth 1 -delete && cp /usr/share/estorajed/estorajed.yaml /etc/estorajed/")
		mustRun(u.t, "cp", u.dir+"/cluster.secret", m.rootDir+"/root/")
	}
	lost, commands := u.h9.read("/etc/caddy/Caddyfile"), prompt.FindAllStringSubmatch(u.section("operate/undo.md", "## The cluster is lost"), -1)
	u.during(func(n int) error {
		if status, body := u.ask(n, "GET", "state", ""); status != http.StatusServiceUnavailable && body != "saved\n" {
			return fmt.Errorf("GET: %d %s, want 503 or the value", status, body)
		}
		return nil
	}, func() {
		for _, m := range u.machines {
			m.shell(regexp.MustCompile(`h1=\S+`).ReplaceAllString(commands[0][2], u.list()))
		}
		poll.Until(u.t, timeout, func() error {
			if _, body := u.ask(0, "GET", "state", ""); !strings.Contains(body, "estorajed recover") {
				return errors.New(body)
			}
			return nil
		})
		if out := first.shell(regexp.MustCompile(`estorajed-\S+`).ReplaceAllString(commands[1][2], backup)); !strings.Contains(out, "later revocations are lost") {
			u.t.Errorf("recover says:\n%s", out)
		}
	})
	u.underLoad(func() {
		u.awaitHealthy()
		u.h9.shell("systemctl start estorajed-follow && systemctl start estorajed-follow") // the first may have begun earlier
	})
	if _, body := u.ask(0, "GET", "state", ""); body != "saved\n" || u.h9.read("/etc/caddy/Caddyfile") == lost {
		u.t.Errorf("the state is %q, or the timer has not adopted the new cluster", body)
	}
	u.awaitSeries(fmt.Sprintf("count(timestamp(up{job='estorajed'} == 1) > %d) == 3", time.Now().Unix()))
}
