package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

// What a campaign's clients do.
const (
	eraKeys        = 8
	direct         = 1 // clients at each node
	balanced       = 5 // clients at the balancer
	ledgerClients  = 3
	ledgerKeys     = 5000 // per client, at most: at the end all are read from each node
	clientPause    = 50 * time.Millisecond
	clientRest     = time.Second
	ledgerPause    = 100 * time.Millisecond
	clientPatience = 10 * time.Second
	quiet          = 1200 * time.Millisecond // between two steps; the nodes then write journaled records to key files, within a second
)

// What a campaign demands of the product.
const (
	formWithin   = 2 * time.Minute  // from the launch of all nodes to a cluster that serves
	settleWithin = time.Minute      // from the end of a fault until every node says that all is well
	pauseMost    = 20 * time.Second // the longest time without success for a key, while the product must keep answering
	readWithin   = time.Minute      // to read the keys of an era at one node
	repairWithin = 5 * time.Minute  // from the end of the last fault until no damage is left; a scrub has to find the damage
	auditWithin  = 10 * time.Minute // to read all keys at one node
	commonWithin = 3 * time.Minute  // a campaign of at least this length runs until all common faults have occurred
)

// A campaign is one run.
type campaign struct {
	targets
	dir     string
	out     io.Writer
	seed    uint64
	began   time.Time
	ledgers []*harness.LedgerClient

	clients uint64 // clients that have got a random generator so far

	judging   errgroup.Group
	eras      []era
	lastWrite time.Time // no client has written since then

	mu     sync.Mutex // guards the fields below
	report *report
	seen   []clientRequest // requests of this era
}

// run leads the whole campaign: steps until the time is over, then the last checks. It returns errors of the campaign
// itself; broken promises are in the report.
func (c *campaign) run(ctx context.Context, steps *schedule, lasts time.Duration) error {
	if err := c.start(ctx); err != nil {
		return err
	}
	c.judging.SetLimit(1)
	var err error
	for n := 0; (time.Since(c.began) < lasts || lasts >= commonWithin && steps.incomplete()) && err == nil && !c.broken(); n++ {
		err = c.reportViolation(c.runStep(ctx, n, c.keepDamageAtOneNode(ctx, steps.next())))
	}
	_ = c.judging.Wait() // campaign.judge reports what it finds
	c.report.lasted = time.Since(c.began)
	if err != nil {
		return err
	}
	return c.reportViolation(c.finish(ctx))
}

// start makes the cluster and the balancer serve.
func (c *campaign) start(ctx context.Context) error {
	c.began = time.Now()
	ctx, cancel := context.WithTimeout(ctx, formWithin)
	defer cancel()
	for _, m := range c.members {
		if err := m.Launch(); err != nil {
			return err
		}
	}
	for _, m := range c.members {
		if err := m.AwaitReady(ctx); err != nil {
			return fmt.Errorf("%s: %w", m, err)
		}
	}
	if err := c.balancer.Start(ctx); err != nil {
		return err
	}
	if err := c.awaitHealthy(ctx); err != nil {
		return err
	}
	for _, m := range c.members {
		if _, err := m.newLogLines(); err != nil { // skips what was logged so far: while a cluster forms, nodes miss each other
			return err
		}
	}
	c.print("five nodes and Caddy serve")
	c.began = time.Now()
	return nil
}

// reportViolation puts a broken promise into the report and returns any other error.
func (c *campaign) reportViolation(err error) error {
	if v := (violation{}); errors.As(err, &v) {
		c.reportBroken(err)
		return nil
	}
	return err
}

// reportBroken reports a broken promise, if err is not nil.
func (c *campaign) reportBroken(err error) {
	if err == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.report.broken = append(c.report.broken, err)
	c.print("BROKEN: %v", err)
}

func (c *campaign) broken() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.report.broken) > 0
}

func (c *campaign) print(format string, args ...any) {
	fmt.Fprintf(c.out, "%7.1f s  %s\n", time.Since(c.began).Seconds(), fmt.Sprintf(format, args...))
}

// told returns a function that records a client's requests.
func (c *campaign) told(hot, unaffected bool) func(harness.Request) {
	return func(r harness.Request) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.report.count(r)
		if hot {
			c.seen = append(c.seen, clientRequest{r, unaffected})
		}
	}
}

// An era is one step with its clients, which have keys of their own.
type era struct {
	number  int
	history *harness.Historian
	seen    []clientRequest
}

