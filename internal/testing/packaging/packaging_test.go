//go:build system

package packaging

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// `make test-package` builds the packages in this order. The first is the last release; the others are of this commit.
const (
	releasedVersion = "test0"
	oldVersion      = "test1"
	newVersion      = "test2"
)

const repoRoot = "../../../"

func packageFile(version string) string {
	return fmt.Sprintf(repoRoot+"bin/deb/v0-%[1]s/estorajed_0~%[1]s-1_%[2]s.deb", version, runtime.GOARCH)
}

func TestLintianReportsNothing(t *testing.T) {
	t.Parallel()
	mustRun(t, "lintian", "--allow-root", "--fail-on=error,warning", packageFile(oldVersion))
}

func TestPackageIsReproducible(t *testing.T) {
	t.Parallel()
	rebuildDir := t.TempDir()
	mustRun(t, repoRoot+"packaging/deb/build.sh", runtime.GOARCH, "v0-"+newVersion, rebuildDir) // build.sh packs the binary that was built last, which is newVersion
	mustRun(t, "cmp", packageFile(newVersion), filepath.Join(rebuildDir, filepath.Base(packageFile(newVersion))))
}

func TestPackageLifecycle(t *testing.T) {
	t.Parallel()
	c := cluster{t, newMachines(t, network{"life", "10.77.0.1", "node_", "10.77.0.1"}, 1, 2, 3)}
	runSteps(t, []step{
		{"installing starts nothing", c.testInstall},
		{"configured nodes form a cluster", c.testFormation},
		{"the unit is sandboxed, and its metrics are complete", c.testConfinement},
		{"a reload interrupts no upload", c.testReload},
		{"the nightly backup is off, and works in its sandbox", c.testBackup},
		{"systemd restarts a killed or hanging node", c.testAutomaticRestart},
		{"the cluster survives a power failure of one machine", c.testPowerFailure},
		{"an upgrade fails no request", c.testUpgrade},
		{"apt does not wait long for a node without a majority", c.testUpgradeWithoutMajority},
		{"the package respects the administrator's choices", c.testLocalPolicy},
		{"certificates and tokens can be passed as systemd credentials", c.testCredentials},
		{"only a purge removes data and configuration", c.testPurge},
	})
}

type step struct {
	title string
	run   func()
}

func runSteps(t *testing.T, steps []step) {
	for _, step := range steps {
		began := time.Now()
		step.run()
		t.Logf("%5.1f s  %s", time.Since(began).Seconds(), step.title)
	}
}

type cluster struct {
	t        *testing.T
	machines []*machine
}

// install installs a version with apt and returns what apt prints.
func (m *machine) install(version string) string {
	m.t.Helper()
	return m.run(m.prepareInstall(version)...)
}

// prepareInstall copies a package to the machine and returns the command that installs it.
func (m *machine) prepareInstall(version string) []string {
	m.t.Helper()
	mustRun(m.t, "cp", packageFile(version), m.rootDir+"/root/estorajed.deb")
	return []string{"apt-get", "install", "-q", "-y", "--allow-downgrades", "/root/estorajed.deb"}
}

func (c cluster) testInstall() {
	for _, m := range c.machines {
		output := m.install(oldVersion)
		if !strings.Contains(output, "sudo estorajed init") {
			c.t.Errorf("the output of apt does not advise init:\n%s", output)
		}
		if state := m.property("ActiveState"); state != "inactive" {
			c.t.Errorf("the node is %s after the install, want inactive", state)
		}
	}
	if modes := c.machines[0].run("stat", "-c", "%U %a", "/var/lib/estorajed", configPath); modes != "estorajed 750\nroot 644" {
		c.t.Errorf("owner and mode of data and configuration: %q, want estorajed 750 and root 644", modes)
	}
}

// enable enables and starts a node's unit. The command runs in the background, because without --no-block it returns
// only when the node serves, or has waited for some seconds.
func (m *machine) enable() {
	m.background.Go(func() {
		if out, err := m.tryRun("systemctl", "enable", "--now", "estorajed"); err != nil {
			m.t.Errorf("%s: enable: %v\n%s", m.name(), err, out)
		}
	})
}

