package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/base/sleep"
)

// runFinalChecks makes the final checks: all damage is repaired, every key can be read through every node, and every
// key file (a node's copy of one key) is intact.
func (c *campaign) runFinalChecks(ctx context.Context) error {
	if err := c.awaitRecovery(ctx); err != nil {
		return err
	}
	if err := c.filterViolation(c.awaitRepaired(ctx)); err != nil {
		return err
	}
	began, keys := time.Now(), 0
	for _, ledger := range c.ledgers {
		keys += ledger.Keys()
	}
	for _, m := range c.members {
		if err := c.audit(ctx, m); err != nil {
			return err
		}
	}
	for _, h := range c.histories { // check each step's keys again, because a later step may have damaged them
		if err := c.readHotKeys(ctx, h); err != nil {
			return err
		}
		c.checkLinearizable(h)
	}
	c.addNote("checked against the acknowledged writes: %d rarely written keys, and %d sets of hot keys (one set per step), each read from %d nodes; the check took %s",
		keys, len(c.histories), len(c.members), formatSeconds(time.Since(began)))
	if err := c.checkLogs(false, "at the end"); err != nil {
		return err
	}
	stopCtx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	if err := c.balancer.Stop(stopCtx); err != nil {
		return err
	}
	var stops errgroup.Group
	for _, m := range c.members {
		stops.Go(func() error {
			if err := m.Stop(stopCtx); err != nil {
				return violation{err}
			}
			return nil
		})
	}
	if err := stops.Wait(); err != nil {
		return err
	}
	leaked, err := leakedProcesses()
	if err != nil {
		return err
	}
	if len(leaked) > 0 {
		return violationf("processes are still running: %q", leaked)
	}
	return c.verifyKeyFiles()
}

// audit reads the rarely written keys through node m, and compares them with the acknowledged writes.
func (c *campaign) audit(ctx context.Context, m *member) error {
	ctx, cancel := context.WithTimeout(ctx, auditTimeout)
	defer cancel()
	var audits errgroup.Group
	for _, ledger := range c.ledgers {
		audits.Go(func() error {
			if err := ledger.Audit(ctx, m); err != nil {
				return violation{err}
			}
			return nil
		})
	}
	return audits.Wait()
}

// repairPollInterval is the interval at which awaitRepaired polls.
const repairPollInterval = 500 * time.Millisecond

// awaitRepaired waits until all damage is repaired and all copies are equal.
func (c *campaign) awaitRepaired(ctx context.Context) error {
	began := time.Now()
	repairCtx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	var lastErr error
	for {
		err := errors.Join(c.checkAllRepaired(repairCtx), c.checkCopiesEqual(repairCtx))
		if err == nil {
			break
		}
		if repairCtx.Err() == nil {
			lastErr = err
		}
		if sleep.For(repairCtx, repairPollInterval) != nil {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			return violationf("repair is still incomplete %v after the last fault: %w", repairTimeout, lastErr)
		}
	}
	c.addNote("%d files were damaged at %d nodes; all were repaired after a final wait of %s", len(c.damage.files), len(c.damage.nodes()), formatSeconds(time.Since(began)))
	return nil
}

// verifyKeyFiles verifies every key file, and returns an error if any is damaged.
func (c *campaign) verifyKeyFiles() error {
	total := 0
	var errs []error
	for _, m := range c.members {
		intact, bad, err := examineAll(m.DataPath)
		if err != nil {
			return err
		}
		total += len(intact)
		for name, err := range bad {
			if d := c.damage.files[fileLocation{m.index, name}]; d != nil {
				err = fmt.Errorf("%w; this tool had damaged the file on purpose: %s", err, d.desc)
			}
			errs = append(errs, violationf("%s: %w", m, err))
		}
	}
	c.addNote("%d key files were examined, %d are damaged", total+len(errs), len(errs))
	if starts := c.journal.refused + c.journal.served; starts > 0 {
		c.addNote("a node was started %d times with a bit flipped in its journal; it refused to serve in %d cases and served in %d", starts, c.journal.refused, c.journal.served)
	}
	return errors.Join(errs...)
}
