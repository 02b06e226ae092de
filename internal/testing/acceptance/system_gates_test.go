//go:build system

package acceptance

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/seeds"
)

const (
	gateRounds  = 8
	gateTimeout = 3 * time.Minute
	slowNode    = 2
)

// TestSystemWhoeverObeysTheGatesLosesNothing takes a random node away as soon as a gate allows it. Each round begins with
// more uploads than the slow link carries at once.
func TestSystemWhoeverObeysTheGatesLosesNothing(t *testing.T) {
	t.Parallel()
	needRoot(t)
	if !inOwnNetwork(t, 3) {
		return
	}
	random := rand.New(rand.NewPCG(seeds.First(t), 0))
	c := startSlowCluster(t, "24mbit")
	stopWriting := c.keepWriting()
	defer stopWriting()
	for round, kind := range random.Perm(gateRounds) {
		victim, entry := random.IntN(3), random.IntN(slowNode)
		planned, killed, replaced := kind&1 != 0, kind&2 != 0, kind&4 != 0
		t.Logf("%s round %d: node_%d, planned %v, killed %v, replaced %v", time.Now().Format(time.TimeOnly), round, victim+1, planned, killed, replaced)
		c.upload(entry, fmt.Sprint("round/", round), 6)
		before := c.acknowledged()
		if planned {
			c.awaitGate(random.IntN(3), "plan", "stop", harness.NodeName(victim), c.Nodes[0].Flags[5])
		}
		if killed {
			c.Nodes[victim].Kill()
		} else {
			c.node(victim).stop()
		}
		if planned {
			c.wantCopies(before, (victim+1)%3, (victim+2)%3)
		}
		if replaced {
			if err := os.RemoveAll(c.Nodes[victim].DataPath); err != nil {
				t.Fatal(err)
			}
		}
		c.launch(victim)
		c.awaitGate(victim, "health", "-settled")
		c.wantCopies(before, victim)
	}
	stopWriting()
	c.node(0).awaitOutput(healthy, "status") // which takes all three voters
	for i := range c.Nodes {
		c.awaitGate(i, "plan", "stop", harness.NodeName(i), c.Nodes[0].Flags[5])
	}
	c.wantCopies(c.acknowledged(), 0, 1, 2)
}

func TestSystemSlowSurvivorCatchesUpWhileClientsRetry(t *testing.T) {
	t.Parallel()
	needRoot(t)
	if !inOwnNetwork(t, 3) {
		return
	}
	const uploads = 32 // the link needs over half a minute for them
	c := startSlowCluster(t, "8mbit")
	c.upload(0, "k", uploads)
	wantIncomplete := func() {
		t.Helper()
		got, body, err := doRequest(newTLSClient(t, c.Nodes[1].DataPath+"/certs", false), "GET", c.Nodes[1].URL("_ready?without=node_1"), "")
		if err != nil || got.StatusCode != http.StatusOK || strings.Contains(body, `"complete"`) {
			t.Errorf("the slow node lacks values, but without node_1: %s, %v", body, err)
		}
	}
	wantIncomplete()
	c.node(1).awaitOutput(`"failures_survived": 0`, "status", "-json")
	c.Nodes[0].Kill()
	wantIncomplete()

	ctx, cancel := context.WithTimeout(t.Context(), gateTimeout)
	defer cancel()
	concurrently(t, uploads, func(i int) error {
		return poll.Await(ctx, func() error { return checkValue(ctx, c.tls[1].Get, fmt.Sprint("k/", i), uploadSize) })
	})
	c.awaitGate(1, "plan", "stop", "node_1", c.Nodes[0].Flags[5])
	c.wantCopies(c.acknowledged(), 1, slowNode)
}

// A slowCluster has three nodes. All that other nodes send to slowNode shares one slow link.
type slowCluster struct {
	testCluster
	tls []harness.Client // by node

	mu    sync.Mutex
	sizes map[string]int // of the acknowledged values, by key
}

