//go:build system

package packaging

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// A firstDay has the machines of first-day.md, with their names and addresses.
type firstDay struct {
	cluster          // h1, h2 and h3
	h9      *machine // Caddy and Prometheus
	export  string   // the line that init has printed
}

func TestFirstDay(t *testing.T) {
	t.Parallel()
	all := newMachines(t, network{"day", "10.0.0.254", "h", "10.0.0."}, 1, 2, 3, 9)
	d := &firstDay{cluster: cluster{t, all[:3]}, h9: all[3]}
	d.prepare(all)
	runSteps(t, []step{
		{"the commands work as printed", d.followPage},
		{"the timers of a job under a lock run it once", d.testLockTimer},
		{"a dead machine is replaced", d.testReplacement},
		{"a node signs anew in its sandbox", d.testRenewal},
		{"the nightly backup brings a lost cluster back", d.testRestore},
		{"a cluster of the last release is upgraded, and keeps its backup", d.testUpgradeFromRelease},
	})
}

// prepare gives the machines what the page expects.
func (d *firstDay) prepare(all []*machine) {
	for _, m := range all {
		mustRun(d.t, "cp", packageFile(oldVersion), m.rootDir+"/root/")
		m.write("/etc/apt/apt.conf.d/yes", `APT::Get::Assume-Yes "true";`)
		m.write("/usr/bin/sudo", "#!/bin/sh\nexec env -i PATH=$PATH \"$@\"\n") // like the real one, it drops the admin's token
		m.run("chmod", "+x", "/usr/bin/sudo")
	}
	d.h9.addService("caddy", "notify", "run --config /etc/caddy/Caddyfile", "/usr/bin/caddy reload --force --config /etc/caddy/Caddyfile")
	d.h9.addService("prometheus", "exec", "--config.file=/etc/prometheus/prometheus.yml --storage.tsdb.path=/var/lib/prometheus", `/bin/sh -c "kill -HUP $MAINPID"`)
	mustRun(d.t, "cp", repoRoot+"bin/promtool", d.h9.rootDir+"/usr/bin/")
}

// addService installs a program from bin/ as its own package would: as a service with a user of its name.
func (m *machine) addService(name, kind, args, reload string) {
	m.t.Helper()
	mustRun(m.t, "cp", repoRoot+"bin/"+name, m.rootDir+"/usr/bin/")
	m.write("/etc/hosts", "127.0.0.1 localhost\n")
	m.write("/etc/systemd/system/"+name+".service", fmt.Sprintf("[Service]\nType=%s\nUser=%s\nStateDirectory=%[2]s\nExecStart=/usr/bin/%[2]s %s\nExecReload=%s\n", kind, name, args, reload))
	m.shell(fmt.Sprintf("useradd --system --home-dir /var/lib/%s %[1]s && mkdir /etc/%[1]s && systemctl daemon-reload", name))
}

// shell runs a line in root's home folder. The line must succeed.
func (m *machine) shell(line string) string {
	m.t.Helper()
	return m.run("bash", "-o", "pipefail", "-ec", "cd /root\n"+line)
}

// asAdmin runs a line in the admin's shell on h9. The machines have no curl, so that runs outside, in h9's folder.
func (d *firstDay) asAdmin(line string) string {
	d.t.Helper()
	if !strings.HasPrefix(line, "curl ") {
		return d.h9.shell(d.export + "\n" + line)
	}
	return mustRun(d.t, "env", "-i", "-C", d.h9.rootDir+"/root", "bash", "-c", d.export+"\n"+line)
}

var joinLine = regexp.MustCompile(`sudo estorajed join .*`)

// prompt matches a command of the manual: its machine, its line, and the first line of its output.
var prompt = regexp.MustCompile(`(?m)^    (\w+)\$ (.*)\n(?:    ([^$\n]+)\n)?`)

// section returns a part of a page, up to the next heading of its level. It has the addresses of this test's network.
func (d *firstDay) section(page, heading string) string {
	text, err := os.ReadFile(filepath.Join(repoRoot, "packaging/docs", page))
	_, section, found := strings.Cut(string(text), heading+"\n")
	if !found {
		d.t.Fatalf("%s lacks %q: %v", page, heading, err)
	}
	section, _, _ = strings.Cut(section, "\n"+strings.Fields(heading)[0]+" ")
	return strings.ReplaceAll(section, "10.0.0.", d.h9.network.addressPrefix)
}

