package store

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/inventory"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/store/journal"
)

// The scrub reads every key file once per Pace.Period and compares the files with the digest. It reads from the disk,
// not from the page cache. So it finds damaged and missing files early, while other nodes still have good copies.
//
// The scrub goes through the partitions one after the other, one range of leaves at a time. Such a range is called a
// slice, and covers a few thousand files. Each slice is checked by one audit (see audit.go). Working in slices limits
// the memory that the scrub takes and the work that a restart repeats.
//
// The scrub journals a slice's findings before it saves its progress. So if a power cut loses a finding, it loses the
// progress, too, and the slice is scrubbed again.

// Bounds of the scrub.
const (
	sliceFiles = 4096    // files in one slice, roughly
	sliceBytes = 1 << 30 // bytes in one slice, roughly

	scrubRateMin  = 64 << 10         // minimum rate in bytes per second, so a small store finishes its pass early
	scrubShare    = 0.8              // planned duration of a pass, as a fraction of the period
	planEvery     = time.Minute      // interval between updates of the planned rate
	saveEvery     = 30 * time.Second // interval between saves of the progress
	scrubRetry    = 10 * time.Second // pause after an error that interrupts a pass
	progressName  = "scrub"
	progressTemp  = stagingDir + "/scrub"
	progressMagic = "estorajed scrub 1"
)

// DefaultScrubRate is the default limit on a scrub's read rate, in bytes per second.
const DefaultScrubRate = 32 << 20

// A Pace sets how fast a scrub goes.
type Pace struct {
	Period         time.Duration // the time in which every file is read once
	BytesPerSecond int64         // read limit, at least scrubRateMin; if it is too low for Period, a pass takes longer
}

// A ScrubStatus is the progress of the scrub.
type ScrubStatus struct {
	Started  time.Time // when the latest pass began; zero if none has begun
	Finished time.Time // when the latest complete pass ended; zero if there is none
	Done     float64   // fraction of the partitions scrubbed in this pass; 1 when the pass is complete
	Files    int64     // files read in this pass
	Bytes    int64     // bytes read in this pass
	Damaged  int64     // files found damaged
	Suspects int64     // leaves with missing or outdated files
	Strays   int64     // unexpected files: not key files, or in the wrong partition's folder
}

// scrubber holds the progress of a scrub. Both Store.Scrub and the simulations drive it by calling step.
type scrubber struct {
	s      *Store
	write  func(context.Context, *item) error // Store.write, or its counterpart in a simulation
	status ScrubStatus
	part   int    // the partition of the next slice
	leaf   int    // the first leaf of the next slice
	end    int    // the end of the current slice's range of leaves, exclusive
	slice  *audit // nil between slices
}

// step checks one file, or finishes the current slice if no file is left. After an error, the next call restarts the
// slice.
func (c *scrubber) step(ctx context.Context, pace func(bytes int64) error) (sliceDone, passDone bool, err error) {
	if c.slice == nil {
		if err := c.begin(); err != nil {
			return false, false, err
		}
	}
	seen, more, err := c.slice.next(true, pace)
	switch {
	case err != nil:
	case more:
		err = c.report(ctx, &seen, pace)
	default:
		err = c.compare(ctx)
	}
	if err == nil && more {
		return false, false, nil
	}
	c.slice.close()
	c.slice = nil
	if err != nil {
		return false, false, err
	}
	return true, c.advance(), nil
}

// begin starts the next slice. It first syncs recently written files, because the scrub reads what is on the disk.
func (c *scrubber) begin() (err error) {
	if err := c.s.syncPartition(c.part); err != nil {
		return err
	}
	c.end = min(c.leaf+c.width(), leafCount)
	from, end := c.leaf, c.end
	c.slice, err = c.s.audit(c.part, func(leaf int) bool { return from <= leaf && leaf < end })
	return err
}

// width returns the number of leaves of one slice.
func (c *scrubber) width() int {
	c.s.mu.RLock()
	p := &c.s.m.state.parts[c.part]
	files, bytes := p.Keys+p.Tombstones, p.Bytes
	c.s.mu.RUnlock()
	// After files are lost, these counts may be wrong or even negative until the partition is recounted.
	slices := 1 + max(0, files/sliceFiles, bytes/sliceBytes)
	return max(1, int(leafCount/slices))
}

// advance moves on to the next slice. It returns true if no slice is left in this pass.
func (c *scrubber) advance() (passDone bool) {
	c.leaf = c.end
	if c.leaf < leafCount {
		return false
	}
	c.part, c.leaf = c.part+1, 0
	return c.part >= c.s.cfg.Partitions
}

