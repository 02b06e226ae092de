// Package timeline remembers what has happened to a cluster: 30 days of events, and a day of traffic.
//
// Each node records what it sees itself (witness.go, log.go, traffic.go), and keeps that on its own disk (files.go). To
// answer a viewer, a node asks all for their parts, and merges them (merge.go, words.go). So nothing needs a quorum.
//
// Nothing else may depend on the timeline. Answers come from memory, and one goroutine does all writes. A disk that is
// full or hangs thus loses history, and holds up nobody.
package timeline

import (
	"context"
	"errors"
	"maps"
	"path/filepath"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
)

// Config configures a Recorder. All fields are required.
type Config struct {
	Folder  string
	Name    string // of this node
	Start   uint64 // its incarnation number
	Version string
	Now     func() time.Time // by the median of the nodes' clocks, so that the parts of all nodes fit together
	Traffic func() apitypes.Traffic
	Unsaved func(error) // called once for each run of failures
}

// A Recorder keeps one node's part of the timeline. It is safe for concurrent use.
type Recorder struct {
	config Config
	files  files // used only by save, after Open

	mu       sync.Mutex // guards the fields below; never held during I/O
	log      log
	traffic  traffic
	absence  []Entry                 // lasts from the end of the node's last run until it serves; nil if that end is unknown
	servesAt time.Time               // zero until it serves
	aloneAt  time.Time               // when it last heard no other node
	openedAt float64                 // see apitypes.Traffic.At
	states   map[string]health.State // the last in which each member was seen to run
}

// Open reads what earlier runs have recorded, and adds how the last one has ended. It skips what it cannot read.
func Open(c Config) *Recorder {
	r := &Recorder{config: c, log: newLog(), states: map[string]health.State{}, openedAt: c.Traffic().At}
	r.files = files{events: filepath.Join(c.Folder, "events"), traffic: filepath.Join(c.Folder, "traffic")}
	entries, points, isDamaged := r.files.read()
	r.traffic = traffic{points: points, start: uint32(c.Start), current: -1, latest: c.Traffic(), unsaved: map[int]bool{}}
	now, last := r.now(), r.traffic.lastRun()
	for _, e := range entries {
		if r.log.add(e); !e.Ongoing {
			delete(r.log.unsaved, e)
			continue
		}
		if last.time().After(e.End) {
			e.endAt(last.time())
		}
		if e.Ongoing = false; !e.isAbsence() {
			r.log.open[e.kind()] = e
		}
	}
	if isDamaged {
		r.log.note(newEntry(historyDamaged, c.Name, "lost a part of its history, because a file was damaged"), now, c.Start)
	}
	r.noteLastRun(last, now)
	r.log.trim(now)
	r.traffic.count(c.Traffic(), now)
	return r
}

func (r *Recorder) now() time.Time { return r.config.Now().UTC().Truncate(time.Millisecond) }

// A Part is what one node has recorded. Nodes exchange its JSON.
type Part struct {
	Node    string          `json:"node"`
	Since   time.Time       `json:"since"` // from then on, it has all absences of the node
	Entries []Entry         `json:"entries"`
	Traffic apitypes.Series `json:"traffic,omitzero"`
}

// Part returns the entries of the latest period, but at least of a day. For up to a day, it has the traffic too.
func (r *Recorder) Part(period time.Duration) Part {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.now()
	p := Part{Node: r.config.Name, Entries: r.log.since(now.Add(-max(period, day)))}
	for _, e := range p.Entries {
		if (e.Code == started || e.Code == historyDamaged) && e.End.After(p.Since) {
			p.Since = e.End
		}
	}
	if period <= day {
		p.Traffic = r.traffic.series(now, period)
	}
	return p
}

const (
	saveCheck = 5 * time.Second  // events and errors are saved so soon
	saveMax   = 50 * time.Second // other requests, with time to spare for the sync
	// An idle node has only to tell that it runs. With the commit of ext4's journal, each write takes 16 KiB.
	idleSaveMax = 90 * time.Second

	stopWait = 5 * time.Second // for the last write
)

// KeepSaving writes to the disk until stop is called. That notes whether the node has failed.
func (r *Recorder) KeepSaving() (stop func(hasFailed bool)) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		var savedAt time.Time
		var failure error
		for isLast := false; ; isLast = sleep.For(ctx, saveCheck) != nil {
			if isLast || time.Since(savedAt) >= r.saveInterval(failure != nil) {
				savedAt = time.Now()
				err := r.save()
				if err != nil && failure == nil {
					r.config.Unsaved(err)
				}
				failure = err
			}
			if isLast {
				return
			}
		}
	}()
	return func(hasFailed bool) {
		r.mu.Lock()
		r.traffic.finish(hasFailed)
		r.mu.Unlock()
		cancel()
		select {
		case <-done:
		case <-time.After(stopWait):
		}
	}
}

func (r *Recorder) saveInterval(hasFailed bool) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch t := &r.traffic; {
	case !hasFailed && (len(r.log.unsaved) > 0 || t.latest.Errors > t.saved.Errors):
		return 0
	case t.latest.Requests > t.saved.Requests:
		return saveMax
	}
	return idleSaveMax
}

// save writes what has changed. After a failure, the next call writes that again.
func (r *Recorder) save() error {
	r.mu.Lock()
	points, changedPoints := r.traffic.takeUnsaved()
	r.log.trim(r.now())
	changed := r.log.unsaved
	r.log.unsaved = map[*Entry]bool{}
	var lines []byte
	for e := range changed {
		lines = appendLine(lines, e)
	}
	r.mu.Unlock()

	trafficErr := r.files.writeTraffic(points, changedPoints)
	eventsErr := r.files.writeEvents(lines, func() []Entry {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.log.since(time.Time{})
	})

	r.mu.Lock()
	defer r.mu.Unlock()
	if trafficErr != nil {
		maps.Copy(r.traffic.unsaved, changedPoints)
	}
	if eventsErr != nil {
		maps.Copy(r.log.unsaved, changed)
	}
	return errors.Join(trafficErr, eventsErr)
}