func (c cluster) testFormation() {
	var peers []string
	for _, m := range c.machines {
		peers = append(peers, fmt.Sprintf("%s=http://%s:2380", m.name(), m.address()))
	}
	for _, m := range c.machines {
		m.configure("name", m.name())
		m.configure("host", m.address())
		m.configure("initialCluster", strings.Join(peers, ","))
	}
	first, second, last := c.machines[0], c.machines[1], c.machines[2]
	first.enable()
	second.testFailedStart(func() { second.configure("port", "none") }, func() { second.configure("port", "8000") })
	first.waitForStatusNaming(last.name())
	first.run("systemctl", "start", "estorajed") // it returns although the node still waits, as a boot must
	if out := first.run("dpkg", "--install", "/root/estorajed.deb"); !strings.Contains(out, "not ready yet: ") {
		c.t.Errorf("dpkg does not report that the node is not ready:\n%s", out)
	}
	first.waitForStatusNaming(last.name())
	changeAddress := func(change string) func() {
		return func() {
			mustRun(c.t, "ip", "-n", last.interfaceName(), "address", change, last.address()+"/24", "dev", "eth0")
		}
	}
	last.testFailedStart(changeAddress("delete"), changeAddress("add"))
	for _, m := range c.machines {
		m.waitUntilServing()
	}
	if err := first.put("greeting", "hello"); err != nil {
		c.t.Fatal(err)
	}
	if err := last.expect("greeting", "hello"); err != nil {
		c.t.Fatal(err)
	}
	// Unprivileged users can run 'estorajed status' without flags.
	if status := first.run("setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", "estorajed", "status"); !strings.Contains(status, last.name()) {
		c.t.Errorf("estorajed status does not list %s:\n%s", last.name(), status)
	}
}

// testFailedStart breaks something so that the node cannot start, and repairs it. systemd must then start the node by
// itself.
func (m *machine) testFailedStart(breakIt, repair func()) {
	m.t.Helper()
	breakIt()
	if _, err := m.tryRun("systemctl", "enable", "--now", "estorajed"); err == nil {
		m.t.Errorf("%s started despite a broken setup; want the start to fail", m.name())
	}
	repair()
}

// waitForStatusNaming waits until 'systemctl status' names the other node, which this node is waiting for.
func (m *machine) waitForStatusNaming(other string) {
	m.t.Helper()
	poll.Until(m.t, timeout, func() error {
		status, _ := m.tryRun("systemctl", "status", "--no-pager", "--full", "estorajed") // its exit code is 3 during the start
		if !regexp.MustCompile(`(?m)^\s*Status: .*` + other).MatchString(status) {
			return fmt.Errorf("the status of %s does not name the missing node %s:\n%s", m.name(), other, status)
		}
		return nil
	})
}

func (c cluster) testConfinement() {
	m := c.machines[0]
	if out := m.run("systemd-analyze", "verify", "--man=no", "estorajed.service"); out != "" {
		c.t.Errorf("systemd-analyze verify: %s", out)
	}
	if out, err := m.tryRun("systemd-analyze", "security", "--no-pager", "--threshold=15", "estorajed.service"); err != nil { // 15 means an exposure score of at most 1.5
		c.t.Errorf("systemd-analyze security: %v\n%s", err, out)
	}
	_, metrics, err := m.request(http.MethodGet, "metrics", nil)
	if err != nil {
		c.t.Fatal(err)
	}
	for _, name := range []string{
		"process_start_time_seconds", "process_cpu_seconds_total", "process_resident_memory_bytes", "process_open_fds", "process_network_receive_bytes_total",
		"estorajed_disk_free_bytes",
	} {
		if !regexp.MustCompile(`(?m)^` + name + `(\{.*\})? [0-9.e+]*[1-9]`).MatchString(metrics) {
			c.t.Errorf("the sandboxed node does not report %s", name)
		}
	}
}