// awaitTimer waits until the timer has run to its end once.
func (d *firstDay) awaitTimer() {
	d.t.Helper()
	poll.Until(d.t, timeout, func() error {
		if _, err := d.h9.tryRun("test", "-s", "/var/lib/estorajed-follow/caddy", "-a", "-s", "/var/lib/estorajed-follow/prometheus"); err != nil {
			return errors.New(d.h9.run("journalctl", "-q", "-u", "estorajed-follow", "-n", "20"))
		}
		return nil
	})
}

// followPage runs each command of the page, and compares the first line of its output if the page shows one.
func (d *firstDay) followPage() {
	byName := map[string]*machine{"h1": d.machines[0], "h2": d.machines[1], "h3": d.machines[2]}
	var printed string // by init
	var began time.Time
	var joins []string
	for _, c := range prompt.FindAllStringSubmatch(d.section("setup/first-day.md", "# The first day"), -1) {
		var out string
		switch where, line := c[1], c[2]; {
		case where == "all":
			for _, m := range append([]*machine{d.h9}, d.machines...) {
				m.shell(line)
			}
		case strings.HasSuffix(line, " init"):
			began = time.Now()
			printed = byName[where].shell(line)
			out, joins = printed, joinLine.FindAllString(printed, -1)
		case joinLine.MatchString(line):
			out, joins = byName[where].shell(joins[0]), joins[1:]
			if len(joins) == 0 {
				d.checkFormed(time.Since(began))
			}
		case strings.HasPrefix(line, "export "):
			d.export = regexp.MustCompile(`export .*`).FindString(printed)
		case where == "h9":
			if strings.Contains(line, "-d hello") {
				d.awaitTargets("caddy", "h1", "h2", "h3") // the page has the reader look first
				d.awaitTimer()
			}
			out = d.asAdmin(line)
		default:
			out = byName[where].shell(line)
		}
		if !strings.Contains(out, c[3]) {
			d.t.Errorf("%s: the page shows %q, but the output is:\n%s", c[2], c[3], out)
		}
	}
	d.asAdmin("curl -fsS --cacert site/ca.crt https://10.0.0.9:8443/_ui/")
}

func (d *firstDay) checkFormed(took time.Duration) {
	d.t.Logf("three nodes have formed in %v", took.Round(time.Second))
	if took > time.Minute {
		d.t.Error("that is over a minute")
	}
	for _, m := range d.machines {
		if state := m.property("UnitFileState"); state != "enabled" {
			d.t.Errorf("the service of %s is %s, want enabled", m.name(), state)
		}
		if files := m.run("find", "/var/lib/estorajed", "!", "-user", "estorajed"); files != "" {
			d.t.Errorf("on %s, the service does not own:\n%s", m.name(), files)
		}
	}
	d.machines[2].expectSurvivesAFailure()
}

func (m *machine) expectSurvivesAFailure() {
	m.t.Helper()
	if status := m.run("estorajed", "status", "-json"); !strings.Contains(status, `"failures_survived": 1`) {
		m.t.Errorf("after its join, %s says:\n%s", m.name(), status)
	}
}

// awaitTargets waits until Prometheus has these instances up.
func (d *firstDay) awaitTargets(names ...string) {
	d.t.Helper()
	for _, name := range names {
		d.awaitSeries(`up{instance="` + name + `"} == 1`)
	}
}

// awaitSeries waits until a query has a result.
func (d *firstDay) awaitSeries(query string) {
	d.t.Helper()
	poll.Until(d.t, 2*timeout, func() error {
		out, err := exec.Command("curl", "-fsS", "--noproxy", "*", "http://"+d.h9.address()+":9090/api/v1/query", "--data-urlencode", "query="+query).CombinedOutput()
		if !strings.Contains(string(out), `"value"`) {
			return fmt.Errorf("no result for %s: %v: %s", query, err, out)
		}
		return nil
	})
}

// testReplacement lets h9 take the place of h3, which the page has stopped.
func (d *firstDay) testReplacement() {
	if out := d.h9.shell(joinLine.FindString(d.machines[1].shell("sudo estorajed invite h3"))); !strings.Contains(out, "h3 has joined.") {
		d.t.Errorf("join says:\n%s", out)
	}
	d.h9.expectSurvivesAFailure()
	d.machines[1].run("systemctl", "stop", "estorajed")
	d.asAdmin(`curl -fsS --cacert site/ca.crt -u ":$ESTORAJED_TOKEN" -d again https://10.0.0.9:8443/replaced`)
}

