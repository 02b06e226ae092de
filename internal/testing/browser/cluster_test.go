//go:build system

package browser

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

var graphSeconds = flag.Int("graph-seconds", 6, "how long TestFiveNodes lets the graphs grow before the first fault")

// startFiveNodes starts a cluster with three zones and with certificates. Clients may still use plain HTTP.
func startFiveNodes(t *testing.T, flags ...string) *harness.Cluster {
	t.Helper()
	dir := t.TempDir()
	c := rig.NewCluster(t, binary, dir, 5, append(flags, "-tls=optional")...)
	for i, d := range c.Nodes {
		name, certs := harness.NodeName(i), filepath.Join(dir, "certs")
		_, err := security.Issue(certs, []security.Holder{{Name: name, Hosts: []string{d.Host}}})
		check(t, err)
		d.Flags = append(d.Flags, "-certs="+filepath.Join(certs, name), "-zone="+[]string{"east", "east", "north", "west", "west"}[i])
	}
	rig.StartCluster(t, c)
	return c
}

// startLoad sends gentle traffic to each node, until stop is called or the test ends.
func startLoad(t *testing.T, c *harness.Cluster) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	for _, d := range c.Nodes {
		client, ticker := harness.NewClient(d, 1), time.NewTicker(20*time.Millisecond)
		clients.Go(func() {
			defer ticker.Stop()
			for i := 0; ctx.Err() == nil; i++ {
				k := fmt.Sprintf("load/%s/%d", d.Host, i/4)
				if <-ticker.C; i%4 == 0 {
					_, _ = client.Put(ctx, k, strings.Repeat("x", 4000)) // some requests are meant to fail
				} else {
					_, _ = client.Get(ctx, k)
				}
			}
		})
	}
	t.Cleanup(clients.Wait)
	return func() {
		cancel()
		clients.Wait()
	}
}

// limitRepairs changes a running node's -repair-rate.
func limitRepairs(t *testing.T, d *harness.Daemon, settings, rate string) {
	t.Helper()
	writeFile(t, settings, "repair-rate: "+rate+"\n")
	check(t, d.Signal(syscall.SIGHUP))
}

func rowOf(name string) string { return `.nodes tr[data-id="` + name + `"]` }

// seesVerdictOfStatus waits until the page has the first line of 'estorajed status', and that line has the text.
func (p *tab) seesVerdictOfStatus(d *harness.Daemon, text string) {
	p.t.Helper()
	p.sees(".verdict h1 + p", text)
	poll.UntilContext(p.t, patience, func(ctx context.Context) error {
		out, err := exec.CommandContext(ctx, binary, "status", "-url", "http://"+d.Address()).CombinedOutput()
		want, _, _ := strings.Cut(string(out), "\n")
		if got := p.text(".verdict h1 + p", ""); want == "" || !strings.HasPrefix(got, want) {
			return fmt.Errorf("the page says %q, and status says %q: %w", got, want, err)
		}
		return nil
	})
}

