package main

import (
	"context"
	"fmt"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/estorajed/estorajed/internal/node"
)

// reportEvery is the interval between reports to systemd. A short watchdog timeout reduces it.
const reportEvery = time.Second

// leaveStep is the extra time that a leaving node asks of systemd. It covers the wait for one partition to move and the
// stop after that, but not the drain delay.
const leaveStep = 3 * time.Minute

// report tells systemd how the node is doing, until ctx ends (sd_notify(3)). Without systemd it does nothing.
// Node.Condition does not return while the node hangs. systemd's watchdog then gets no report, and restarts the node.
//
// A node that gives its partitions away before it stops may take long, so it asks for more time again and again.
func report(ctx context.Context, n *node.Node, drainDelay time.Duration) {
	if sent, _ := daemon.SdNotify(false, "STATUS="+printable(n.Condition())); !sent {
		return
	}
	every := reportEvery
	if limit, err := daemon.SdWatchdogEnabled(false); err == nil && limit > 0 {
		every = min(every, limit/2)
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		state := daemon.SdNotifyWatchdog + "\nSTATUS=" + printable(n.Condition())
		if n.Leaving() {
			state += extension(drainDelay + leaveStep)
		}
		daemon.SdNotify(false, state)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// stopping tells systemd that the node is ending, and asks for a minute beyond the drain delay. The sum may exceed
// TimeoutStopSec.
func stopping(drainDelay time.Duration) string {
	return daemon.SdNotifyStopping + extension(drainDelay+time.Minute)
}

// extension asks systemd for more time, counted from now.
func extension(d time.Duration) string {
	return fmt.Sprintf("\nEXTEND_TIMEOUT_USEC=%d", d.Microseconds())
}
