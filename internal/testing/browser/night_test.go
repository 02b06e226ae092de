//go:build system

package browser

import (
	"flag"
	"fmt"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/overview"
	"github.com/estorajed/estorajed/internal/node/timeline"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

var nightNodes = flag.Int("night-nodes", 3, "how many nodes TestBadNight starts")

const markup = `<img src=x onerror="document.title='run'">`

// recordBadNight gives a stopped node the history of a made-up day. Seven hours ago node_3 was away for an hour. Half an
// hour ago, the disk of node_2 failed.
func recordBadNight(t *testing.T, d *harness.Daemon, name string, end time.Time) {
	const tick = 10 * time.Second
	folder, now := filepath.Join(d.DataPath, "history"), end.Add(-24*time.Hour)
	check(t, os.RemoveAll(folder))
	var requests, errors, slow uint64
	r := timeline.Open(timeline.Config{
		Folder: folder, Name: name, Start: 1, Version: "0.7", Now: func() time.Time { return now }, Unsaved: func(err error) { t.Error(err) },
		Traffic: func() apitypes.Traffic {
			return apitypes.Traffic{At: float64(now.Unix()), Requests: requests, Errors: errors, Latency: []apitypes.Bucket{{Seconds: 0.02, Count: requests - slow}, {Seconds: 0.25, Count: requests}}}
		},
	})
	within := func(ago, length time.Duration) bool { return end.Sub(now) <= ago && end.Sub(now) > ago-length }
	for ; now.Before(end); now = now.Add(tick) {
		o := &overview.Cluster{Status: apitypes.Status{Node: name, Time: now}}
		for i := range 3 {
			o.Members = append(o.Members, overview.Member{Member: apitypes.Member{Node: apitypes.Node{Name: harness.NodeName(i)}, State: health.Serving}})
		}
		if within(7*time.Hour, time.Hour) {
			if o.Members[2].State = health.Down; name == "node_3" {
				continue
			}
		}
		requests += uint64(400 + 200*math.Sin(end.Sub(now).Hours()/4) + 30*math.Sin(float64(now.Unix())))
		if within(30*time.Minute, 8*time.Minute) {
			o.Findings = []apitypes.Finding{{Code: "disk_failed", Severity: apitypes.SeverityWarning, Node: "node_2", Since: now, Text: "the disk of node_2 has failed (" + markup + ")"}}
			if slow += 8; name == "node_2" {
				errors += 40
			}
		}
		r.Observe(o)
	}
	r.KeepSaving()(false)
}

func TestBadNight(t *testing.T) {
	c := rig.NewCluster(t, binary, t.TempDir(), *nightNodes, "-partitions=64")
	rig.StartCluster(t, c)
	for _, d := range c.Nodes {
		rig.Within(t, patience, d.Stop)
	}
	for i, d := range c.Nodes {
		recordBadNight(t, d, harness.NodeName(i), time.Now())
	}
	rig.StartCluster(t, c)
	p := openPage(t, c.Nodes[0].URL("_ui/"))
	name := fmt.Sprint("night-", *nightNodes)
	runs := func(node string) string {
		return `document.querySelector('.traffic tr[data-id="` + node + `"] .line').getAttribute("d").match(/M/g).length`
	}
	p.sees(`[data-id="past"]`, "The last day had trouble")
	p.sees(".events tr", "the disk of node_2 had failed ("+markup+"), for 8 min")
	p.lacks(".events", "could not be reached")
	p.until(`document.querySelector('.traffic tr[data-id="node_2"] .graph.outage [data-code="disk_failed"]') && !document.querySelector("main img")`)
	p.until(`!document.querySelector('.traffic tr[data-id="node_1"] [data-code="disk_failed"]')`)
	p.sees(rowOf("node_2"), "up for")
	p.look(name + "-hour")

	p.click(`[data-id="past"] button`, "Show its events")
	p.sees(".events tr", "could not be reached, for 60 min")
	p.until(runs("node_1") + " === 1 && " + runs("node_3") + " === 2")
	p.look(name + "-day")

	refused := nodeOf(t, c.Nodes[1]).request(http.MethodTrace, "k", "")
	c.Nodes[2].Kill()
	p.sees(`.traffic tr[data-id="node_3"]`, "no answer")
	p.sees(".events tr", "is down, for ")
	p.click("nav a", "Requests")
	p.sees(".requests tr", "node_2")
	p.sees(".requests tr", refused.TraceID())
	p.sees("main", "No answer from node_3")
	p.look(name + "-requests")
	p.until(`(select => (select.value = "node_1", select.dispatchEvent(new Event("change"))))(document.querySelector("select"))`)
	p.lacks("main", refused.TraceID())
}