// testReload changes the log level during an upload.
func (c cluster) testReload() {
	m := c.machines[0]
	body, upload := io.Pipe()
	stored := make(chan error, 1)
	go func() {
		response, respBody, err := m.request(http.MethodPut, "slow", body)
		if err == nil && response.StatusCode != http.StatusCreated {
			err = fmt.Errorf("%s: %s", response.Status, respBody)
		}
		stored <- err
	}()
	if _, err := upload.Write([]byte("first, ")); err != nil {
		c.t.Fatal(err)
	}
	m.configure("log-level", "loud")
	if out, err := m.tryRun("systemctl", "reload", "estorajed"); err == nil {
		c.t.Errorf("a reload with an invalid configuration succeeded, want an error: %s", out)
	}
	m.configure("log-level", "debug")
	m.run("systemctl", "reload", "estorajed")
	poll.Until(m.t, timeout, func() error {
		if err := m.expect("greeting", "hello"); err != nil { // this read is logged at level debug only
			return err
		}
		if lines := m.run("journalctl", "-q", "-u", "estorajed", "-p", "debug..debug"); lines == "" {
			return errors.New("after the reload, the log has no lines of level debug")
		}
		return nil
	})
	if _, err := upload.Write([]byte("last")); err != nil {
		c.t.Error(err)
	}
	upload.Close()
	if err := <-stored; err != nil {
		c.t.Errorf("an upload during the reload: %v", err)
	}
	if err := c.machines[1].expect("slow", "first, last"); err != nil {
		c.t.Error(err)
	}
}

func (c cluster) testAutomaticRestart() {
	m := c.machines[1]
	// Shorten the watchdog and abort timeouts. With the unit's own values, restarting a hung node would take 40 s.
	m.run("sh", "-c", "mkdir -p /run/systemd/system/estorajed.service.d && printf '[Service]\\nWatchdogSec=3s\\nTimeoutAbortSec=1s\\n' >/run/systemd/system/estorajed.service.d/short.conf")
	m.run("systemctl", "daemon-reload")
	m.run("systemctl", "restart", "estorajed")
	for i, signal := range []string{"KILL", "STOP"} { // a crash, and a hang
		m.run("systemctl", "kill", "--signal="+signal, "estorajed")
		poll.Until(m.t, timeout, func() error {
			if restarts := m.property("NRestarts"); restarts != strconv.Itoa(i+1) {
				return fmt.Errorf("after SIG%s there were %s restarts, want %d", signal, restarts, i+1)
			}
			return nil
		})
		m.waitUntilServing()
	}
	m.run("rm", "/run/systemd/system/estorajed.service.d/short.conf")
	m.run("systemctl", "daemon-reload")
}

func (c cluster) testPowerFailure() {
	victim := c.machines[2]
	victim.cutPower()
	for i, m := range c.machines[:2] {
		key := fmt.Sprintf("without-%s/%d", victim.name(), i)
		if err := m.put(key, "there"); err != nil {
			c.t.Error(err)
		}
		if err := c.machines[1-i].expect(key, "there"); err != nil {
			c.t.Error(err)
		}
	}
	victim.boot()
	victim.waitUntilServing()
	if err := victim.expect("without-node_3/0", "there"); err != nil {
		c.t.Error(err)
	}
}

// testTraceOfFailedRequest checks that the log has an entry with the trace ID of a failed request.
func (m *machine) testTraceOfFailedRequest() {
	m.t.Helper()
	response, respBody, err := m.request(http.MethodPut, "greeting", strings.NewReader("lost"))
	if err != nil || response.StatusCode < 500 {
		m.t.Fatalf("a write without a majority: %v, %v, %s; want a 5xx status", err, response, respBody)
	}
	trace := regexp.MustCompile(`[0-9a-f]{32}`).FindString(respBody)
	poll.Until(m.t, timeout, func() error {
		if entry, _ := m.tryRun("journalctl", "-q", "-u", "estorajed", "-o", "json", "-p", "warning", "TRACE_ID="+trace); !strings.Contains(entry, `"PRIORITY"`) {
			return fmt.Errorf("the log has no entry with TRACE_ID=%s: %s", trace, entry)
		}
		return nil
	})
}

// testReinstall installs a removed package again. Data and configuration must be as before, and the node must run.
func (c cluster) testReinstall(m *machine) {
	c.t.Helper()
	before := m.read(configPath)
	if files := m.run("find", "/var/lib/estorajed", "-name", "identity"); files == "" {
		c.t.Error("apt remove has deleted the data")
	}
	m.install(newVersion)
	if state := m.property("ActiveState"); state != "active" || m.property("UnitFileState") != "enabled" {
		c.t.Errorf("the node is %s and %s after the reinstall, want active and enabled", state, m.property("UnitFileState"))
	}
	if after := m.read(configPath); after != before {
		c.t.Errorf("remove and install have changed the configuration to:\n%s", after)
	}
}

