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

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/testing/harness"
)

// Parameters of the client load. A run consists of steps; each step injects faults and waits for the recovery. There
// are two kinds of clients. Hot-key clients share a few keys, and get new keys in each step. A ledger client has many
// keys to itself and writes each of them rarely. It checks each answer against its own writes.
const (
	hotKeysPerStep  = 8
	directClients   = 1 // hot-key clients connected directly to each node
	balancerClients = 5 // hot-key clients connected to the balancer
	ledgerClients   = 3
	ledgerKeys      = 5000                  // limit per ledger client; keeps the final check short
	clientPause     = 50 * time.Millisecond // longest pause between two requests of a hot-key client
	clientBackoff   = time.Second           // longest pause after a failed request
	ledgerPause     = 100 * time.Millisecond
	clientTimeout   = 10 * time.Second
	// stepPause is the pause between two steps. It lets the nodes copy recent writes from the journal to the per-key
	// files. An idle node does this within a second.
	stepPause = 1200 * time.Millisecond
)

// Time limits that the product must meet.
const (
	bootstrapTimeout = 2 * time.Minute  // from the launch of all nodes until the cluster is healthy
	recoveryTimeout  = time.Minute      // from the end of a fault until every node reports a healthy cluster
	maxOutage        = 20 * time.Second // how long a key may be unavailable during a fault that must be tolerated
	readTimeout      = time.Minute      // to read the keys of one step at one node
	repairTimeout    = 5 * time.Minute  // from the end of the last fault until all damaged files are repaired
	auditTimeout     = 10 * time.Minute // to read all keys at one node
	// If the requested duration is at least minFullCampaign, the run continues until it has injected all required
	// faults (see schedule.incomplete).
	minFullCampaign = 2 * time.Minute
)

// A campaign is one run of this command: a series of steps, each of which injects faults under client load.
type campaign struct {
	targets
	dir     string
	out     io.Writer
	seed    uint64
	began   time.Time
	ledgers []*harness.LedgerClient
	policy  policyChanges

	rngCount uint64 // number of random generators handed out to clients

	historyChecks errgroup.Group
	histories     []stepHistory
	lastWrite     time.Time // when the clients last stopped writing

	mu       sync.Mutex // guards the fields below
	report   *report
	requests []clientRequest   // requests for the hot keys of the current step
	counted  []harness.Request // all requests of the current step
	judgedAt []time.Time       // by node: when it was last probed under a steady verdict, or gave no verdict
}

// run runs steps until the time is up, and then makes the final checks. It returns an error only if this tool fails.
// Violations of the product's guarantees go into the report.
func (c *campaign) run(ctx context.Context, steps *schedule, duration time.Duration) error {
	if err := c.start(ctx); err != nil {
		return err
	}
	c.historyChecks.SetLimit(1)
	stopWatching := c.watchVerdicts(ctx)
	var err error
	for n := 0; (time.Since(c.began) < duration || duration >= minFullCampaign && steps.incomplete()) && err == nil && !c.hasViolations(); n++ {
		err = c.filterViolation(c.runStep(ctx, n, c.keepDamageAtOneNode(ctx, steps.next())))
	}
	stopWatching()
	_ = c.historyChecks.Wait() // always nil: campaign.checkLinearizable adds its findings to the report
	c.report.duration = time.Since(c.began)
	if err != nil {
		return err
	}
	c.addNote("checked: %d changes of tokens and rules, and %d requests that they must refuse", len(c.policy.done), c.policy.refusals.Load())
	if err := c.filterViolation(c.runFinalChecks(ctx)); err != nil {
		return err
	}
	return c.report.checkVerdictsJudged()
}

// start starts the nodes and the balancer, and waits until the cluster is healthy.
func (c *campaign) start(ctx context.Context) error {
	c.began = time.Now()
	ctx, cancel := context.WithTimeout(ctx, bootstrapTimeout)
	defer cancel()
	for _, m := range c.members {
		if err := m.launchWith("-token-file=" + m.tokenFile); err != nil {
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
	if _, err := c.members[0].client.API.AdoptPolicy(ctx); err != nil {
		return fmt.Errorf("policy adopt: %w", err)
	}
	for _, m := range c.members {
		// Skip the log so far: while a cluster forms, it is normal that nodes cannot reach each other.
		if _, err := m.newLogLines(); err != nil {
			return err
		}
	}
	c.printf("the nodes and Caddy are serving")
	c.began = time.Now()
	return nil
}

// filterViolation separates failures of the product from failures of this tool. If err is a [violation],
// filterViolation adds it to the report and returns nil. Any other error is returned unchanged.
func (c *campaign) filterViolation(err error) error {
	if v := (violation{}); errors.As(err, &v) {
		c.recordViolation(err)
		return nil
	}
	return err
}

// recordViolation records err as a violated guarantee. It does nothing if err is nil.
func (c *campaign) recordViolation(err error) {
	if err == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.report.violations = append(c.report.violations, err)
	c.printf("BROKEN: %v", err)
}

func (c *campaign) hasViolations() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.report.violations) > 0
}

