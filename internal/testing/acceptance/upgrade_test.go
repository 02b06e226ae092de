//go:build system

package acceptance

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/seeds"
)

const (
	mixedDuration     = 3 * time.Second // how long each mix of versions stays under load
	mixedKeys         = 300             // keys per ledger client, which is the only writer of its keys
	mixedFaults       = 4               // how often a node is killed or paused while both versions run
	mixedMissedWrites = 200             // writes that a node misses
	mixedTimeout      = time.Minute
)

// forEachRelease runs a subtest for each released binary listed in $RELEASED. A binary's file name is its commit.
func forEachRelease(t *testing.T, fn func(t *testing.T, released string)) {
	binaries := strings.Fields(os.Getenv("RELEASED"))
	if len(binaries) == 0 {
		t.Fatal("RELEASED names no daemons; 'make test-upgrade' builds them")
	}
	for _, released := range binaries {
		t.Run(filepath.Base(released), func(t *testing.T) { fn(t, released) })
	}
}

// forEachReleaseWithoutLists is forEachRelease for the releases that lack lists, expiry and waiting.
func forEachReleaseWithoutLists(t *testing.T, fn func(t *testing.T, released string)) {
	forEachRelease(t, func(t *testing.T, released string) {
		if !hasFlag(t, released, "-expire") {
			fn(t, released)
		}
	})
}

func hasFlag(t testing.TB, binary, flag string) bool {
	help, _ := exec.CommandContext(t.Context(), binary, "-help").CombinedOutput()
	return strings.Contains(string(help), flag)
}

// hasPolicy reports whether a binary is of release 0.5 or later.
func hasPolicy(t *testing.T, binary string) bool { return hasFlag(t, binary, "policy [ACTION]") }

// hasSecret reports whether a binary is of release 0.6 or later.
func hasSecret(t testing.TB, binary string) bool { return hasFlag(t, binary, "-secret") }

// TestUpgradeNodeByNode upgrades three nodes from a released version to the current build, under load through the
// balancer. One node is then downgraded and upgraded again. No request may fail, and no key may be lost.
func TestUpgradeNodeByNode(t *testing.T) {
	t.Parallel()
	forEachRelease(t, func(t *testing.T, released string) {
		seed := seeds.First(t)
		c := newTestCluster(t, 3, "-drain-delay="+rollingDrainDelay.String())
		for i := range c.Nodes {
			c.Nodes[i].Binary = released
		}
		c.start(nil)
		u := upgradeCluster{testCluster: c, balancer: c.startBalancer(), rng: rand.New(rand.NewPCG(seed, seed))}
		for i := range eraBalancerClients {
			rng := rand.New(rand.NewPCG(u.rng.Uint64(), 0))
			servers := []harness.Server{u.balancer}
			u.ledgerClients = append(u.ledgerClients, harness.NewLedgerClient(servers, fmt.Sprintf("owned/%d/", i), mixedKeys, harness.RequestTimeout, rng, u.recordResult))
		}
		u.runStage("all released", func() {})
		for i := range c.Nodes {
			u.runStage(harness.NodeName(i)+" upgraded", func() { u.restartWith(i, binary) })
		}
		last := len(c.Nodes) - 1
		u.runStage("one node back", func() { u.restartWith(last, released) })
		u.runStage("all upgraded", func() { u.restartWith(last, binary) })
		c.node(0).awaitEvents("(node_3  changed from version (?s:.*)){3}", "!crashed")
		t.Logf("%d requests, %d failed", u.requests.Load(), u.failed.Load())
	})
}

// An upgradeCluster is a cluster whose nodes change their version under load.
type upgradeCluster struct {
	testCluster
	balancer         *harness.Balancer
	ledgerClients    []*harness.LedgerClient
	rng              *rand.Rand
	lists            bool // all nodes can list, so the clients do
	requests, failed atomic.Int64
}

// recordResult counts a finished request, and fails the test if the request failed or its outcome is unknown.
func (u *upgradeCluster) recordResult(r harness.Request) {
	u.requests.Add(1)
	if r.Result == harness.Failed || r.Result == harness.Unknown {
		u.failed.Add(1)
		u.t.Errorf("%s %s: %s after %v: %s", r.Kind, r.Key, r.Result, r.Ended.Sub(r.Began), r.Cause)
	}
}

// restartWith stops a node and restarts it with the given binary, on the same data directory.
func (u *upgradeCluster) restartWith(i int, binary string) {
	u.t.Helper()
	u.node(i).stop()
	u.Nodes[i].Binary = binary
	u.node(i).start()
}

