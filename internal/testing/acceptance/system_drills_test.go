//go:build system

package acceptance

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// namedWithin is how soon a fault must be named.
const namedWithin = 30 * time.Second

// A faultDrill is a fault of node_3, or of its links.
type faultDrill struct {
	name  string
	begin func(d drillCluster) (end func())
	words string // a pattern for the start of status at node_1
	step  string
	idle  bool // no client runs
}

func drills() []faultDrill {
	return []faultDrill{
		{
			name: "one-way cut", words: `node_3 cannot reach node_1 and node_2, so requests at node_3 fail\.`, step: "firewalls",
			begin: func(d drillCluster) func() { return d.drop(`meta mark 3 tcp dport PEER`) },
		},
		{
			name: "nobody can dial", words: `node_1 and node_2 cannot reach node_3\.`, step: "firewalls",
			begin: func(d drillCluster) func() { return d.drop(`ip daddr 127.0.0.3 tcp dport PEER`) },
		},
		{
			name: "one link is cut", words: `node_2 and node_3 cannot reach each other\.`, step: "firewalls",
			begin: func(d drillCluster) func() {
				return d.drop(`meta mark 3 ip daddr 127.0.0.2 tcp dport PEER`, `meta mark 2 ip daddr 127.0.0.3 tcp dport PEER`)
			},
		},
		{
			name: "jumbo frames are lost on one link", words: `Large packets between node_1 and node_3 are lost\.`, step: "MTU",
			begin: func(d drillCluster) func() {
				return d.drop(`ct mark 3 ct original ip daddr 127.0.0.1 meta length > 4000`, `ct mark 1 ct original ip daddr 127.0.0.3 meta length > 4000`)
			},
		},
		{
			name: "not even handshakes fit", words: `Large packets between node_3 and each of node_1 and node_2 are lost\.`, step: "MTU",
			begin: func(d drillCluster) func() {
				return d.drop(`ct mark 3 meta length > 1400`, `ct mark != 0 ct original ip daddr 127.0.0.3 meta length > 1400`)
			},
		},
		{name: "slow disk", words: `node_3's disk takes 1\.\d s for a sync\.`, step: "iostat", begin: drillCluster.delaySyncs},
		{name: "slow disk without clients", words: `node_3's disk takes 1\.\d s for a sync\.`, step: "iostat", begin: drillCluster.delaySyncs, idle: true},
		{name: "stopped most of the time", words: `node_3 keeps standing still`, step: "swapping", begin: drillCluster.stutter},
		{
			name: "etcd's ports are blocked", words: `node_3's etcd is not healthy\.`, step: "etcd's two ports",
			begin: func(d drillCluster) func() {
				return d.drop(`meta mark 3 tcp dport { ETCD }`, `ip daddr 127.0.0.3 tcp dport { ETCD }`)
			},
		},
		{name: "flapping link", words: `node_3 dropped out \d+ times in 10 minutes\.`, step: "Check the network of node_3", begin: drillCluster.flap},
		{name: "no descriptors", words: `node_3 has run out of file descriptors\.`, step: "LimitNOFILE", begin: drillCluster.limitDescriptors},
		{name: "certificate of another CA", words: `node_3 has a certificate of another CA\.`, step: "the cluster's CA", begin: drillCluster.changeCA},
	}
}

// TestSystemDrills holds what the cluster says against each fault.
func TestSystemDrills(t *testing.T) {
	t.Parallel()
	needRoot(t)
	if !inOwnNetwork(t, 3) {
		return
	}
	d := startDrillCluster(t)
	t.Run("a busy cluster and a restart name nobody", func(t *testing.T) {
		d.t = t
		defer d.load(8, 0)()
		d.node(2).stop()
		d.node(2).start()
		for end := time.Now().Add(10 * time.Second); time.Now().Before(end); {
			if o, err := d.overview(0); err != nil || slices.ContainsFunc(o.Faults, func(f health.Fault) bool { return f.Cause != health.CPUShortage }) {
				t.Fatalf("%q, %v", o.Headline, err)
			}
		}
	})
	for _, drill := range drills() {
		d.t = t
		d.awaitHealthy()
		t.Run(drill.name, func(t *testing.T) {
			if d.t = t; !drill.idle {
				defer d.load(1, 100*time.Millisecond)()
			}
			defer drill.begin(d)()
			d.awaitNamed(drill)
		})
	}
	d.t = t
	d.awaitHealthy()
}

// inOwnNetwork repeats the test in a network namespace of its own. It returns true in there.
func inOwnNetwork(t *testing.T, nodes int) bool {
	const variable = "ACCEPTANCE_OWN_NETWORK"
	if os.Getenv(variable) != "" {
		mustRun(t, "ip", "link", "set", "lo", "up")
		return true
	}
	reserveNodes(t, nodes)
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$", "-seed="+flag.Lookup("seed").Value.String())
	cmd.Env = append(os.Environ(), variable+"=1", "ACCEPTANCE_BINARY="+binary)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	out, err := cmd.CombinedOutput()
	if t.Logf("%s", out); err != nil {
		t.Fatal(err)
	}
	return false
}

