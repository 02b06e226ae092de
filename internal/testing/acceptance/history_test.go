package acceptance

import (
	"context"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

// An era is a short period of load with one fault. Each era's history is checked separately.
const (
	eras          = 9
	eraKeys       = 6
	eraDirect     = 2 // clients at each node
	eraBalanced   = 4 // clients at the balancer
	eraLead       = 300 * time.Millisecond
	eraFault      = 1500 * time.Millisecond // the longest time that a node stays down
	eraRest       = 300 * time.Millisecond
	eraPause      = 10 * time.Millisecond // longest client pause; pauses keep histories short enough to check
	historyAtMost = 0.05                  // largest allowed fraction of unknown outcomes; about 0.01 is normal
)

// TestHistoriesAreLinearizableUnderKillsAndStalls runs clients against the nodes and the balancer while nodes are
// killed or paused, one at a time. It checks that each key's history is linearizable.
func TestHistoriesAreLinearizableUnderKillsAndStalls(t *testing.T) {
	t.Parallel()
	startTestCluster(t, 3).historiesUnderFaults(eras)
}

// historiesUnderFaults runs and checks the given number of eras. On a slow machine it runs up to twice that number,
// until there are enough operations for a meaningful result.
func (c testCluster) historiesUnderFaults(eras int) {
	c.t.Helper()
	seed := newSeed(c.t)
	rng := rand.New(rand.NewPCG(seed, 0))
	clients := repeated(c.balanced(), eraBalanced)
	for _, d := range c.Nodes {
		clients = append(clients, repeated(d, eraDirect)...)
	}
	total, unknown, causes := 0, 0, map[string]int{}
	const enough = 200 // operations per era
	for era := 0; era < eras || total < enough*eras && era < 2*eras; era++ {
		h := c.era(strconv.Itoa(era), clients, rng, nil, func() { c.fault(rng, era%2 == 0) })
		judged, open := h.Operations()
		total, unknown = total+len(judged), unknown+open
		for cause, n := range h.Causes {
			causes[cause] += n
		}
	}
	c.t.Logf("%d operations, %d of them of unknown outcome; requests that failed: %v", total, unknown, causes)
	if total < enough*eras {
		c.t.Error("there were too few operations to prove anything")
	}
	if share := float64(unknown) / float64(total); share > historyAtMost {
		c.t.Errorf("%.1f %% of all outcomes are unknown, want at most %.1f %%", 100*share, 100*historyAtMost)
	}
}

// repeated returns the server n times, for n clients.
func repeated(server harness.Server, n int) (list []harness.Server) {
	for range n {
		list = append(list, server)
	}
	return list
}

// era runs one client per server for the duration of event(). It then reads all keys at each node and checks that the
// history is linearizable. Each era uses its own keys, so that histories stay short.
func (c testCluster) era(name string, servers []harness.Server, rng *rand.Rand, told func(harness.Request), event func()) *harness.Historian {
	c.t.Helper()
	h := harness.NewHistorian(name, eraKeys, harness.RequestPatience)
	ctx, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	var clients sync.WaitGroup
	for _, server := range servers {
		w := h.Witness(server, rand.New(rand.NewPCG(rng.Uint64(), 0)), told)
		clients.Go(func() { w.Work(ctx, eraPause, eraPause) })
	}
	event()
	cancel()
	clients.Wait()
	for _, d := range c.Nodes {
		if err := h.Witness(d, rng, told).ReadAll(c.t.Context()); err != nil {
			c.t.Error(err)
		}
	}
	if err := h.Judge(os.TempDir()); err != nil {
		c.t.Error(err)
	}
	return h
}

// fault takes one node away for a while, by SIGKILL or SIGSTOP, in the middle of an era.
func (c testCluster) fault(rng *rand.Rand, kill bool) {
	c.t.Helper()
	victim := rng.IntN(len(c.Nodes))
	<-time.After(eraLead + harness.UpTo(rng, eraLead)) // deliberate sleep: inject the fault at a random time
	if kill {
		c.Nodes[victim].Kill()
	} else {
		c.signal(victim, syscall.SIGSTOP)
	}
	<-time.After(harness.UpTo(rng, eraFault))
	if kill {
		c.node(victim).start()
	} else {
		c.signal(victim, syscall.SIGCONT)
	}
	<-time.After(eraRest)
}