// runStage lets clients work during a change of the cluster and for a while after it. Then it checks every key at each
// node.
func (u *upgradeCluster) runStage(name string, change func()) {
	u.t.Helper()
	before := u.requests.Load()
	ctx, cancel := context.WithCancel(u.t.Context())
	defer cancel()
	var group errgroup.Group
	for _, lc := range u.ledgerClients {
		lc.Lists = u.lists
		group.Go(func() error { return lc.Run(ctx, eraMaxPause, eraMaxPause) })
	}
	u.runEra(strings.ReplaceAll(name, " ", "-"), u.lists, repeatServer(u.balancer, eraBalancerClients), u.rng, u.recordResult, func() {
		change()
		<-time.After(mixedDuration) // deliberate sleep: let the load run
	})
	cancel()
	if err := group.Wait(); err != nil {
		u.t.Error(err)
	}
	ctx, cancel = context.WithTimeout(u.t.Context(), mixedTimeout)
	defer cancel()
	for _, d := range u.Nodes {
		for _, lc := range u.ledgerClients {
			if err := lc.Audit(ctx, d); err != nil {
				u.t.Error(err)
			}
		}
	}
	u.t.Logf("%s: %d requests at nodes of the versions %q", name, u.requests.Load()-before, u.versions())
}

// versions returns each node's version as the first node reports it. It fails the test if a version does not match the
// binary that the test started.
func (c testCluster) versions() (all []string) {
	c.t.Helper()
	type member struct{ Name, Version, Release string }
	var s struct{ Members []member }
	if err := c.getJSON(c.t.Context(), 0, "_cluster_status", &s); err != nil {
		c.t.Fatal(err)
	}
	for i, d := range c.Nodes {
		j := slices.IndexFunc(s.Members, func(m member) bool { return m.Name == harness.NodeName(i) })
		if j < 0 {
			c.t.Fatalf("%s is not a member: %+v", harness.NodeName(i), s)
		}
		version := s.Members[j].Version
		commit := version[strings.Index(version, "+")+1:] // from 0.4 on, the release's number comes first
		if (commit == filepath.Base(d.Binary)) != (d.Binary != binary) {
			c.t.Errorf("%s runs %s but reports version %q", harness.NodeName(i), d.Binary, version)
		}
		// Only a node of this release knows the numbers.
		release := cmp.Or(map[string]string{"acff133": "0.1", "7532159": "0.2", "79037c4": "0.3", "7e26c03d": "0.4", "557fc61a": "0.5", "69e46b44": "0.6"}[commit], "0.6")
		if got := s.Members[j].Release; c.Nodes[0].Binary == binary && got != release {
			c.t.Errorf("%s has the version %s and the release %q, want %s", harness.NodeName(i), version, got, release)
		}
		all = append(all, version)
	}
	return all
}

// TestUpgradeMixedFromTheStart forms clusters that mix a released version with the current build. It kills and pauses
// nodes under load, checks that nodes catch up on missed writes, and finally restarts the whole cluster.
func TestUpgradeMixedFromTheStart(t *testing.T) {
	forEachRelease(t, func(t *testing.T, released string) {
		for upgraded := 1; upgraded < 3; upgraded++ {
			t.Run(fmt.Sprint(upgraded, " of 3 upgraded"), func(t *testing.T) {
				c := newTestCluster(t, 3)
				for i := range c.Nodes[upgraded:] {
					c.Nodes[upgraded+i].Binary = released
				}
				c.start(nil)
				c.awaitMembers()
				c.writeBursts()
				c.checkHistoriesUnderFaults(mixedFaults)
				for _, victim := range []int{0, 2} { // one of each version
					c.checkCatchesUp(victim)
				}
				c.stop()
				c.start(nil)
				poll.Until(t, repairTimeout, c.checkDigestsEqual)
				c.checkValuesOnAllNodes(map[string]string{"missed/2/1": "value"}, "missed/2/0")
				t.Logf("the versions were %q", c.versions())
			})
		}
	})
}

// checkCatchesUp kills a node and writes and deletes keys through the others. It then restarts the node and waits until
// it has caught up.
func (c testCluster) checkCatchesUp(victim int) {
	c.t.Helper()
	key := func(i int) string { return fmt.Sprintf("missed/%d/%d", victim, i) }
	put := func(client harness.Client, i int) (harness.Response, error) {
		return client.Put(c.t.Context(), key(i), "value")
	}
	c.writeConcurrently(mixedMissedWrites/2, put)
	c.Nodes[victim].Kill()
	c.writeConcurrently(mixedMissedWrites, func(client harness.Client, i int) (harness.Response, error) {
		if i%2 == 0 {
			return client.Delete(c.t.Context(), key(i))
		}
		return put(client, i)
	})
	c.node(victim).start()
	poll.Until(c.t, repairTimeout, c.checkDigestsEqual)
	for i, want := range []int{http.StatusNotFound, http.StatusOK} {
		got, err := c.client(victim, 1).GetEventual(c.t.Context(), key(i))
		if err != nil || got.Status != want {
			c.t.Errorf("%s: local copy of %s: %v %v, want %d", harness.NodeName(victim), key(i), got, err, want)
		}
	}
}
