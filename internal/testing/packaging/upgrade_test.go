//go:build system

package packaging

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// testUpgrade checks that no request to the other nodes fails while one node is upgraded.
func (c cluster) testUpgrade() {
	m, others := c.machines[2], c.machines[:2]
	before := m.read(configPath)
	done := make(chan struct{})
	var clients sync.WaitGroup
	for _, other := range others {
		clients.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-done:
					c.t.Logf("%d requests at %s during the upgrade", 2*i, other.name())
					return
				default:
				}
				key, value := fmt.Sprintf("upgrade/%s/%d", other.name(), i%100), fmt.Sprint(i)
				if err := errors.Join(other.put(key, value), other.expect(key, value)); err != nil {
					c.t.Errorf("during the upgrade of %s: %v", m.name(), err)
				}
			}
		})
	}
	output := m.install(newVersion)
	state := m.property("ActiveState")
	close(done)
	clients.Wait()
	if state != "active" || strings.Contains(output, "not ready") {
		c.t.Errorf("after the upgrade the node is %s, want active and ready:\n%s", state, output)
	}
	if version := m.run("estorajed", "-version"); !strings.Contains(version, newVersion) {
		c.t.Errorf("the upgraded program reports %s, want version %s", version, newVersion)
	}
	if after := m.read(configPath); after != before {
		c.t.Errorf("the upgrade has changed the configuration to:\n%s", after)
	}
	if err := m.expect("greeting", "hello"); err != nil {
		c.t.Error(err)
	}
}

// testUpgradeWithoutMajority upgrades a node that cannot reach a majority. On the second machine, systemd's watchdog must
// restart a node that hangs. On the third machine, the package is removed, and installed again afterwards.
func (c cluster) testUpgradeWithoutMajority() {
	upgraded, hanging, removed := c.machines[0], c.machines[1], c.machines[2]
	removed.run("apt-get", "remove", "-q", "-y", "estorajed")
	mustRun(c.t, "ip", "link", "set", hanging.interfaceName(), "down")
	restarts := hanging.property("NRestarts")
	hanging.run("systemctl", "kill", "--signal=STOP", "estorajed")
	upgraded.testTraceOfFailedRequest()

	var out string
	var err error
	var took time.Duration
	began, command := time.Now(), upgraded.prepareInstall(newVersion)
	upgraded.background.Go(func() {
		out, err = upgraded.tryRun(command...)
		took = time.Since(began)
	})
	poll.Until(hanging.t, 2*timeout, func() error { // WatchdogSec, TimeoutAbortSec and RestartSec add up to 45 s
		if got := hanging.property("NRestarts"); got == restarts {
			return errors.New("the watchdog has not restarted the hanging node")
		}
		return nil
	})
	upgraded.background.Wait()
	if err != nil || took > 90*time.Second || !regexp.MustCompile(`not ready yet: .*node_[23]`).MatchString(out) {
		c.t.Errorf("apt returned after %v with error %v; want it to succeed within 90s and name the missing nodes\n%s", took, err, out)
	}
	mustRun(c.t, "ip", "link", "set", hanging.interfaceName(), "up")
	c.testReinstall(removed)
	for _, m := range c.machines {
		m.waitUntilServing()
		if err := m.expect("greeting", "hello"); err != nil {
			c.t.Error(err)
		}
	}
}
