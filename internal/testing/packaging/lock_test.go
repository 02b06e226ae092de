//go:build system

package packaging

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// testLockTimer follows lock.md on two machines. A drop-in adds a time to the timer, as the test cannot wait for 03:00.
func (d *firstDay) testLockTimer() {
	blocks := regexp.MustCompile(`(?m)(^    .*\n+)+`).FindAllString(d.section("use/lock.md", "## From cron or systemd"), -1)
	makeToken, _, _ := strings.Cut(strings.TrimLeft(blocks[0], " $"), "\n")
	d.asAdmin(makeToken)
	machines := d.machines[:2]
	for _, m := range machines {
		m.write("/root/jobs.env", d.h9.read("/root/jobs.env"))
		m.write("/etc/systemd/system/report.service", blocks[3])
		m.write("/etc/systemd/system/report.timer", blocks[4])
		m.write("/usr/local/bin/report", "#!/bin/sh\ntrap 'echo stopped >>/root/job; exit' TERM\necho started >>/root/job\nsleep 600 & wait\n")
		m.shell(blocks[1] + "touch job; chmod +x /usr/local/bin/report; mkdir /etc/systemd/system/report.timer.d")
	}
	for _, m := range machines {
		m.write("/etc/systemd/system/report.timer.d/soon.conf", "[Timer]\nOnCalendar=*:*:0/2\n")
		m.shell("sudo systemctl enable --now report.timer")
		if got := m.run("systemctl", "show", "report.timer"); !strings.Contains(got, "AccuracyUSec=1s\n") || !strings.Contains(got, "*-*-* 03:00:00") {
			d.t.Errorf("the timer does not fire within a second of 03:00:\n%s", got)
		}
	}
	onBoth := func(line string) string { return machines[0].shell(line) + machines[1].shell(line) }
	poll.Until(d.t, timeout, func() error {
		log := onBoth("journalctl -q -u report.service")
		if jobs := onBoth("cat job"); jobs != "started" || !strings.Contains(log, "it is held by") || !strings.Contains(log, "Finished report") {
			return fmt.Errorf("want one job, and one machine that skips it without a failure; got %q and:\n%s", jobs, log)
		}
		return nil
	})
	onBoth("systemctl disable --now report.timer; test -s job || systemctl stop report.service")
	onBoth("systemctl stop report.service")
	if jobs, locks := onBoth("cat job"), d.asAdmin("estorajed ls locks/ 2>/dev/null"); jobs != "started\nstopped" || locks != "" {
		d.t.Errorf("after the unit's stop, the job says %q, and these locks are left: %q", jobs, locks)
	}
}
