package harness

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cli/client"
)

const (
	// steadyPeriod is how long a verdict must stay the same before and after the probes. A node needs some time to
	// notice a fault, or its end.
	steadyPeriod   = 2 * time.Second
	pollsPerPeriod = 10              // how often the verdict is read in one steadyPeriod
	statusTimeout  = 2 * time.Second // a node that takes longer to give its verdict is not judged

	allServed = "All keys can be served"
)

// A Verdict is what a node's /_cluster_status says about the keys.
type Verdict struct {
	Text        string `json:"verdict"`
	Waiting     string `json:"waiting"` // why the node serves no key yet
	Partitions  int    `json:"partitions"`
	Unavailable int    `json:"unavailable_partitions"`
	ReadOnly    int    `json:"read_only_partitions"`
	Damaged     int    `json:"damaged_partitions"`
	Degraded    int    `json:"degraded_partitions"`
	Survives    int    `json:"failures_survived"`
}

// A claim is the part of a Verdict that requests can refute.
type claim struct {
	allServed, waiting             bool
	unavailable, readOnly, damaged int
}

func (v Verdict) claim() claim {
	return claim{strings.HasPrefix(v.Text, allServed), v.Waiting != "", v.Unavailable, v.ReadOnly, v.Damaged}
}

// impaired returns the number of partitions in which a request may lack a quorum.
func (c claim) impaired() int { return c.unavailable + c.readOnly + c.damaged }

// A Finding is the result of comparing a verdict with requests.
type Finding int

const (
	Silent       Finding = iota // the node gave no verdict
	Undecided                   // the verdict changed, or requests failed for other reasons than a quorum
	ServedAgreed                // the node said that all keys are served, and all requests succeeded
	OutageAgreed                // the node reported an outage, and requests were refused
	Contradicted                // the verdict was wrong
	NumFindings
)

func (f Finding) String() string {
	return [NumFindings]string{"no verdict", "undecided", "rightly all served", "rightly an outage", "contradicted"}[f]
}

// A Judgement is the result of one check.
type Judgement struct {
	Finding Finding
	Verdict Verdict
	Probed  time.Time // when the probes began; zero if the verdict was not steady around them
	Err     error     // the details, unless the verdict and the requests agreed
}

// A VerdictChecker compares a node's verdict with what reads and writes at that node get. It is not safe for concurrent
// use. It writes and deletes one key in each partition; the keys begin with "probe/".
type VerdictChecker struct {
	client Client
	steady time.Duration
	keys   []string // one for each partition; nil until the node has named their partitions
}

// NewVerdictChecker returns a checker for one node. The node need not be running.
func NewVerdictChecker(node Server) *VerdictChecker {
	return &VerdictChecker{client: NewClient(node, probeConns), steady: steadyPeriod}
}

// Watch checks the node again and again, until ctx ends. It passes each result to report.
func (c *VerdictChecker) Watch(ctx context.Context, report func(Judgement)) {
	for sleep.For(ctx, c.steady/pollsPerPeriod) == nil {
		if j := c.Check(ctx); ctx.Err() == nil {
			report(j)
		}
	}
}

// Check reads the verdict for some seconds, probes every partition, and reads the verdict for some seconds more. It
// judges only if the verdict stayed the same throughout.
//
// A fault may end before the node has noticed it. So a contradiction counts only if a second round of probes shows it
// too, and the verdict still stays the same.
func (c *VerdictChecker) Check(ctx context.Context) Judgement {
	defer c.client.API.CloseIdleConnections()
	var j Judgement
	if j.Verdict, j.Err = c.Verdict(ctx); j.Err != nil {
		return j
	}
	claim := j.Verdict.claim()
	if claim.allServed != (claim.impaired() == 0 && !claim.waiting) {
		j.Finding, j.Err = Contradicted, fmt.Errorf("the verdict disagrees with its own numbers: %+v", j.Verdict)
		return j
	}
	ctx, cancel := context.WithCancelCause(ctx)
	polled := make(chan struct{})
	go func() {
		defer close(polled)
		cancel(c.awaitChange(ctx, claim))
	}()
	j = c.probeAndJudge(ctx, j.Verdict)
	cancel(nil)
	<-polled
	return j
}

