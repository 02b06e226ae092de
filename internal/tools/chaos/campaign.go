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

// Parameters of the client load. Most clients share a few hot keys. Each step (one injection of faults, and the
// recovery) uses new hot keys. The remaining clients, called ledger clients, each own many keys that they rarely write.
// A ledger client checks each answer against its own writes.
const (
	eraKeys        = 8 // hot keys per step
	direct         = 1 // hot-key clients connected directly to each node
	balanced       = 5 // hot-key clients connected to the balancer
	ledgerClients  = 3
	ledgerKeys     = 5000 // limit per ledger client, because the final check reads every key from every node
	clientPause    = 50 * time.Millisecond
	clientRest     = time.Second
	ledgerPause    = 100 * time.Millisecond
	clientPatience = 10 * time.Second
	// quiet is the pause between two steps. It lets the nodes write their journaled records to key files. An idle node
	// does this within a second.
	quiet = 1200 * time.Millisecond
)

// Time limits that the product must meet.
const (
	formWithin   = 2 * time.Minute  // from the launch of all nodes until the cluster is healthy
	settleWithin = time.Minute      // from the end of a fault until every node reports a healthy cluster
	pauseMost    = 20 * time.Second // how long a key may be unavailable during a fault that must be tolerated
	readWithin   = time.Minute      // to read the keys of one step at one node
	repairWithin = 5 * time.Minute  // from the end of the last fault until all damage is found by a scrub and repaired
	auditWithin  = 10 * time.Minute // to read all keys at one node
	// A campaign with a requested duration of at least fullCampaignMin must inject all required faults (see
	// schedule.incomplete). It runs longer than requested if necessary.
	fullCampaignMin = 2 * time.Minute
)

// A campaign is one run of this command: a series of steps, each of which injects faults under client load.
type campaign struct {
	targets
	dir     string
	out     io.Writer
	seed    uint64
	began   time.Time
	ledgers []*harness.LedgerClient

	clients uint64 // number of random generators handed out to clients

	judging   errgroup.Group
	eras      []era
	lastWrite time.Time // when the clients last stopped writing

	mu     sync.Mutex // guards the fields below
	report *report
	seen   []clientRequest // requests for the hot keys of the current step
}

// run runs steps until the time is up, and then makes the final checks. It returns an error only if this tool fails.
// Violations of the product's guarantees go into the report.
func (c *campaign) run(ctx context.Context, steps *schedule, lasts time.Duration) error {
	if err := c.start(ctx); err != nil {
		return err
	}
	c.judging.SetLimit(1)
	var err error
	for n := 0; (time.Since(c.began) < lasts || lasts >= fullCampaignMin && steps.incomplete()) && err == nil && !c.broken(); n++ {
		err = c.reportViolation(c.runStep(ctx, n, c.keepDamageAtOneNode(ctx, steps.next())))
	}
	_ = c.judging.Wait() // always nil: campaign.judge adds its findings to the report
	c.report.lasted = time.Since(c.began)
	if err != nil {
		return err
	}
	return c.reportViolation(c.finish(ctx))
}

// start starts the nodes and the balancer, and waits until the cluster is healthy.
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
		// Skip the log so far: while a cluster forms, it is normal that nodes cannot reach each other.
		if _, err := m.newLogLines(); err != nil {
			return err
		}
	}
	c.print("the nodes and Caddy are serving")
	c.began = time.Now()
	return nil
}

// reportViolation adds a [violation] to the report and returns nil. It returns any other error unchanged.
func (c *campaign) reportViolation(err error) error {
	if v := (violation{}); errors.As(err, &v) {
		c.reportBroken(err)
		return nil
	}
	return err
}

// reportBroken records err as a violated guarantee. It does nothing if err is nil.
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

// requestRecorder returns a callback that counts a client's requests in the report. If the client uses the hot keys,
// the callback also appends the requests to c.seen.
func (c *campaign) requestRecorder(hot, unaffected bool) func(harness.Request) {
	return func(r harness.Request) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.report.count(r)
		if hot {
			c.seen = append(c.seen, clientRequest{r, unaffected})
		}
	}
}

// An era is the record of what the clients of one step did. Each era has its own keys.
type era struct {
	number  int
	history *harness.Recorder
	seen    []clientRequest
}

// runStep runs step number n under client load and checks the results.
func (c *campaign) runStep(ctx context.Context, n int, s step) error {
	c.print("step %d: %v", n, s)
	c.seen = nil
	history := harness.NewRecorder(strconv.Itoa(n), eraKeys, clientPatience)
	working, stop := context.WithCancel(ctx)
	var clients sync.WaitGroup
	addClients := func(server harness.Server, count int, unaffected bool) {
		for range count {
			w := history.HistoryClient(server, c.rng(n, 1), c.requestRecorder(true, unaffected))
			clients.Go(func() { w.Run(working, clientPause, clientRest) })
		}
	}
	addClients(c.balancer, balanced, s.balanced())
	for i, m := range c.members {
		addClients(m, direct, s.unaffected(i))
	}
	for _, k := range c.ledgers {
		clients.Go(func() { c.reportBroken(k.Run(working, ledgerPause, clientRest)) })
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
	c.print("        lasted %s, recovered in %s; longest time without success %s during the fault, %s after it; %d requests",
		seconds(healed.Sub(struck)), seconds(recovered.Sub(healed)), seconds(during), seconds(after), len(c.seen))
	if worst := max(during, after); !s.safetyOnly && worst > pauseMost {
		return violationf("%s: at least one key went %s without a successful request", s, seconds(worst))
	}
	over := era{n, history, c.seen}
	c.eras = append(c.eras, era{n, history, nil}) // omit c.seen: a long campaign has too many requests to keep
	if err := c.readEra(ctx, over); err != nil {
		return err
	}
	if err := wait(ctx, quiet); err != nil {
		return err
	}
	c.judging.Go(func() error { c.judge(over); return nil })
	return nil
}

// judge checks that an era's history, including later reads of its keys, is linearizable.
func (c *campaign) judge(e era) {
	if err := e.history.CheckLinearizable(c.dir); err != nil {
		c.reportBroken(fmt.Errorf("step %d: %w; list of requests: %s", e.number, err, c.list(e.number, e.seen)))
	}
}

// list writes all requests of an era to a file, including failed ones. It returns the file's name, or the reason why no
// file was written.
func (c *campaign) list(n int, seen []clientRequest) string {
	if len(seen) == 0 {
		return "no longer available"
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
		err := e.history.HistoryClient(m, c.rng(e.number, 2), c.requestRecorder(false, true)).ReadAll(within)
		cancel()
		if err != nil {
			return violationf("could not read the hot keys after the cluster had recovered: %w", err)
		}
	}
	return nil
}

// runFaults injects the faults of a step, heals them, and waits until the cluster is healthy again. The error is a
// violation if the product broke one of its guarantees.
func (c *campaign) runFaults(ctx context.Context, s step) (struck, healed, recovered time.Time, err error) {
	if err = wait(ctx, s.lead); err != nil {
		return struck, healed, recovered, err
	}
	if err = c.checkLogs(false, "before injecting "+s.String()); err != nil {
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

// checkLogs checks what the nodes have logged since the previous check.
func (c *campaign) checkLogs(errorsAllowed bool, when string) error {
	var errs []error
	for _, m := range c.members {
		log, err := m.newLogLines()
		if err != nil {
			return err
		}
		for _, line := range suspicious(log, errorsAllowed, c.damage.of(m.number)) {
			errs = append(errs, violationf("unexpected line in the log of %s (%s): %s", m, when, line))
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