func (c cluster) testLocalPolicy() {
	m := c.machines[0]
	const tokens, policy = "/etc/estorajed/tokens.yaml", "/usr/sbin/policy-rc.d"
	m.run("sh", "-c", "chown root "+tokens+" && chmod 640 "+tokens+" && printf '#!/bin/sh\\nexit 101\\n' >"+policy+" && chmod +x "+policy)
	pid := m.property("MainPID")
	m.run("dpkg", "--install", "/root/estorajed.deb")
	m.run("rm", policy)
	if got := m.property("MainPID"); got != pid {
		c.t.Errorf("the node was restarted as process %s, although policy-rc.d forbids it", got)
	}
	m.run("systemd-tmpfiles", "--create", "estorajed.conf") // as at each boot
	if got := m.run("stat", "-c", "%U %a", tokens); got != "root 640" {
		c.t.Errorf("the token file has become %q, want root 640", got)
	}
}

// testCredentials follows the manual: the node gets its secrets from systemd, which reads them as root.
func (c cluster) testCredentials() {
	m := c.machines[0]
	before := m.read(configPath)
	const dropIn, folder = "/etc/systemd/system/estorajed.service.d", "/run/credentials/estorajed.service"
	m.run("sh", "-c", "cd /root && estorajed certs "+m.name()+"="+m.address()+" && mkdir -p "+dropIn)
	token := m.run("sh", "-c", "estorajed token test -read= -token-file=/root/tokens.yaml 2>/dev/null")
	certs := "/root/certs/" + m.name()
	m.write(dropIn+"/secrets.conf", strings.Join([]string{
		"[Service]", "LoadCredential=tokens.yaml:/root/tokens.yaml",
		"LoadCredential=ca.crt:" + certs + "/ca.crt", "LoadCredential=tls.crt:" + certs + "/tls.crt", "LoadCredential=tls.key:" + certs + "/tls.key",
	}, "\n"))
	m.configure("certs", folder)
	m.configure("token-file", folder+"/tokens.yaml")
	m.run("systemctl", "daemon-reload")
	m.run("systemctl", "restart", "estorajed")

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(m.read("/root/certs/ca.crt")))
	tlsClient := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}, Timeout: timeout}
	defer tlsClient.CloseIdleConnections()
	for auth, want := range map[string]int{"Bearer " + token: http.StatusOK, "": http.StatusUnauthorized} {
		r, err := http.NewRequest(http.MethodGet, "https://"+m.address()+":8000/greeting", nil)
		if err != nil {
			c.t.Fatal(err)
		}
		r.Header.Set("Authorization", auth)
		response, err := tlsClient.Do(r)
		if err != nil {
			c.t.Fatal(err)
		}
		response.Body.Close()
		if response.StatusCode != want {
			c.t.Errorf("with the authorization %.12q: %s, want %d", auth, response.Status, want)
		}
	}
	c.testBackupWithCredentials(certs, token)
	m.write(configPath, before)
	m.run("rm", "-r", dropIn)
	m.run("systemctl", "daemon-reload")
	m.run("systemctl", "restart", "estorajed")
}

func (c cluster) testPurge() {
	m := c.machines[2]
	m.run("systemctl", "enable", "--now", "estorajed-backup.timer")
	backup := m.backUp()
	m.run("apt-get", "purge", "-q", "-y", "estorajed")
	m.run("test", "-s", backup)
	for _, path := range []string{"/var/lib/estorajed", "/etc/estorajed", "/usr/share/estorajed", "/etc/systemd/system/multi-user.target.wants/estorajed.service", "/etc/systemd/system/timers.target.wants/estorajed-backup.timer"} {
		if _, err := os.Lstat(filepath.Join(m.rootDir, path)); !errors.Is(err, os.ErrNotExist) {
			c.t.Errorf("%s still exists after the purge: %v", path, err)
		}
	}
	m.install(oldVersion)
	if err := c.machines[0].expect("greeting", "hello"); err != nil {
		c.t.Error(err)
	}
}