// probeAndJudge does the work of Check. ctx ends if the verdict changes.
func (c *VerdictChecker) probeAndJudge(ctx context.Context, v Verdict) Judgement {
	j := Judgement{Finding: Undecided, Verdict: v}
	if j.Err = errors.Join(c.findKeys(ctx, v.Partitions), c.holdSteady(ctx, v.claim())); j.Err != nil {
		return j
	}
	began, results := time.Now(), c.probeAll(ctx)
	if j.Err = c.holdSteady(ctx, v.claim()); j.Err != nil {
		return j
	}
	if j.Finding, j.Err = judge(v, results); j.Finding != Contradicted {
		j.Probed = began
		return j
	}
	results = results.confirmedBy(c.probeAll(ctx))
	if err := c.holdSteady(ctx, v.claim()); err != nil {
		return Judgement{Finding: Undecided, Verdict: v, Err: err}
	}
	if finding, err := judge(v, results); finding == Contradicted {
		return Judgement{Contradicted, v, began, err}
	}
	return Judgement{Finding: Undecided, Verdict: v, Err: fmt.Errorf("only for a moment: %w", j.Err)}
}

// judge compares a verdict with the probes of all partitions.
func judge(v Verdict, p probes) (Finding, error) {
	claim := v.claim()
	refused, refusal := p.count(noQuorum)
	failed, failure := p.count(otherFailure)
	switch {
	case refused > claim.impaired() && !claim.waiting:
		return Contradicted, fmt.Errorf("the verdict is %q, but requests for %d of %d partitions have no quorum: %s", v.Text, refused, len(p), refusal)
	case refused+failed == 0 && (claim.waiting || claim.unavailable+claim.readOnly > 0): // the probes' keys may be undamaged
		return Contradicted, fmt.Errorf("the verdict is %q, but reads and writes succeed in all %d partitions", v.Text, len(p))
	case refused+failed == 0 && claim.allServed:
		return ServedAgreed, nil
	case refused > 0:
		return OutageAgreed, nil
	}
	return Undecided, fmt.Errorf("the verdict is %q, and requests for %d partitions fail for other reasons: %s", v.Text, failed, failure)
}

// holdSteady waits for one steady period. It returns an error unless the node then still makes the same claim.
func (c *VerdictChecker) holdSteady(ctx context.Context, want claim) error {
	if sleep.For(ctx, c.steady) != nil {
		return context.Cause(ctx)
	}
	return c.checkClaim(ctx, want)
}

// awaitChange returns an error as soon as the node makes another claim, or none.
func (c *VerdictChecker) awaitChange(ctx context.Context, want claim) (err error) {
	for err == nil {
		if err = sleep.For(ctx, c.steady/pollsPerPeriod); err == nil {
			err = c.checkClaim(ctx, want)
		}
	}
	return err
}

func (c *VerdictChecker) checkClaim(ctx context.Context, want claim) error {
	v, err := c.Verdict(ctx)
	if err == nil && v.claim() != want {
		err = fmt.Errorf("the verdict changed to %q", v.Text)
	}
	return err
}

// Verdict returns what the node says now.
func (c *VerdictChecker) Verdict(ctx context.Context) (Verdict, error) {
	s, err := c.asker().Status(ctx)
	return Verdict{s.Verdict, s.Waiting, s.Partitions, s.Unavailable, s.ReadOnly, s.Damaged, s.Degraded, s.Survives}, err
}

// asker returns the client for questions about the cluster, which must be answered sooner than requests for keys.
func (c *VerdictChecker) asker() client.Client {
	api := c.client.API
	api.Timeout = statusTimeout
	return api
}