func (c *campaign) printf(format string, args ...any) {
	fmt.Fprintf(c.out, "%7.1f s  %s\n", time.Since(c.began).Seconds(), fmt.Sprintf(format, args...))
}

// requestRecorder returns a callback that counts a client's requests in the report. If the client uses the hot keys,
// the callback also appends the requests to c.requests. Pass unaffected = true if no fault of this step affects the
// client's node or balancer.
func (c *campaign) requestRecorder(hot, unaffected bool) func(harness.Request) {
	return func(r harness.Request) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.report.addRequest(r)
		c.counted = append(c.counted, r)
		if hot {
			c.requests = append(c.requests, clientRequest{r, unaffected})
		}
	}
}

// A stepHistory is the record of what the clients of one step did. Each step has its own keys.
type stepHistory struct {
	number   int
	history  *harness.Recorder
	requests []clientRequest
}

// runStep runs step number n under client load and checks the results.
func (c *campaign) runStep(ctx context.Context, n int, s step) error {
	c.printf("step %d: %v", n, s)
	c.requests, c.counted = nil, nil
	history := harness.NewRecorder(strconv.Itoa(n), hotKeysPerStep, clientTimeout)
	history.Lists, history.Unsettled = true, s.mayUnsettle()
	clientCtx, stop := context.WithCancel(ctx)
	var clients sync.WaitGroup
	addClients := func(server harness.Server, count int, unaffected bool) {
		for range count {
			client := history.HistoryClient(server, c.newRNG(n, 1), c.requestRecorder(true, unaffected))
			clients.Go(func() { client.Run(clientCtx, clientPause, clientBackoff) })
		}
	}
	addClients(c.balancer, balancerClients, s.balancerStaysUp())
	for i, m := range c.members {
		addClients(m, directClients, s.unaffected(i))
	}
	for _, ledger := range c.ledgers {
		clients.Go(func() { c.recordViolation(ledger.Run(clientCtx, ledgerPause, clientBackoff)) })
	}
	clients.Go(func() { c.changePolicies(clientCtx) })
	living := c.startLivingKeys(ctx, clientCtx, &clients, n, s, history)
	defer living.close()
	injected, healed, recovered, err := c.runFaults(ctx, s)
	stop()
	clients.Wait()
	if err != nil {
		return err
	}
	ended := time.Now()
	during, after := longestOutage(c.requests, injected, healed), longestOutage(c.requests, healed, ended)
	c.report.addStep(s, during, after, recovered.Sub(healed)).add(c.unaffectedRequests(s), injected, healed)
	c.printf("        lasted %s, recovered in %s; longest time without success %s during the fault, %s after it; %d requests",
		formatSeconds(healed.Sub(injected)), formatSeconds(recovered.Sub(healed)), formatSeconds(during), formatSeconds(after), len(c.requests))
	if worst := max(during, after); !s.safetyOnly && worst > maxOutage {
		return violationf("%s: at least one key went %s without a successful request", s, formatSeconds(worst))
	}
	finished := stepHistory{n, history, c.requests}
	c.histories = append(c.histories, stepHistory{n, history, nil}) // a long run cannot keep all requests
	if err := c.readHotKeys(ctx, finished); err != nil {
		return err
	}
	if err := sleep.For(ctx, stepPause); err != nil {
		return err
	}
	if err := c.checkLivingKeys(ctx, living, s); err != nil {
		return err
	}
	if err := c.checkPolicyEverywhere(ctx); err != nil {
		return violationf("%s: %w", s, err)
	}
	c.historyChecks.Go(func() error { c.checkLinearizable(finished); return nil })
	return nil
}

// unaffectedRequests returns the step's requests, except those to servers that its faults affect.
func (c *campaign) unaffectedRequests(s step) []harness.Request {
	return slices.DeleteFunc(c.counted, func(r harness.Request) bool {
		if i := slices.IndexFunc(c.members, func(m *member) bool { return m.Address() == r.Server }); i >= 0 {
			return !s.unaffected(i)
		}
		return !s.balancerStaysUp()
	})
}