// A drillCluster has three nodes with TLS between them. Each packet and each connection is marked with the number of the
// node that it comes from.
type drillCluster struct {
	testCluster
	certs string
}

func startDrillCluster(t *testing.T) drillCluster {
	d := drillCluster{newTestCluster(t, 3, "-partitions=16"), t.TempDir()}
	mustRun(t, "nft", `add table ip t; add chain ip t out { type filter hook output priority 0; }; add chain ip t in { type filter hook input priority 0; }`)
	for i, n := range d.Nodes {
		d.issue(d.certs, i)
		n.Scheme, n.Flags[1] = "https", strings.ReplaceAll(n.Flags[1], "http://", "https://")
		n.Flags = append(n.Flags, "-certs="+filepath.Join(d.certs, harness.NodeName(i)), rig.AdminFlag(t, 3))
		n.Wrap = []string{"setpriv", "--clear-groups", fmt.Sprint("--regid=", 6001+i)}
		mustRun(t, "nft", fmt.Sprintf(`add rule ip t out meta skgid %d meta mark set %d; add rule ip t out meta skgid %[1]d ct state new ct mark set %[2]d`, 6001+i, 1+i))
	}
	d.start(nil)
	return d
}

func (d drillCluster) issue(folder string, i int) {
	if _, err := security.Issue(folder, []security.Holder{{Name: harness.NodeName(i), Hosts: []string{d.Nodes[i].Host}}}); err != nil {
		d.t.Fatal(err)
	}
}

func (d drillCluster) client(i, conns int) harness.Client {
	config := &tls.Config{InsecureSkipVerify: true} // one drill changes a node's CA
	return harness.Client{API: client.New(client.Config{URL: url.URL{Scheme: "https", Host: d.Nodes[i].Address()}, TLS: config, Conns: conns})}
}

// drop drops the packets that match one of the rules.
func (d drillCluster) drop(rules ...string) (end func()) {
	p := d.Nodes[0].Ports
	ports := strings.NewReplacer("PEER", fmt.Sprint(p.Peer), "ETCD", fmt.Sprint(p.EtcdClient, ", ", p.EtcdPeer))
	for _, rule := range rules {
		mustRun(d.t, "nft", "add rule ip t in "+ports.Replace(rule)+" drop")
	}
	return func() { mustRun(d.t, "nft", "flush chain ip t in") }
}

func (d drillCluster) delaySyncs() (end func()) {
	tracer, err := harness.DelaySyncs(d.t.Context(), d.Nodes[2].PID(), 1200*time.Millisecond)
	if err != nil {
		d.t.Fatal(err)
	}
	return tracer.Detach
}

func (d drillCluster) stutter() (end func()) {
	return d.repeat(1, func(ctx context.Context, _ int) { d.Nodes[2].Stutter(ctx) })
}

// flap cuts node_3 off until all notice, lets it return, and so on.
func (d drillCluster) flap() (end func()) {
	return d.repeat(1, func(ctx context.Context, _ int) {
		heal := d.drop(`meta mark 3 tcp dport PEER`, `ip daddr 127.0.0.3 tcp dport PEER`)
		_ = sleep.For(ctx, 2*time.Second)
		heal()
		_ = sleep.For(ctx, 3*time.Second)
	})
}

func (d drillCluster) limitDescriptors() (end func()) {
	mustRun(d.t, "setpriv", "--clear-groups", "--regid=6003", "prlimit", fmt.Sprint("--pid=", d.Nodes[2].PID()), "--nofile=40")
	return func() {
		d.node(2).stop()
		d.launch(2)
	}
}

// changeCA restarts node_3 with the files of another CA.
func (d drillCluster) changeCA() (end func()) {
	n, other := d.Nodes[2], d.t.TempDir()
	d.issue(other, 2)
	restart := func(flags []string) {
		n.Kill()
		n.Flags = flags
		d.launch(2)
	}
	flags := n.Flags
	restart(append(flags[:len(flags):len(flags)], "-certs="+filepath.Join(other, "node_3")))
	return func() { restart(flags) }
}

// load writes short and long values at all nodes. Some of the writes are meant to fail.
func (d drillCluster) load(clientsPerNode int, pause time.Duration) (end func()) {
	clients := []harness.Client{d.client(0, clientsPerNode), d.client(1, clientsPerNode), d.client(2, clientsPerNode)}
	values := []string{"short", "short", "short", strings.Repeat("x", 1<<20)}
	var written atomic.Bool
	end = d.repeat(3*clientsPerNode, func(ctx context.Context, i int) {
		for j, value := range values {
			if got, _ := clients[i%3].Put(ctx, fmt.Sprint(i, "/", j), value); got.Status/100 == 2 {
				written.Store(true)
			}
			_ = sleep.For(ctx, pause)
		}
	})
	poll.UntilTrue(d.t, namedWithin, "a write has succeeded", written.Load)
	return end
}

