package acceptance

import (
	"context"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/seeds"
)

// An era is a short period of load with one fault. Each era's history is checked separately.
const (
	eras               = 9
	eraKeys            = 6
	eraClientsPerNode  = 2 // clients at each node
	eraBalancerClients = 4 // clients at the balancer
	eraWarmup          = 300 * time.Millisecond
	eraMaxDowntime     = 1500 * time.Millisecond // the longest time that a node stays down
	eraCooldown        = 300 * time.Millisecond
	eraMaxPause        = 10 * time.Millisecond // longest client pause; pauses keep histories short enough to check
	maxUnknownFraction = 0.05                  // largest allowed fraction of unknown outcomes; about 0.01 is normal
)

// TestHistoriesAreLinearizableUnderKillsAndStalls runs clients against the nodes and the balancer while nodes are
// killed or paused, one at a time. It checks that each key's history is linearizable.
func TestHistoriesAreLinearizableUnderKillsAndStalls(t *testing.T) {
	t.Parallel()
	startTestCluster(t, 3).checkHistoriesUnderFaults(eras)
}

// checkHistoriesUnderFaults runs and checks the given number of eras. On a slow machine it runs up to twice that
// number, until there are enough operations for a meaningful result.
func (c testCluster) checkHistoriesUnderFaults(eras int) {
	c.t.Helper()
	seed := seeds.First(c.t)
	rng := rand.New(rand.NewPCG(seed, 0))
	clients := repeatServer(c.startBalancer(), eraBalancerClients)
	for _, d := range c.Nodes {
		clients = append(clients, repeatServer(d, eraClientsPerNode)...)
	}
	total, unknown, causes := 0, 0, map[string]int{}
	lists := !slices.ContainsFunc(c.Nodes, func(d *harness.Daemon) bool { return d.Binary != binary }) // released nodes cannot list
	const minOpsPerEra = 200
	for era := 0; era < eras || total < minOpsPerEra*eras && era < 2*eras; era++ {
		rec := c.runEra(strconv.Itoa(era), lists, clients, rng, nil, func() { c.injectFault(rng, era%2 == 0) })
		ops, unknownOps := rec.Operations()
		total, unknown = total+len(ops), unknown+unknownOps
		for cause, n := range rec.Causes {
			causes[cause] += n
		}
	}
	c.t.Logf("%d operations, %d of them of unknown outcome; requests that failed: %v", total, unknown, causes)
	if total < minOpsPerEra*eras {
		c.t.Error("there were too few operations to prove anything")
	}
	if fraction := float64(unknown) / float64(total); fraction > maxUnknownFraction {
		c.t.Errorf("%.1f %% of all outcomes are unknown, want at most %.1f %%", 100*fraction, 100*maxUnknownFraction)
	}
}

// repeatServer lists the server n times, so that runEra starts n clients for it.
func repeatServer(server harness.Server, n int) (list []harness.Server) {
	for range n {
		list = append(list, server)
	}
	return list
}

// runEra runs one client per server for the duration of event(). It then reads all keys at each node and checks that
// the history is linearizable. Each era uses its own keys, so that histories stay short.
func (c testCluster) runEra(name string, lists bool, servers []harness.Server, rng *rand.Rand, onRequest func(harness.Request), event func()) *harness.Recorder {
	c.t.Helper()
	rec := harness.NewRecorder(name, eraKeys, harness.RequestTimeout)
	rec.Lists = lists
	ctx, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	var clients sync.WaitGroup
	for _, server := range servers {
		client := rec.HistoryClient(server, rand.New(rand.NewPCG(rng.Uint64(), 0)), onRequest)
		clients.Go(func() { client.Run(ctx, eraMaxPause, eraMaxPause) })
	}
	event()
	cancel()
	clients.Wait()
	for _, d := range c.Nodes {
		if err := rec.HistoryClient(d, rng, onRequest).ReadAll(c.t.Context()); err != nil {
			c.t.Error(err)
		}
	}
	if err := rec.CheckLinearizable(os.TempDir()); err != nil {
		c.t.Error(err)
	}
	return rec
}

// injectFault takes one node away for a while, by SIGKILL or SIGSTOP, in the middle of an era.
func (c testCluster) injectFault(rng *rand.Rand, kill bool) {
	c.t.Helper()
	victim := rng.IntN(len(c.Nodes))
	<-time.After(eraWarmup + harness.RandomDuration(rng, eraWarmup)) // deliberate sleep: inject the fault at a random time
	if kill {
		c.Nodes[victim].Kill()
	} else {
		c.signal(victim, syscall.SIGSTOP)
	}
	<-time.After(harness.RandomDuration(rng, eraMaxDowntime))
	if kill {
		c.node(victim).start()
	} else {
		c.signal(victim, syscall.SIGCONT)
	}
	<-time.After(eraCooldown)
}
