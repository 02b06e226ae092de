package node

import (
	"context"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/node/timeline"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

const (
	day = 24 * time.Hour

	allEventsTimeout = 3 * time.Second // for the answers of the other nodes; no open page asks for so much
)

// timelinePeriods are those for which nodes ask each other. They are few, so that all viewers share the answers.
var timelinePeriods = [...]time.Duration{time.Hour, day, timeline.Kept}

// A timelineKeeper records this node's part of the timeline, and asks the other nodes for theirs.
type timelineKeeper struct {
	*timeline.Recorder
	node   *Node
	stop   func(hasFailed bool)
	merged [len(timelinePeriods)]shared[*timeline.Merged]
}

func (k *timelineKeeper) open(n *Node) {
	k.node, k.Recorder = n, timeline.Open(timeline.Config{
		Folder: filepath.Join(n.config.Directory.Path, datadir.HistoryFolder), Name: n.identity.Name, Start: n.identity.Start,
		Version: n.config.Version, Now: n.now, Traffic: n.config.Metrics.Traffic,
		Unsaved: func(err error) {
			n.logger.Warn("events and graphs cannot be saved; the node keeps trying, and serves them from memory", "error", err)
		},
	})
	k.stop = k.KeepSaving()
}

// answer implements api.Config.Timeline.
func (k *timelineKeeper) answer(viewer apitypes.Viewer, wanted time.Duration) (apitypes.Timeline, map[string]apitypes.Series) {
	i, _ := slices.BinarySearch(timelinePeriods[:], min(wanted, timeline.Kept))
	merged := k.merged[i].get(func() *timeline.Merged {
		period, timeout := timelinePeriods[i], reportTimeout
		if period > day {
			timeout = allEventsTimeout
		}
		others, missing := gather[timeline.Part](context.Background(), k.node, topicTimeline+period.String(), timeout)
		return timeline.Merge(append(slices.Collect(maps.Values(others)), k.Part(period)), missing, k.node.now())
	})
	return merged.For(viewer, wanted), merged.Traffic()
}
