//go:build system

package packaging

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const (
	impatient = "--extra-vars=wait_seconds=2"
	override  = "restart_together=true"
)

func withSetting(name, value string) string {
	return fmt.Sprintf(`--extra-vars={"settings": {%q: %q}}`, name, value)
}

func withPackage(version string) string {
	deb, _ := filepath.Abs(packageFile(version))
	return "--extra-vars=package=" + deb
}

func TestPlaybook(t *testing.T) {
	t.Parallel()
	all := newMachines(t, network{"play", "10.2.0.254", "h", "10.2.0."}, 1, 2, 3)
	u := &unattended{firstDay: firstDay{cluster: cluster{t, all}}, dir: t.TempDir()}
	mustRun(t, repoRoot+"bin/deb/estorajed", "secret", "-new", u.dir+"/cluster.secret")
	runSteps(t, []step{
		{"a dry run works on new machines", func() { u.wantDryRun("would start") }},
		{"a node that waits for the first cluster takes no turn", u.testLateFounders},
		{"a dry run shows restarts and wrong settings", u.testDryRuns},
		{"members that miss a probe take turns, back to the last release", u.testMissedProbes},
		{"an upgraded node settles beside the last release", u.testFirstUpgrade},
		{"a failure at one node ends the run", u.testFailedNode},
		{"only the override restarts a node that is needed", u.testNeededNode},
		{"two survivors start together, and are upgraded", u.testSurvivors},
	})
}

func (u *unattended) testLateFounders() {
	u.wantFailure("h1 does not serve", "--limit=h1", impatient, withSetting("log-format", "json"))
	u.play()
	for _, m := range u.machines {
		m.run("estorajed", "health", "-settled")
	}
}

func (u *unattended) testDryRuns() {
	u.wantDryRun("would restart", withPackage(newVersion))
	u.wantDryRun("would restart", withSetting("log-format", "json"))
	u.wantFailure("-log-format", "--check", withSetting("log-format", "poetry"))
	for _, m := range u.machines { // as after a run that was cut short
		m.run("touch", "/etc/estorajed/estorajed.yaml")
	}
	u.wantDryRun("would restart")
}

func (u *unattended) testMissedProbes() {
	for _, m := range u.machines[1:] { // /usr/sbin comes first in the path
		m.write("/usr/sbin/estorajed", "#!/bin/sh\nrm $0; exit 1\n")
		m.run("chmod", "+x", "/usr/sbin/estorajed")
	}
	u.during(func(int) error {
		var away []string
		for _, m := range slices.Backward(u.machines) { // against the order of the turns, so two turns never seem to overlap
			if state, _ := m.tryRun("systemctl", "is-active", "estorajed"); strings.HasSuffix(state, "activating") {
				away = append(away, m.name())
			}
		}
		if len(away) > 1 {
			return fmt.Errorf("%v restart at once", away)
		}
		return nil
	}, func() { u.play(withPackage(releasedVersion)) })
	if status := u.machines[0].run("estorajed", "status", "-json"); strings.Contains(status, oldVersion) {
		u.t.Errorf("a node has not gone back:\n%s", status)
	}
}

func (u *unattended) testFirstUpgrade() {
	if out, err := u.tryPlay("--limit=h1"); err != nil {
		u.t.Fatalf("%v:\n%s", err, out)
	}
	u.machines[0].run("estorajed", "health", "-settled")
}

// The settings pass the check, but no machine has that address.
func (u *unattended) testFailedNode() {
	u.wantUntouched(u.machines[1:], func() {
		u.wantFailure("Unable to restart", withSetting("bind", "10.2.0.99"))
	})
}

// h1 is still down.
func (u *unattended) testNeededNode() {
	h2, h3 := u.machines[1], u.machines[2]
	args := []string{"--limit=h2", impatient, withPackage(releasedVersion), withSetting("log-format", "json")}
	u.wantUntouched([]*machine{h2}, func() {
		u.wantFailure("the cluster cannot spare it", args...)
		h3.run("systemctl", "stop", "estorajed")
		if out := u.wantFailure("no serving majority", args...); !strings.Contains(out, override) {
			u.t.Errorf("the playbook names no override:\n%s", out)
		}
	})
	before := h2.property("InvocationID")
	if out, _ := u.tryPlay(append(args, "-e", override)...); h2.property("InvocationID") == before {
		u.t.Errorf("the override has not restarted h2:\n%s", out)
	}
}