// testRenewal makes a running node replace its certificate, by taking the CA out of that file.
func (d *firstDay) testRenewal() {
	const file = "/var/lib/estorajed/certs/tls.crt"
	m := d.machines[0]
	leaf, _, _ := strings.Cut(m.read(file), "\n-----BEGIN")
	m.write(file, leaf+"\n")
	poll.Until(d.t, timeout, func() error {
		if now := m.read(file); strings.Contains(now, leaf) || strings.Count(now, "BEGIN") != 2 {
			return fmt.Errorf("the node has not signed anew:\n%s", m.run("journalctl", "-q", "-u", "estorajed", "-n", "5"))
		}
		return nil
	})
}

// testRestore loses all nodes, and goes on without the secret, on h1. Its first init fails, and is repeated.
func (d *firstDay) testRestore() {
	m := d.machines[0]
	m.shell("sudo estorajed rule -keep kept/=1d")
	policy, backup := m.run("estorajed", "policy"), m.backUp()
	d.h9.cutPower()
	for _, m := range d.machines {
		m.run("apt-get", "purge", "-q", "estorajed")
	}
	m.install(oldVersion)
	m.testInitWithBrokenService()
	export := regexp.MustCompile(`export .* `).FindString(m.shell("sudo estorajed init")) // without its token
	m.shell("sudo estorajed init && sudo estorajed recover " + backup)
	if got := m.run("estorajed", "policy"); !strings.HasPrefix(got, policy[:strings.LastIndex(policy, "#")]) { // the token from init is now revoked
		d.t.Errorf("the policy was:\n%s\nand has come back as:\n%s", policy, got)
	}
	if keys := m.shell(d.export + "\n" + export + "\nestorajed ls"); keys != "greeting\nreplaced" {
		d.t.Errorf("with the old admin token, the restored keys are %q", keys)
	}
	m.run("apt-get", "purge", "-q", "estorajed")
}

// testInitWithBrokenService leaves an init that has failed, and a service that is mended.
func (m *machine) testInitWithBrokenService() {
	const dropIn = "/etc/systemd/system/estorajed.service.d"
	m.run("mkdir", dropIn)
	m.write(dropIn+"/broken.conf", "[Service]\nEnvironment=ESTORAJED_LOG_LEVEL=loud\n")
	m.run("systemctl", "daemon-reload")
	if out, err := m.tryRun("estorajed", "init"); err == nil || !strings.Contains(out, "loud") {
		m.t.Errorf("init gave %v, want an error with the node's reason:\n%s", err, out)
	}
	m.shell("rm -r " + dropIn + " && systemctl daemon-reload")
}

// testUpgradeFromRelease sets three nodes of the last release up with a token file, and a token for the backup.
func (d *firstDay) testUpgradeFromRelease() {
	first := d.machines[0]
	for _, m := range d.machines {
		m.install(releasedVersion)
	}
	token := first.shell("estorajed token app -read= -write= -token-file=/etc/estorajed/tokens.yaml 2>/dev/null")
	first.write(backupSettings, "ESTORAJED_TOKEN="+token+"\n")
	for _, m := range d.machines {
		m.write("/etc/estorajed/tokens.yaml", first.read("/etc/estorajed/tokens.yaml"))
		m.configure("token-file", "/etc/estorajed/tokens.yaml")
		m.configure("host", m.address())
		m.configure("initialCluster", "h1=http://10.0.0.1:2380,h2=http://10.0.0.2:2380,h3=http://10.0.0.3:2380")
		m.run("systemctl", "enable", "--now", "--no-block", "estorajed")
	}
	for _, m := range d.machines {
		m.waitUntilServing()
	}
	curl := func(m *machine, args ...string) string {
		return mustRun(d.t, append([]string{"curl", "-fsS", "--noproxy", "*", "-u", ":" + token, "http://" + m.address() + ":8000/key"}, args...)...)
	}
	for i, m := range d.machines {
		curl(m, "-d", m.name())
		m.install(oldVersion)
		m.waitUntilServing()
		if got := curl(m) + curl(d.machines[(i+1)%3]); got != m.name()+m.name() {
			d.t.Errorf("after the upgrade of %s, it and the next node read %q", m.name(), got)
		}
	}
	policyOf := func(backup string) string { return strings.TrimSuffix(backup, ".tar.gz") + ".policy.yaml" }
	first.run("test", "!", "-e", policyOf(first.backUp()))
	first.shell("sudo estorajed policy adopt")
	first.run("grep", "app", policyOf(first.backUp()))
	curl(first, "-d", "new")
	first.install(releasedVersion)
	first.waitUntilServing()
	if got := curl(first); got != "new" {
		d.t.Errorf("after its downgrade, the node reads %q", got)
	}
	first.install(oldVersion)
}