// checkLinearizable checks that a step's history, including later reads of its keys, is linearizable.
func (c *campaign) checkLinearizable(h stepHistory) {
	if err := h.history.CheckLinearizable(c.dir); err != nil {
		c.recordViolation(fmt.Errorf("step %d: %w; list of requests: %s", h.number, err, c.dumpRequests(h.number, h.requests)))
	}
}

// dumpRequests writes all requests of step n to a file, including failed ones. It returns the file's name, or the
// reason why no file was written.
func (c *campaign) dumpRequests(n int, requests []clientRequest) string {
	if len(requests) == 0 {
		return "no longer available"
	}
	slices.SortFunc(requests, func(a, b clientRequest) int { return cmp.Or(cmp.Compare(a.Key, b.Key), a.Began.Compare(b.Began)) })
	var b strings.Builder
	for _, req := range requests {
		fmt.Fprintf(&b, "%s %9.4f %9.4f %-16s %-9s %s %s\n",
			req.Key, req.Began.Sub(c.began).Seconds(), req.Ended.Sub(c.began).Seconds(), req.Server, req.Result, req.Description, req.Cause)
	}
	name := filepath.Join(c.dir, fmt.Sprintf("step-%d.txt", n))
	if err := os.WriteFile(name, []byte(b.String()), 0o600); err != nil {
		return err.Error()
	}
	return name
}

// readHotKeys reads a step's hot keys from each node. The reads become part of that step's history.
func (c *campaign) readHotKeys(ctx context.Context, h stepHistory) error {
	for _, m := range c.members {
		readCtx, cancel := context.WithTimeout(ctx, readTimeout)
		err := h.history.HistoryClient(m, c.newRNG(h.number, 2), c.requestRecorder(false, true)).ReadAll(readCtx)
		cancel()
		if err != nil {
			return violationf("could not read the hot keys after the cluster had recovered: %w", err)
		}
	}
	return nil
}

// runFaults injects the faults of a step, heals them, and waits until the cluster is healthy again. The error is a
// violation if the product broke one of its guarantees.
func (c *campaign) runFaults(ctx context.Context, s step) (injected, healed, recovered time.Time, err error) {
	if err = sleep.For(ctx, s.warmup); err != nil {
		return injected, healed, recovered, err
	}
	if err = c.checkLogs(false, "before injecting "+s.String()); err != nil {
		return injected, healed, recovered, err
	}
	injected = time.Now()
	for _, f := range s.faults {
		if err = c.inject(ctx, f); err != nil {
			return injected, healed, recovered, err
		}
	}
	inEffect := time.Now()
	if err = sleep.For(ctx, s.duration); err != nil {
		return injected, healed, recovered, err
	}
	for _, f := range s.faults {
		if err = c.checkEffect(ctx, s, f); err != nil {
			return injected, healed, recovered, fmt.Errorf("%s had no effect: %w", f, err)
		}
	}
	c.holdForVerdicts(ctx, s, inEffect)
	for _, f := range s.faults {
		if err = c.heal(ctx, f); err != nil {
			return injected, healed, recovered, err
		}
	}
	healed = time.Now()
	if err = c.awaitRecovery(ctx); err != nil {
		return injected, healed, recovered, err
	}
	recovered = time.Now()
	if err = c.checkLogs(true, s.String()); err != nil {
		return injected, healed, recovered, err
	}
	return injected, healed, recovered, sleep.For(ctx, s.cooldown)
}

// checkLogs checks what the nodes have logged since the previous check.
func (c *campaign) checkLogs(errorsAllowed bool, when string) error {
	var errs []error
	for _, m := range c.members {
		log, err := m.newLogLines()
		if err != nil {
			return err
		}
		for _, line := range unexpectedLines(log, errorsAllowed, c.damage.damagedOn(m.index)) {
			errs = append(errs, violationf("unexpected line in the log of %s (%s): %s", m, when, line))
		}
	}
	return errors.Join(errs...)
}

func (c *campaign) addNote(format string, args ...any) {
	c.report.notes = append(c.report.notes, fmt.Sprintf(format, args...))
}

// newRNG returns a random generator for a client.
func (c *campaign) newRNG(n int, seedOffset uint64) *rand.Rand {
	c.rngCount++
	return rand.New(rand.NewPCG(c.seed+seedOffset, uint64(n)<<32+c.rngCount))
}