func (d drillCluster) repeat(workers int, work func(ctx context.Context, worker int)) (end func()) {
	ctx, cancel := context.WithCancel(d.t.Context())
	var wg sync.WaitGroup
	for i := range workers {
		wg.Go(func() {
			for ctx.Err() == nil {
				work(ctx, i)
			}
		})
	}
	return func() { cancel(); wg.Wait() }
}

// get returns the body of a node's answer, or why there is none.
func (d drillCluster) get(i int, path string) string {
	api := d.client(i, 1).API
	defer api.CloseIdleConnections()
	api.Timeout = 5 * time.Second
	u, _ := url.Parse(path) // a constant
	resp, err := api.Call(context.Background(), client.Request{Path: u.Path, Query: u.Query()})
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body) // a part matches nothing that is expected
	return string(body)
}

func (d drillCluster) overview(i int) (o apitypes.Overview, err error) {
	if text := d.get(i, "/_overview"); json.Unmarshal([]byte(text), &o) != nil {
		return o, errors.New(text)
	}
	return o, nil
}

// command sends a command to the admin port of node_1.
func (d drillCluster) command(args ...string) (string, error) {
	first := d.Nodes[0]
	return runEstorajed(append(args, "-host", first.Host, d.portFlag(), "-certs", filepath.Join(d.certs, "node_1"), first.Flags[len(first.Flags)-1])...)
}

// awaitHealthy waits until the last fault is over. The nodes would remember it for longer, so they then restart together.
func (d drillCluster) awaitHealthy() {
	d.t.Helper()
	d.awaitOnly("unsteady", "requests_failing", "requests_slow")
	for _, n := range d.Nodes {
		n.Kill()
	}
	d.start(nil)
	d.awaitOnly()
}

// awaitOnly waits until all copies are back, and the nodes have no other findings. A busy machine may add its own.
func (d drillCluster) awaitOnly(codes ...string) {
	d.t.Helper()
	isOther := func(f apitypes.Finding) bool {
		return !slices.Contains(codes, f.Code) && f.Code != "cpu_shortage" && (len(codes) == 0 || !strings.HasSuffix(f.Text, "on and off"))
	}
	poll.Until(d.t, time.Minute, func() error {
		for i := range d.Nodes {
			if o, err := d.overview(i); err != nil || slices.ContainsFunc(o.Findings, isOther) || o.Degraded > 0 || len(codes) == 0 && o.Survives != 1 {
				return fmt.Errorf("node %d says %q: %w", i+1, o.Summary, err)
			}
		}
		return nil
	})
}

func isBusy(o apitypes.Overview) bool {
	return slices.ContainsFunc(o.Faults, func(f health.Fault) bool { return f.Cause == health.CPUShortage })
}

// awaitNamed waits until node_1 has the drill's words. Meanwhile no node may blame one that has no part in the fault.
func (d drillCluster) awaitNamed(drill faultDrill) {
	var o apitypes.Overview
	words := regexp.MustCompile("^" + drill.words)
	took := poll.Until(d.t, namedWithin, func() (err error) {
		for _, i := range []int{2, 1, 0} {
			o, err = d.overview(i)
			for _, f := range o.Faults {
				if f.Node != "node_3" && f.Cause != health.CPUShortage && !strings.Contains(drill.words, f.Node+" and node_3") {
					d.t.Fatalf("node %d blames %s: %s", i+1, f.Node, o.Headline)
				}
			}
		}
		if err == nil && !words.MatchString(o.Headline) && !isBusy(o) {
			err = errors.New(o.Headline)
		}
		return err
	})
	d.t.Logf("after %v: %s %q %v", took.Round(time.Second), o.Headline, o.Summary, o.Advice)
	if isBusy(o) { // on a busy machine that is true, and it hides the timeouts
		return
	}
	if said := fmt.Sprint(o.Summary, o.Advice); o.Severity == apitypes.SeverityOK || o.Survives != 0 || strings.Contains(said, "but wait") || strings.Contains(said, "survives the failure") {
		d.t.Errorf("false comfort: %s, %d failures survived, %s", o.Severity, o.Survives, said)
	}
	poll.Until(d.t, namedWithin, func() error {
		if status, err := runEstorajed("status", "-url", d.Nodes[0].URL(""), "-certs", filepath.Join(d.certs, "node_1")); err != nil || !strings.Contains(status, "[cpu_shortage") && (!words.MatchString(status) || !strings.Contains(status, drill.step)) {
			return fmt.Errorf("status says %s: %w", status, err)
		}
		return nil
	})
	outsider := "node_1"
	if strings.Contains(drill.words, "node_1 and node_3") {
		outsider = "node_2"
	}
	if answer, err := d.command("plan", "stop", outsider); err == nil || !strings.Contains(answer, "must not be stopped now") {
		d.t.Errorf("plan stop %s: %s", outsider, answer)
	}
	if strings.Contains(drill.words, "each other") { // node_2 misses the writes of node_3, and cannot hear of it
		poll.Until(d.t, namedWithin, func() error {
			if answer := d.get(1, "/_ready?without=node_3"); !strings.Contains(answer, `"without":"All keys can be served; `) {
				return errors.New(answer)
			}
			return nil
		})
	}
}