// runStep runs one era.
func (c *campaign) runStep(ctx context.Context, n int, s step) error {
	c.print("step %d: %v", n, s)
	c.seen = nil
	history := harness.NewHistorian(strconv.Itoa(n), eraKeys, clientPatience)
	working, stop := context.WithCancel(ctx)
	var clients sync.WaitGroup
	addClients := func(server harness.Server, count int, unaffected bool) {
		for range count {
			w := history.Witness(server, c.rng(n, 1), c.told(true, unaffected))
			clients.Go(func() { w.Work(working, clientPause, clientRest) })
		}
	}
	addClients(c.balancer, balanced, s.balanced())
	for i, m := range c.members {
		addClients(m, direct, s.unaffected(i))
	}
	for _, k := range c.ledgers {
		clients.Go(func() { c.reportBroken(k.Work(working, ledgerPause, clientRest)) })
	}
	struck, healed, recovered, err := c.runFaults(ctx, s)
	stop()
	clients.Wait()
	if err != nil {
		return err
	}
	ended := time.Now()
	c.lastWrite = ended
	during, after := longestPause(c.seen, struck, healed), longestPause(c.seen, healed, ended)
	c.report.addStep(s, during, after, recovered.Sub(healed))
	c.print("        lasted %s, all well after %s; longest without success %s, then %s; %d requests",
		seconds(healed.Sub(struck)), seconds(recovered.Sub(healed)), seconds(during), seconds(after), len(c.seen))
	if worst := max(during, after); !s.beyond && worst > pauseMost {
		return broken("%s: no request for a key succeeded for %s", s, seconds(worst))
	}
	over := era{n, history, c.seen}
	c.eras = append(c.eras, era{n, history, nil}) // omits the field seen: a long campaign has too many requests to keep
	if err := c.readEra(ctx, over); err != nil {
		return err
	}
	if err := wait(ctx, quiet); err != nil {
		return err
	}
	c.judging.Go(func() error { c.judge(over); return nil })
	return nil
}

// judge checks what an era's clients were told, and what was read since. A single copy of each key must be able to give
// these answers.
func (c *campaign) judge(e era) {
	if err := e.history.Judge(c.dir); err != nil {
		c.reportBroken(fmt.Errorf("step %d: %w, and %s", e.number, err, c.list(e.number, e.seen)))
	}
}

// list writes all requests of an era to a file, including failed ones. It returns the file's name, or the reason why no
// file was written.
func (c *campaign) list(n int, seen []clientRequest) string {
	if len(seen) == 0 {
		return "its requests were not kept for so long"
	}
	slices.SortFunc(seen, func(a, b clientRequest) int { return cmp.Or(cmp.Compare(a.Key, b.Key), a.Began.Compare(b.Began)) })
	var b strings.Builder
	for _, s := range seen {
		fmt.Fprintf(&b, "%s %9.4f %9.4f %-16s %-9s %s %s\n",
			s.Key, s.Began.Sub(c.began).Seconds(), s.Ended.Sub(c.began).Seconds(), s.Server, s.Result, s.What, s.Cause)
	}
	name := filepath.Join(c.dir, fmt.Sprintf("step-%d.txt", n))
	if err := os.WriteFile(name, []byte(b.String()), 0o600); err != nil {
		return err.Error()
	}
	return name
}

// readEra reads the era's keys from each node. The reads become part of the era's history.
func (c *campaign) readEra(ctx context.Context, e era) error {
	for _, m := range c.members {
		within, cancel := context.WithTimeout(ctx, readWithin)
		err := e.history.Witness(m, c.rng(e.number, 2), c.told(false, true)).ReadAll(within)
		cancel()
		if err != nil {
			return broken("after everything was well again: %w", err)
		}
	}
	return nil
}

// runFaults begins and ends the faults of a step, and waits until all is well again. Errors may be violations.
func (c *campaign) runFaults(ctx context.Context, s step) (struck, healed, recovered time.Time, err error) {
	if err = wait(ctx, s.lead); err != nil {
		return struck, healed, recovered, err
	}
	if err = c.checkLogs(false, "before the fault of "+s.String()); err != nil {
		return struck, healed, recovered, err
	}
	struck = time.Now()
	for _, f := range s.faults {
		if err = c.inject(ctx, f); err != nil {
			return struck, healed, recovered, err
		}
	}
	if err = wait(ctx, s.length); err != nil {
		return struck, healed, recovered, err
	}
	for _, f := range s.faults {
		if err = c.hasEffect(ctx, f); err != nil {
			return struck, healed, recovered, fmt.Errorf("%s had no effect: %w", f, err)
		}
	}
	for _, f := range s.faults {
		if err = c.heal(ctx, f); err != nil {
			return struck, healed, recovered, err
		}
	}
	healed = time.Now()
	if err = c.settle(ctx); err != nil {
		return struck, healed, recovered, err
	}
	recovered = time.Now()
	if err = c.checkLogs(true, s.String()); err != nil {
		return struck, healed, recovered, err
	}
	return struck, healed, recovered, wait(ctx, s.rest)
}

// checkLogs checks what the nodes have logged since its last call.
func (c *campaign) checkLogs(errorsAllowed bool, when string) error {
	var errs []error
	for _, m := range c.members {
		log, err := m.newLogLines()
		if err != nil {
			return err
		}
		for _, line := range suspicious(log, errorsAllowed, c.damage.of(m.number)) {
			errs = append(errs, broken("the log of %s, %s: %s", m, when, line))
		}
	}
	return errors.Join(errs...)
}

func (c *campaign) note(format string, args ...any) {
	c.report.notes = append(c.report.notes, fmt.Sprintf(format, args...))
}

// rng returns a random generator for a client.
func (c *campaign) rng(n int, of uint64) *rand.Rand {
	c.clients++
	return rand.New(rand.NewPCG(c.seed+of, uint64(n)<<32+c.clients))
}
