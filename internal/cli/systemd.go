package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/estorajed/estorajed/internal/node"
)

// reportInterval is the interval between reports to systemd. If half the watchdog timeout is shorter, that is used
// instead.
const reportInterval = time.Second

// handoverExtension is the extra time to request from systemd while a stopping node hands over its partitions. It is
// long enough for one partition to move and for the node to shut down afterwards. reportToSystemd requests this time
// plus the drain delay (-drain-delay). During that delay, the node reports itself not ready but keeps serving.
const handoverExtension = 3 * time.Minute

// reportToSystemd tells systemd how the node is doing, until ctx ends (sd_notify(3)). Without systemd it does nothing.
// If the node hangs, Node.Condition blocks and the reports stop. The systemd watchdog then restarts the node.
//
// Handing over partitions before a stop can take a long time. During the handover, every report extends systemd's
// timeout.
func reportToSystemd(ctx context.Context, n *node.Node, drainDelay time.Duration) {
	if sent, _ := daemon.SdNotify(false, "STATUS="+printable(n.Condition())); !sent {
		return
	}
	interval := reportInterval
	if limit, err := daemon.SdWatchdogEnabled(false); err == nil && limit > 0 {
		interval = min(interval, limit/2)
	}
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		state := daemon.SdNotifyWatchdog + "\nSTATUS=" + printable(n.Condition())
		if n.Leaving() {
			state += extendTimeoutLine(drainDelay + handoverExtension)
		}
		daemon.SdNotify(false, state)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// stoppingMessage returns the message that announces the node's shutdown to systemd. The message also asks systemd to
// wait for the drain delay plus one minute, even if that exceeds the unit's TimeoutStopSec.
func stoppingMessage(drainDelay time.Duration) string {
	return daemon.SdNotifyStopping + extendTimeoutLine(drainDelay+time.Minute)
}

// extendTimeoutLine returns the line that asks systemd for more time, counted from now.
func extendTimeoutLine(d time.Duration) string {
	return fmt.Sprintf("\nEXTEND_TIMEOUT_USEC=%d", d.Microseconds())
}