// report adds the audit's result for one file to c.status, and journals any damage.
func (c *scrubber) report(ctx context.Context, seen *fileReport, pace func(bytes int64) error) error {
	events := &c.s.cfg.Events
	if seen.stray && c.leaf == 0 { // every slice of a partition sees the same stray files; count them once
		c.status.Strays++
		if events.Stray != nil {
			events.Stray(seen.path)
		}
	}
	if !seen.wanted && seen.damage == nil {
		return nil
	}
	if pace != nil {
		if err := pace(fileCost); err != nil {
			return err
		}
	}
	if seen.damage != nil {
		if found, err := c.mark(ctx, seen); !found || err != nil {
			return err
		}
		c.status.Damaged++
	}
	c.status.Files++
	c.status.Bytes += seen.rec.Value.Length
	if events.Scrubbed != nil {
		events.Scrubbed(seen.rec.Value.Length, seen.damage)
	}
	return nil
}

// mark journals that a copy is damaged. It returns false if the key is being written or its copy can be read now.
func (c *scrubber) mark(ctx context.Context, seen *fileReport) (found bool, err error) {
	s := c.s
	damage, _ := errors.AsType[*register.DamageError](seen.damage)
	// If the file's key is unknown, no copy can be marked. The damage is still detected: the audit leaves the file out
	// of the hashes that it computes, so one leaf will not match the digest.
	if seen.key == "" {
		if c.leaf > 0 {
			return false, nil
		}
	} else {
		err = c.write(ctx, s.markFor(ctx, seen.key))
		if errors.Is(err, errNotDamaged) {
			hash, _ := s.cfg.Locate(seen.key)
			s.mu.Lock()
			if !c.slice.shares[hash].fixed {
				c.slice.unsure[leafOf(hash)] = true
			}
			s.mu.Unlock()
			return false, nil
		}
		if err != nil {
			return false, err
		}
	}
	s.mu.Lock()
	_, reported := s.found[seen.path]
	s.mu.Unlock()
	if f := s.cfg.Events.Damaged; f != nil && !reported {
		f(ctx, damage.Where, damage.What, "scrub")
	}
	return true, nil
}

// compare compares the digest with the files of a slice, after all of them have been read. Leaves that do not match
// become suspect.
func (c *scrubber) compare(ctx context.Context) error {
	s, a := c.s, c.slice
	s.mu.Lock()
	off, current := a.differences()
	var changed []int // suspect leaves in which a repaired key has lost its latest write
	for at := range s.m.state.doubts.suspects {
		if current && at.Partition == a.part && a.wanted(at.Leaf) && len(a.stale(at.Leaf)) > 0 {
			changed = append(changed, at.Leaf)
		}
	}
	provisional := a.provisional
	s.mu.Unlock()
	slices.Sort(changed)
	for _, leaf := range changed {
		if err := c.suspect(ctx, leaf, a.recheck); err != nil {
			return err
		}
	}
	for leaf := range off {
		if off[leaf] == 0 {
			continue
		}
		if err := c.suspect(ctx, leaf, a.suspect); err != nil {
			return err
		}
	}
	if !provisional {
		return nil
	}
	// The audit assumed that the queued journal entries will become durable. To confirm that, queue a no-op entry
	// behind them and wait until it is durable.
	return c.write(ctx, &item{Entry: journal.Entry{Kind: journal.Ceiling}, ctx: ctx})
}

// suspect journals the entry returned by decide(leaf). That call is made when the entry is queued, so it sees the
// latest state.
func (c *scrubber) suspect(ctx context.Context, leaf int, decide func(leaf int) (journal.Entry, error)) error {
	err := c.write(ctx, &item{ctx: ctx, decide: func() (journal.Entry, error) { return decide(leaf) }})
	if errors.Is(err, errNotDamaged) {
		return nil
	}
	if err != nil {
		return err
	}
	c.status.Suspects++
	if f := c.s.cfg.Events.Suspected; f != nil {
		f(c.slice.folder, leaf)
	}
	return nil
}

// suspect returns the entry that makes a leaf suspect, unless the leaf is already suspect.
func (a *audit) suspect(leaf int) (journal.Entry, error) {
	m := a.s.m
	_, known := m.state.doubts.suspects[inventory.Suspect{Partition: a.part, Leaf: leaf}]
	if known || a.discarded || a.unsure[leaf] || m.gens[a.part] != a.gen {
		return journal.Entry{}, errNotDamaged
	}
	return journal.Entry{Kind: journal.Suspect, Part: a.part, Leaf: leaf}, nil
}

// recheck returns the entry that marks repaired keys of a suspect leaf as untrusted again. The entry lists the keys
// whose files lack the latest write (see audit.stale).
func (a *audit) recheck(leaf int) (journal.Entry, error) {
	_, current := a.differences()
	stale := a.stale(leaf)
	if !current || len(stale) == 0 {
		return journal.Entry{}, errNotDamaged
	}
	return recheckOf(inventory.Suspect{Partition: a.part, Leaf: leaf}, stale), nil
}
