package acceptance

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// verdictTimeout is how long a node may take to arrive at a steady verdict, on a busy machine.
const verdictTimeout = time.Minute

// awaitVerdicts waits until each of the given nodes has a steady verdict of the wanted kind, which reads and writes at
// that node confirm. It returns these verdicts. A contradiction fails the test at once.
func (c testCluster) awaitVerdicts(t *testing.T, want harness.Finding, nodes ...int) []harness.Verdict {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), verdictTimeout)
	defer cancel()
	verdicts := make([]harness.Verdict, len(nodes))
	var checkers sync.WaitGroup
	for n, i := range nodes {
		checkers.Go(func() {
			checker := harness.NewVerdictChecker(c.Nodes[i])
			var j harness.Judgement
			err := poll.Await(ctx, func() error {
				if j = checker.Check(ctx); j.Finding != want && j.Finding != harness.Contradicted {
					return fmt.Errorf("%v (%q, %v)", j.Finding, j.Verdict.Text, j.Err)
				}
				return nil
			})
			if err != nil {
				t.Errorf("the verdict of %s: %v; want %v", harness.NodeName(i), err, want)
			} else if j.Finding == harness.Contradicted {
				t.Errorf("the status of %s is wrong: %v", harness.NodeName(i), j.Err)
			}
			verdicts[n] = j.Verdict
		})
	}
	checkers.Wait()
	if t.Failed() {
		t.FailNow()
	}
	return verdicts
}

// watchVerdicts compares the verdicts of all nodes with reads and writes, in the background. A contradiction fails the
// test. The returned function waits until a verdict that all keys can be served was confirmed, and ends the watch.
func (c testCluster) watchVerdicts(t *testing.T) (finish func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var checkers sync.WaitGroup
	var confirmed atomic.Bool
	for i, d := range c.Nodes {
		checker := harness.NewVerdictChecker(d)
		checkers.Go(func() {
			checker.Watch(ctx, func(j harness.Judgement) {
				switch j.Finding {
				case harness.Contradicted:
					t.Errorf("the status of %s is wrong: %v", harness.NodeName(i), j.Err)
				case harness.ServedAgreed:
					confirmed.Store(true)
				}
			})
		})
	}
	stop := func() {
		cancel()
		checkers.Wait()
	}
	t.Cleanup(stop)
	return func() {
		t.Helper()
		poll.Until(t, verdictTimeout, func() error {
			if !confirmed.Load() {
				return errors.New("no verdict that all keys can be served was judged")
			}
			return nil
		})
		stop()
	}
}

// awaitAllCopies waits until no node reports a missing copy.
func (c testCluster) awaitAllCopies(t *testing.T) {
	t.Helper()
	for i, d := range c.Nodes {
		checker := harness.NewVerdictChecker(d)
		poll.Until(t, drainTimeout, func() error {
			v, err := checker.Verdict(t.Context())
			if err == nil && (v.Degraded > 0 || v.Survives < 1) {
				err = fmt.Errorf("%s says %+v", harness.NodeName(i), v)
			}
			return err
		})
	}
}

// wantCopiesMissing checks the verdicts of a cluster of three in which one node lacks copies.
func wantCopiesMissing(t *testing.T, verdicts []harness.Verdict) {
	t.Helper()
	for _, v := range verdicts {
		if v.Degraded == 0 || v.Survives != 0 {
			t.Errorf("the verdict is %+v; want missing copies, and no further failure survived", v)
		}
	}
}
