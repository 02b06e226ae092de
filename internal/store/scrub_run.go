package store

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
)

// This file runs the scrub, which reads all key files in the background to find damage. One reading of all files is a
// pass. The code here sets the pace, starts each pass, and saves the progress so that it survives a restart.

const (
	scrubRateMin        = 64 << 10         // bytes per second; so a small store finishes a pass sooner than planned
	scrubPeriodFraction = 0.8              // planned duration of a pass, as a fraction of Pace.Period
	scrubPlanInterval   = time.Minute      // interval between updates of the planned rate
	scrubSaveInterval   = 30 * time.Second // interval between saves of the progress
	scrubRetryPause     = 10 * time.Second // pause after an error that interrupts a pass
)

// Scrub reads all key files repeatedly, at the given pace, until ctx ends. After a restart, it resumes from the saved
// progress.
func (s *Store) Scrub(ctx context.Context, pace Pace) error {
	sc := &scrubber{s: s, write: s.write}
	sc.load()
	defer func() {
		if sc.slice != nil {
			sc.slice.close()
		}
	}()
	var p pacer
	throttle := func(bytes int64) error {
		now := time.Now()
		if now.Sub(p.plannedAt) >= scrubPlanInterval {
			p.plannedAt, p.rate = now, pace.rate(s.totals())
		}
		return sleep.For(ctx, p.reserve(now, bytes))
	}
	for ctx.Err() == nil {
		if sc.status.Done == 1 {
			wait := time.Until(sc.status.Started.Add(pace.Period))
			if wait > pace.Period { // the last pass has a start time in the future: the clock was wrong, so do not wait
				wait = 0
			}
			if sleep.For(ctx, wait) != nil {
				break
			}
			sc.status = ScrubStatus{Finished: sc.status.Finished}
		}
		if sc.status.Started.IsZero() {
			sc.status.Started = time.Now()
		}
		err := sc.runPass(ctx, throttle)
		if err != nil && ctx.Err() == nil {
			if f := s.cfg.Events.ScrubFailed; f != nil {
				f(err)
			}
			_ = sleep.For(ctx, scrubRetryPause)
		}
	}
	return nil
}

// runPass continues the current scrub pass until all key files have been read.
func (sc *scrubber) runPass(ctx context.Context, throttle func(bytes int64) error) error {
	lastSave := time.Now()
	for {
		sliceDone, passDone, err := sc.step(ctx, throttle)
		if err != nil {
			return err
		}
		if passDone {
			sc.part, sc.leaf = 0, 0
			sc.status.Finished, sc.status.Done = time.Now(), 1
		}
		if !sliceDone {
			continue
		}
		sc.publish()
		if passDone || time.Since(lastSave) >= scrubSaveInterval {
			lastSave = time.Now()
			if err := sc.save(); err != nil {
				return err
			}
		}
		if passDone {
			if f := sc.s.cfg.Events.ScrubCompleted; f != nil {
				f(sc.status)
			}
			return nil
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
}

// A pacer spreads reading over time.
type pacer struct {
	resumeAt  time.Time // when reading may resume
	rate      float64   // bytes per second
	plannedAt time.Time // when rate was computed
}

// reserve returns how long to pause after reading the given number of bytes. The pacer does not make up for idle time
// with a burst of reads.
func (p *pacer) reserve(now time.Time, bytes int64) time.Duration {
	if p.resumeAt.Before(now) {
		p.resumeAt = now
	}
	p.resumeAt = p.resumeAt.Add(time.Duration(float64(bytes) / p.rate * float64(time.Second)))
	return p.resumeAt.Sub(now)
}

// rate returns the read rate for a pass, in bytes per second.
func (p Pace) rate(bytes, files int64) float64 {
	planned := float64(bytes+files*fileOverhead) / (p.Period.Seconds() * scrubPeriodFraction)
	return max(min(planned, float64(p.BytesPerSecond)), scrubRateMin)
}

// totals returns the total size of the store's values and the number of its key files.
func (s *Store) totals() (bytes, files int64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for i := range s.m.state.parts {
		p := &s.m.state.parts[i]
		bytes += p.Bytes
		files += p.Keys + p.Tombstones
	}
	return bytes, files
}

// publish makes the progress visible in Status.
func (sc *scrubber) publish() {
	if sc.status.Done < 1 {
		sc.status.Done = (float64(sc.part) + float64(sc.leaf)/leafCount) / float64(sc.s.cfg.Partitions)
	}
	sc.s.mu.Lock()
	sc.s.scrubStatus = sc.status
	sc.s.mu.Unlock()
}

// progressFormat is the format of the progress file's first line. The second line is a checksum.
const progressFormat = progressMagic + " started %d finished %d over %t partition %d leaf %d files %d bytes %d damaged %d suspects %d strays %d\n"

// save writes the progress to a file. After a restart, the scrub may safely resume at the saved position, because all
// damage found so far is already in the journal. If the file is lost or torn, the pass begins again.
func (sc *scrubber) save() error {
	s := sc.s
	line := fmt.Sprintf(progressFormat, toUnixSeconds(sc.status.Started), toUnixSeconds(sc.status.Finished), sc.status.Done == 1, sc.part, sc.leaf,
		sc.status.Files, sc.status.Bytes, sc.status.Damaged, sc.status.Suspects, sc.status.Strays)
	line += fmt.Sprintf("%08x\n", checksum([]byte(line)))
	if err := s.replaceFile(progressName, progressTemp, []byte(line)); err != nil {
		return diskError("save the scrub's progress", err)
	}
	return nil
}

// load restores the saved progress. If there is none, or it cannot be read, the scrub starts from the beginning.
func (sc *scrubber) load() {
	b, err := sc.s.readFile(progressName)
	if err != nil {
		return
	}
	line, sum, ok := strings.Cut(string(b), "\n")
	line += "\n"
	if !ok || sum != fmt.Sprintf("%08x\n", checksum([]byte(line))) {
		return
	}
	var status ScrubStatus
	var started, finished int64
	var passDone bool
	var part, leaf int
	n, err := fmt.Sscanf(line, progressFormat, &started, &finished, &passDone, &part, &leaf,
		&status.Files, &status.Bytes, &status.Damaged, &status.Suspects, &status.Strays)
	if err != nil || n < 10 || part < 0 || part >= sc.s.cfg.Partitions || leaf < 0 || leaf >= leafCount {
		return
	}
	status.Started, status.Finished = fromUnixSeconds(started), fromUnixSeconds(finished)
	if passDone {
		status.Done = 1
	}
	sc.status, sc.part, sc.leaf = status, part, leaf
	sc.publish()
}

func toUnixSeconds(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.Unix()
}

func fromUnixSeconds(seconds int64) time.Time {
	if seconds == 0 {
		return time.Time{}
	}
	return time.Unix(seconds, 0)
}
