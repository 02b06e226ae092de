package daemon

import (
	"context"
	"fmt"
	"time"

	"github.com/estorajed/estorajed/internal/base/textfile"

	systemd "github.com/coreos/go-systemd/v22/daemon"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/node"
)

// reportInterval is the interval between reports to systemd. If half the watchdog timeout is shorter, that is used
// instead.
const reportInterval = time.Second

// readyDelayMax is how long a start waits for the node to serve. After that, systemd is told that the node is ready
// anyway: it may wait for other machines indefinitely, and must not hold up the boot of this one.
const readyDelayMax = 10 * time.Second

// handoverExtension is the extra time to request from systemd while a stopping node hands over its partitions. It is
// long enough for one partition to move and for the node to shut down afterwards. reportToSystemd requests this time
// plus the drain delay (-drain-delay). During that delay, the node reports itself not ready but keeps serving.
const handoverExtension = 3 * time.Minute

// reportToSystemd tells systemd how the node is doing, until ctx ends (sd_notify(3)). Without systemd it does nothing.
// If the node hangs, Node.Condition blocks and the reports stop. The systemd watchdog then restarts the node. The
// watchdog is not fed while the disk hangs either: a restart may help, and a failed unit tells the machine's supervisor.
//
// Handing over partitions before a stop can take a long time. During the handover, every report extends systemd's
// timeout. The context stopping ends when the shutdown begins.
func reportToSystemd(ctx, stopping context.Context, n *node.Node, drainDelay time.Duration) {
	if sent, _ := systemd.SdNotify(false, "STATUS="+textfile.Printable(n.Condition())); !sent {
		return
	}
	interval := reportInterval
	if limit, err := systemd.SdWatchdogEnabled(false); err == nil && limit > 0 {
		interval = min(interval, limit/2)
	}
	readyAt := time.Now().Add(readyDelayMax)
	for announced := false; ; {
		state := "STATUS=" + textfile.Printable(n.Condition())
		if !n.DiskHangs() {
			state = systemd.SdNotifyWatchdog + "\n" + state
		}
		if !announced && time.Now().After(readyAt) && stopping.Err() == nil {
			state, announced = state+"\n"+systemd.SdNotifyReady, true
		}
		if n.Leaving() {
			state += extendTimeoutLine(drainDelay + handoverExtension)
		}
		systemd.SdNotify(false, state)
		if sleep.For(ctx, interval) != nil {
			return
		}
	}
}

// stoppingMessage returns the message that announces the node's shutdown to systemd. The message also asks systemd to
// wait for the drain delay plus one minute, even if that exceeds the unit's TimeoutStopSec.
func stoppingMessage(drainDelay time.Duration) string {
	return systemd.SdNotifyStopping + extendTimeoutLine(drainDelay+time.Minute)
}

// extendTimeoutLine returns the line that asks systemd for more time, counted from now.
func extendTimeoutLine(d time.Duration) string {
	return fmt.Sprintf("\nEXTEND_TIMEOUT_USEC=%d", d.Microseconds())
}