func startSlowCluster(t *testing.T, rate string) *slowCluster {
	nodes, export := newSecretCluster(t, 3, 3)
	c := &slowCluster{testCluster: nodes, sizes: map[string]int{}}
	c.Nodes[slowNode].Wrap = []string{"setpriv", "--clear-groups", "--regid=6003"}
	mustRun(t, "sh", "-ec", `ip link set lo mtu 1500; tc qdisc add dev lo root handle 1: htb
		tc class add dev lo parent 1: classid 1:1 htb rate `+rate+` quantum 1500; tc qdisc add dev lo parent 1:1 bfifo limit 150k`)
	mustRun(t, "nft", fmt.Sprintf(`add table ip t; add chain ip t out { type filter hook output priority 0; };
		add rule ip t out meta skgid 6003 ct state new ct mark set 3;
		add rule ip t out ct mark 3 tcp sport %d meta priority set "1:1";
		add rule ip t out ip daddr 127.0.0.3 tcp dport %[1]d meta priority set "1:1"`, c.Nodes[0].Ports.Peer))
	c.start(nil)
	for i, d := range c.Nodes {
		config := client.Config{URL: url.URL{Scheme: "https", Host: d.Address()}, TLS: &tls.Config{InsecureSkipVerify: true}, Token: tokenOf(export)}
		c.tls = append(c.tls, harness.Client{API: client.New(config)})
		c.awaitGate(i, "health", "-settled")
	}
	return c
}

func (c *slowCluster) awaitGate(node int, args ...string) {
	c.t.Helper()
	var refusal error
	took := poll.Until(c.t, gateTimeout, func() error {
		_, _, err := c.Nodes[node].Sudo(c.t.Context(), args...)
		refusal = cmp.Or(err, refusal)
		return err
	})
	c.t.Logf("%s passed after %v; before that: %v", args[:2], took.Round(100*time.Millisecond), refusal)
}

func (c *slowCluster) put(ctx context.Context, node int, key string, size int) error {
	got, err := c.tls[node].Put(ctx, key, string(harness.MakeValue(key, 1, size)))
	if err != nil || got.Status/100 != 2 {
		return fmt.Errorf("write %s: %v, %w", key, got, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sizes[key] = size
	return nil
}

const uploadSize = 1 << 20

func (c *slowCluster) upload(node int, prefix string, count int) {
	c.t.Helper()
	for i := range count {
		poll.Until(c.t, gateTimeout, func() error { return c.put(c.t.Context(), node, fmt.Sprint(prefix, "/", i), uploadSize) })
	}
}

// keepWriting writes short and long values at all nodes. Those at a node that is away fail.
func (c *slowCluster) keepWriting() (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var wg sync.WaitGroup
	for node := range c.Nodes {
		wg.Go(func() {
			for i := 0; sleep.For(ctx, 400*time.Millisecond) == nil; i++ {
				size := 100
				if i%8 == 0 {
					size = 70 << 10
				}
				_ = c.put(ctx, node, fmt.Sprint(node, "/", i), size)
			}
		})
	}
	return func() { cancel(); wg.Wait() }
}

func (c *slowCluster) acknowledged() map[string]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.sizes)
}

// wantCopies reads the nodes' own copies. An ordinary read would repair them.
func (c *slowCluster) wantCopies(sizes map[string]int, nodes ...int) {
	c.t.Helper()
	for key, size := range sizes {
		for _, node := range nodes {
			if err := checkValue(c.t.Context(), c.tls[node].GetEventual, key, size); err != nil {
				c.t.Fatalf("the gate was open, but at node_%d: %v", node+1, err)
			}
		}
	}
}

func checkValue(ctx context.Context, get func(context.Context, string) (harness.Response, error), key string, size int) error {
	got, err := get(ctx, key)
	if err == nil && !bytes.Equal(got.Body, harness.MakeValue(key, 1, size)) {
		err = fmt.Errorf("%s reads %v", key, got)
	}
	return err
}