func (u *unattended) testSurvivors() {
	u.machines[0].run("systemctl", "stop", "estorajed")
	u.machines[1].run("systemctl", "stop", "estorajed")
	u.machines[2].cutPower()
	if out := u.wantFailure("UNREACHABLE"); strings.Count(out, " failed=0 ") != len(u.machines) {
		u.t.Errorf("a survivor has failed:\n%s", out)
	}
	for _, m := range u.machines[:2] {
		m.run("estorajed", "health", "-settled")
	}
}

// wantDryRun checks that --check says the text of each machine, and changes none.
func (u *unattended) wantDryRun(text string, args ...string) {
	u.t.Helper()
	u.wantUntouched(u.machines, func() {
		if out, err := u.tryPlay(append(args, "--check")...); err != nil || strings.Count(out, text) != len(u.machines) {
			u.t.Errorf("the dry run gave %v, want %q for each machine:\n%s", err, text, out)
		}
	})
}

// wantUntouched checks that work leaves the machines' nodes, packages and settings alone.
func (u *unattended) wantUntouched(machines []*machine, work func()) {
	u.t.Helper()
	describe := func() (lines []string) {
		for _, m := range machines {
			lines = append(lines, m.property("InvocationID"), m.shell("ls /var/cache; cksum /var/lib/dpkg/status /etc/estorajed/* || true"))
		}
		return lines
	}
	before := describe()
	work()
	if after := describe(); !slices.Equal(before, after) {
		u.t.Errorf("the machines have changed from\n%s\nto\n%s", before, after)
	}
}

func (u *unattended) wantFailure(text string, args ...string) string {
	u.t.Helper()
	out, err := u.tryPlay(args...)
	if err == nil || !strings.Contains(out, text) {
		u.t.Errorf("the playbook gave %v, want a failure with %q:\n%s", err, text, out)
	}
	return out
}

// play runs the playbook, and returns how many machines it has changed.
func (u *unattended) play(args ...string) (changed int) {
	u.t.Helper()
	out, err := u.tryPlay(args...)
	if err != nil || strings.Count(out, " failed=0 ") != len(u.machines) {
		u.t.Fatalf("the playbook gave %v, or has left a machine out:\n%s", err, out)
	}
	return len(u.machines) - strings.Count(out, " changed=0 ")
}

// tryPlay runs the playbook, and returns its output. In place of SSH, it enters the machines' namespaces.
func (u *unattended) tryPlay(args ...string) (string, error) {
	u.t.Helper()
	var inventory, ssh strings.Builder
	inventory.WriteString("[estorajed]\n")
	ssh.WriteString("#!/bin/bash\ncase ${@: -2:1} in\n")
	for _, m := range u.machines {
		fmt.Fprintf(&inventory, "%s ansible_host=%s ansible_user=root ansible_python_interpreter=/usr/bin/python3\n", m.name(), m.address())
		fmt.Fprintf(&ssh, "%s) pid=%d;;\n", m.address(), m.initPID)
	}
	ssh.WriteString("esac; [ $pid != 0 ] || exit 255\n") // as SSH does for a machine that is off
	ssh.WriteString(`exec env -i HOME=/root PATH=/usr/sbin:/usr/bin:/sbin:/bin nsenter -t $pid -m -u -i -n -p -C -r -w sh -c "${@: -1}"`)
	mustRun(u.t, "sh", "-c", `cd "$0" && echo "$1" >inventory && echo "$2" >ssh && chmod +x ssh`, u.dir, inventory.String(), ssh.String())
	out, err := exec.Command("env", append([]string{
		"LC_ALL=C.UTF-8", "ANSIBLE_HOME=" + u.dir, "ANSIBLE_SSH_EXECUTABLE=" + u.dir + "/ssh", "ANSIBLE_PIPELINING=true", "ANSIBLE_SSH_TRANSFER_METHOD=piped",
		"ansible-playbook", "--diff", "-i", u.dir + "/inventory", repoRoot + "packaging/playbook.yml", withPackage(oldVersion),
		"-e", "secret=" + u.dir + "/cluster.secret", "-e", fmt.Sprint("wait_seconds=", 2*timeout.Seconds()),
	}, args...)...).CombinedOutput()
	if strings.Contains(string(out), "esto_admin") {
		u.t.Errorf("the playbook shows the secret:\n%s", out)
	}
	return string(out), err
}
