package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"
)

// finish makes the final checks: all damage is repaired, every key can be read through every node, and every key file
// is intact.
func (c *campaign) finish(ctx context.Context) error {
	if err := c.settle(ctx); err != nil {
		return err
	}
	if err := c.reportViolation(c.awaitRepaired(ctx)); err != nil {
		return err
	}
	began, keys := time.Now(), 0
	for _, k := range c.ledgers {
		keys += k.Keys()
	}
	for _, m := range c.members {
		if err := c.audit(ctx, m); err != nil {
			return err
		}
	}
	for _, e := range c.eras { // check each step's keys again, because a later step may have damaged them
		if err := c.readEra(ctx, e); err != nil {
			return err
		}
		c.judge(e)
	}
	c.note("%d rarely written keys and the hot keys of %d steps were read from each of %d nodes and checked against the acknowledged writes; the check took %s",
		keys, len(c.eras), len(c.members), seconds(time.Since(began)))
	if err := c.checkLogs(false, "at the end"); err != nil {
		return err
	}
	stopping, cancel := context.WithTimeout(ctx, stopWithin)
	defer cancel()
	if err := c.balancer.Stop(stopping); err != nil {
		return err
	}
	var stops errgroup.Group
	for _, m := range c.members {
		stops.Go(func() error {
			if err := m.Stop(stopping); err != nil {
				return violation{err}
			}
			return nil
		})
	}
	if err := stops.Wait(); err != nil {
		return err
	}
	left, err := leftProcesses()
	if err != nil {
		return err
	}
	if len(left) > 0 {
		return violationf("processes are still running: %q", left)
	}
	return c.inspect()
}

func (c *campaign) audit(ctx context.Context, m *member) error {
	ctx, cancel := context.WithTimeout(ctx, auditWithin)
	defer cancel()
	var audits errgroup.Group
	for _, k := range c.ledgers {
		audits.Go(func() error {
			if err := k.Audit(ctx, m); err != nil {
				return violation{err}
			}
			return nil
		})
	}
	return audits.Wait()
}

// repairPause is the interval at which awaitRepaired polls.
const repairPause = 500 * time.Millisecond

// awaitRepaired waits until all damage is repaired and all copies are equal.
func (c *campaign) awaitRepaired(ctx context.Context) error {
	began := time.Now()
	within, cancel := context.WithTimeout(ctx, repairWithin)
	defer cancel()
	var left error
	for {
		err := errors.Join(c.unrepaired(within), c.unequalCopies(within))
		if err == nil {
			break
		}
		if within.Err() == nil {
			left = err
		}
		if wait(within, repairPause) != nil {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			return violationf("repair is still incomplete %v after the last fault: %w", repairWithin, left)
		}
	}
	c.note("%d files were damaged at %d nodes; all were repaired within %s of the last fault", len(c.damage.files), len(c.damage.nodes()), seconds(time.Since(began)))
	return nil
}

// inspect verifies every key file, and returns an error if any is damaged.
func (c *campaign) inspect() error {
	total := 0
	var errs []error
	for _, m := range c.members {
		found, bad, err := examineAll(m.DataPath)
		if err != nil {
			return err
		}
		total += len(found)
		for name, err := range bad {
			if w := c.damage.files[fileLocation{m.number, name}]; w != nil {
				err = fmt.Errorf("%w; this tool had damaged the file on purpose: %s", err, w.what)
			}
			errs = append(errs, violationf("%s: %w", m, err))
		}
	}
	c.note("%d key files were examined, %d are damaged", total+len(errs), len(errs))
	if all := c.journal.refused + c.journal.served; all > 0 {
		c.note("a node was started %d times with a bit flipped in its journal; it refused to serve in %d cases and served in %d", all, c.journal.refused, c.journal.served)
	}
	return errors.Join(errs...)
}
