package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"
)

// This file runs the scrub: it sets the pace, starts one pass after the other, and saves the progress so that it
// survives a restart.

// Scrub reads all key files repeatedly, at the given pace, until ctx ends. After a restart, it resumes from the saved
// progress.
func (s *Store) Scrub(ctx context.Context, pace Pace) error {
	c := &scrubber{s: s, write: s.write}
	c.load()
	defer func() {
		if c.slice != nil {
			c.slice.close()
		}
	}()
	var p pacer
	spend := func(bytes int64) error {
		now := time.Now()
		if now.Sub(p.planned) >= planEvery {
			p.planned, p.rate = now, pace.rate(s.contents())
		}
		return sleep(ctx, p.spend(now, bytes))
	}
	for ctx.Err() == nil {
		if c.status.Done == 1 {
			wait := time.Until(c.status.Started.Add(pace.Period))
			if wait > pace.Period { // the last pass has a start time in the future: the clock was wrong, so do not wait
				wait = 0
			}
			if sleep(ctx, wait) != nil {
				break
			}
			c.status = ScrubStatus{Finished: c.status.Finished}
		}
		if c.status.Started.IsZero() {
			c.status.Started = time.Now()
		}
		err := c.pass(ctx, spend)
		if err != nil && ctx.Err() == nil {
			if f := s.cfg.Events.ScrubFailed; f != nil {
				f(err)
			}
			_ = sleep(ctx, scrubRetry)
		}
	}
	return nil
}

// pass continues the current scrub pass until all key files have been read.
func (c *scrubber) pass(ctx context.Context, spend func(bytes int64) error) error {
	saved := time.Now()
	for {
		sliced, over, err := c.step(ctx, spend)
		if err != nil {
			return err
		}
		if over {
			c.part, c.leaf = 0, 0
			c.status.Finished, c.status.Done = time.Now(), 1
		}
		if !sliced {
			continue
		}
		c.publish()
		if over || time.Since(saved) >= saveEvery {
			saved = time.Now()
			if err := c.save(); err != nil {
				return err
			}
		}
		if over {
			if f := c.s.cfg.Events.ScrubPassed; f != nil {
				f(c.status)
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
	free    time.Time // when reading may resume
	rate    float64   // bytes per second
	planned time.Time // when rate was computed
}

// spend returns how long to pause after reading the given number of bytes. Idle time does not allow a later burst.
func (p *pacer) spend(now time.Time, bytes int64) time.Duration {
	if p.free.Before(now) {
		p.free = now
	}
	p.free = p.free.Add(time.Duration(float64(bytes) / p.rate * float64(time.Second)))
	return p.free.Sub(now)
}

// rate returns the read rate for a pass, in bytes per second.
func (p Pace) rate(bytes, files int64) float64 {
	planned := float64(bytes+files*fileCost) / (p.Period.Seconds() * scrubShare)
	return max(min(planned, float64(p.BytesPerSecond)), scrubRateMin)
}

// contents returns the total size of the store's values and the number of its key files.
func (s *Store) contents() (bytes, files int64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for i := range s.m.state.parts {
		p := &s.m.state.parts[i]
		bytes += p.Bytes
		files += p.Keys + p.Tombstones
	}
	return bytes, files
}

func sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-t.C:
		return nil
	}
}

// publish makes the progress visible in Status.
func (c *scrubber) publish() {
	if c.status.Done < 1 {
		c.status.Done = (float64(c.part) + float64(c.leaf)/leafCount) / float64(c.s.cfg.Partitions)
	}
	c.s.mu.Lock()
	c.s.scrubbed = c.status
	c.s.mu.Unlock()
}

// progressLine is the format of the progress file's first line. The second line is a checksum.
const progressLine = progressMagic + " started %d finished %d over %t partition %d leaf %d files %d bytes %d damaged %d suspects %d strays %d\n"

// save writes the progress to a file. All damage found so far is already in the journal. If the file is lost or torn,
// the pass begins again.
func (c *scrubber) save() error {
	s := c.s
	line := fmt.Sprintf(progressLine, seconds(c.status.Started), seconds(c.status.Finished), c.status.Done == 1, c.part, c.leaf,
		c.status.Files, c.status.Bytes, c.status.Damaged, c.status.Suspects, c.status.Strays)
	line += fmt.Sprintf("%08x\n", checksum([]byte(line)))
	if err := s.replaceFile(progressName, progressTemp, []byte(line)); err != nil {
		return diskError("save the scrub's progress", err)
	}
	return nil
}

// load restores the saved progress. If there is none, or it cannot be read, the scrub starts from the beginning.
func (c *scrubber) load() {
	b, err := c.s.readFile(progressName)
	if errors.Is(err, fs.ErrNotExist) || err != nil {
		return
	}
	line, sum, ok := strings.Cut(string(b), "\n")
	line += "\n"
	if !ok || sum != fmt.Sprintf("%08x\n", checksum([]byte(line))) {
		return
	}
	var at ScrubStatus
	var started, finished int64
	var over bool
	var part, leaf int
	n, err := fmt.Sscanf(line, progressLine, &started, &finished, &over, &part, &leaf,
		&at.Files, &at.Bytes, &at.Damaged, &at.Suspects, &at.Strays)
	if err != nil || n < 10 || part < 0 || part >= c.s.cfg.Partitions || leaf < 0 || leaf >= leafCount {
		return
	}
	at.Started, at.Finished = fromUnixSeconds(started), fromUnixSeconds(finished)
	if over {
		at.Done = 1
	}
	c.status, c.part, c.leaf = at, part, leaf
	c.publish()
}

func seconds(t time.Time) int64 {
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
