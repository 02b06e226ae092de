package node

import (
	"context"
	"fmt"
	"net/url"
	"runtime"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/node/bugreport"
	"github.com/estorajed/estorajed/internal/node/timeline"
)

const bugReportTimeout = 10 * time.Second // for the answers of the other nodes

// noPrefix leaves all prefixes out of a status, because they are parts of keys.
func noPrefix(string) bool { return false }

// bugReport answers /_report.
func (n *Node) bugReport(ctx context.Context) (archive []byte, missing []string, err error) {
	events, _ := n.timeline.answer(apitypes.Viewer{Admin: true}, timeline.Kept)
	files := bugreport.Files{"overview.json": bugreport.JSON(n.overview(noPrefix)), "events.json": bugreport.JSON(events)}
	add := func(node string, own bugreport.Files) {
		for name, text := range own {
			files["node-"+url.PathEscape(node)+"/"+url.PathEscape(name)] = text
		}
	}
	add(n.identity.Name, n.ownBugReport())
	others, missing := gather[bugreport.Files](ctx, n, topicBugReport, bugReportTimeout)
	for id, own := range others {
		add(n.nameOf(id), own)
	}
	if len(missing) > 0 {
		files["missing.txt"] = fmt.Sprintf("These nodes gave %s no report: %s\n", n.identity.Name, strings.Join(missing, ", "))
	}
	archive, err = files.Archive(time.Now())
	return archive, missing, err
}

// ownBugReport describes this node. Of its settings, it has only those that can hold nothing private.
func (n *Node) ownBugReport() bugreport.Files {
	c := &n.config
	return bugreport.Files{
		"status.json": bugreport.JSON(n.statusWithin(noPrefix)), "requests.json": bugreport.JSON(n.observer.RecentRequests().WithoutClients()),
		"metrics.txt": bugreport.Metrics(c.Metrics), "goroutines.txt": bugreport.Goroutines(), "log.txt": c.RecentLog.String(),
		"settings.json": bugreport.JSON(map[string]any{
			"version": c.Version, "system": runtime.GOOS + "/" + runtime.GOARCH, "processors": runtime.NumCPU(), "file-system": n.fs.Kind(),
			"partitions": c.Settings.Partitions, "replicas": c.Settings.Replicas, "max-voters": c.Settings.MaxVoters, "zone": c.Zone, "weight": c.Weight,
			"max-value-size": c.MaxValueSize, "cache-size": c.CacheSize, "repair-rate": n.repairRate.Load(), "trace-sample": c.TraceSample,
			"replace-after": c.ReplaceAfter.String(), "scrub-period": c.ScrubPeriod.String(), "drain-delay": c.DrainDelay.String(),
			"tls": c.Certificates != nil, "tls-between-nodes": c.Network != nil, "client-certificates": c.Mutual, "tokens": c.Tokens.Required(),
		}),
	}
}