// TestFiveNodes runs alone. Beside it, the other tests' nodes could be slow enough for the page to give up on them.
func TestFiveNodes(t *testing.T) {
	adminPort := rig.AdminFlag(t, 5)
	c := startFiveNodes(t, adminPort)
	first, last := c.Nodes[0], c.Nodes[4]
	stopLoad := startLoad(t, c)
	p := openPage(t, first.URL("_ui/"))
	p.seesVerdictOfStatus(first, "5 of 5 nodes serve")
	p.sees("#bar", "Healthy")
	p.sees(".ring text.zone", "north")
	for i := range c.Nodes {
		name := harness.NodeName(i)
		for _, text := range []string{"serving", "of 1,024", " free", "days left"} {
			p.sees(rowOf(name), text)
		}
		p.until(`parseFloat(document.querySelector(%s).textContent) > 0`, `.traffic tr[data-id="`+name+`"] .graph span`)
	}
	p.until(`(([, n, unit]) => unit === "min" || n >= %s)(document.querySelector(".nodes").innerText.match(/up for (\d+) (\w+)/))`, *graphSeconds)
	p.until(`document.querySelectorAll(".links td.ok").length === 20`)
	p.look("five-healthy")
	p.click("nav a", "Top")
	p.sees(`[data-id="Keys"] .top`, "load/")
	p.sees(`[data-id="Clients"] .top`, "127.0.0.1")
	p.look("top")
	p.click("nav a", "Cluster")

	last.Kill()
	killed := time.Now()
	p.sees(rowOf("node_5"), "down for")
	t.Logf("the page showed the dead node after %v", time.Since(killed).Round(100*time.Millisecond))
	p.seesVerdictOfStatus(first, "4 of 5 nodes serve. All keys can be served")
	p.sees(".verdict h1", "node_5 is down. All keys are served.")
	p.sees(".advice", "node_5")
	p.sees(`[data-id="backup"]`, "Last verified backup: never.")
	p.sees(`.links tr[data-id="node_2"] td:last-child`, "down")
	p.sees(".ring .missing", "node_5, copy missing")
	p.until(`!document.querySelector(".ring .stopped") && document.title.startsWith("Needs attention")`)
	p.look("five-one-down")

	// The replacement is slow at first, so that the page can be seen while it gets its copies.
	check(t, os.RemoveAll(last.DataPath))
	settings := writeFile(t, filepath.Join(t.TempDir(), "settings.yaml"), "repair-rate: 64KiB\n")
	last.Flags = append(last.Flags, "-add", "-config="+settings)
	rig.Start(t, last)
	p.sees(".jobs", "have arrived")
	p.sees(".transfers", "to node_5")
	p.look("five-replacing")
	heal := func() {
		t.Helper()
		limitRepairs(t, last, settings, "1GiB")
		p.sees("#bar", "Healthy")
		p.until(`!document.querySelector(".ring :is(.missing, .moving), .advice, .transfers")`)
		p.seesVerdictOfStatus(first, "5 of 5 nodes serve. All keys can be served.")
	}
	heal()

	limitRepairs(t, last, settings, "16KiB")
	shell(t, ".", binary+" weight node_5 2 "+adminPort)
	p.sees(".ring .moving", "node_4, copy moving away")
	p.sees(".transfers", "to node_5")
	p.look("five-moving")
	heal()

	// node_3 is the only node of its zone, so it has a copy of every key.
	c.Nodes[2].Kill()
	c.Nodes[3].Kill()
	p.seesVerdictOfStatus(first, "3 of 5 nodes serve. Trouble")
	p.sees(".ring .stopped", "unavailable")
	p.until(`document.querySelector('.traffic tr[data-id="node_1"] .graph.outage')`)
	p.look("five-outage")
	stopLoad() // its failures would push the next one out of the buffer
	showsFailedRequest(p, nodeOf(t, c.Nodes[1]))

	p.click("nav a", "Cluster")
	check(t, first.Freeze(t.Context()))
	p.sees(".silence", "node_1 does not answer")
	check(t, first.Signal(syscall.SIGCONT))
	p.sees(".verdict", "nodes serve")
	first.Kill()
	p.sees(".silence", "node_1 does not answer")
	p.sees(".silence a", "node_2")
	p.until(`!document.querySelector(".verdict, .nodes, .ring")`)
	p.look("five-own-node-dead")
}

// showsFailedRequest checks the other views during an outage of some partitions. n does not serve the page.
func showsFailedRequest(p *tab, n *node) {
	p.t.Helper()
	var failed harness.Response
	var k string
	for i := 0; failed.Status != http.StatusServiceUnavailable; i++ {
		if i == 1000 {
			p.t.Fatal("the page reports an outage, but no read fails")
		}
		k = fmt.Sprint("private-", i)
		failed = n.request(http.MethodGet, k, "")
	}
	p.click("nav a", "Requests")
	p.click(".switch button", "Failed")
	p.sees(".requests tr", failed.TraceID())
	p.lacks("main", k)
	p.look("requests")
	p.openKey(k)
	p.sees("#folder .notice", "node_3")
	p.sees(".key .notice", "Trace")
	p.sees(".copies", "no answer")
	p.look("keys-outage")
}
