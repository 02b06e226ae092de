package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"
)

// runsMin is how often each test runs, however long that takes.
const runsMin = 2

// A budget bounds the repeats.
type budget struct {
	runs int           // of each test
	time time.Duration // of all tests together
}

// A batch is some tests of one package, which run together.
type batch struct {
	dir, binary string
	tests       []string

	runs  int
	spent time.Duration
	err   error // of the run that failed; no run follows it
}

// repeat runs the batches until the budget is spent. The batch that has had the least time is next. So slow tests do
// not keep the quick ones from their repeats.
func repeat(ctx context.Context, batches []*batch, limit budget) error {
	deadline := time.Now().Add(limit.time)
	isDone := func(b *batch) bool {
		return b.err != nil || b.runs >= limit.runs || b.runs >= runsMin && time.Now().After(deadline)
	}
	for ctx.Err() == nil {
		open := slices.DeleteFunc(slices.Clone(batches), isDone)
		if len(open) == 0 {
			break
		}
		b := slices.MinFunc(open, func(a, b *batch) int { return cmp.Compare(a.spent, b.spent) })
		out := b.run(ctx)
		if b.runs == 1 && b.err == nil {
			deadline = deadline.Add(b.spent) // a first run is no repeat
			batches = append(batches, b.splitOffQuick(out)...)
		}
	}
	err := ctx.Err()
	for _, b := range batches {
		if b.err == nil {
			fmt.Printf("%3d runs passed in %4.0f s: %s, %d tests\n", b.runs, b.spent.Seconds(), b.dir, len(b.tests))
		}
		err = errors.Join(err, b.err)
	}
	return err
}

var (
	failedTest = regexp.MustCompile(`(?m)^--- FAIL: \S+`)
	slowTest   = regexp.MustCompile(`(?m)^ *--- PASS: (\w+)\S* \([1-9]`) // it or a subtest took a second or more
)

// run runs the tests once. If they fail, the batch's error has their output, and ends with their names.
func (b *batch) run(ctx context.Context) (out []byte) {
	cmd := exec.CommandContext(ctx, b.binary, "-test.v", "-test.paniconexit0", "-test.timeout=30m", "-test.run=^("+strings.Join(b.tests, "|")+")$")
	cmd.Dir, cmd.WaitDelay = b.dir, time.Minute
	began := time.Now()
	out, err := cmd.CombinedOutput()
	b.runs++
	b.spent += time.Since(began)
	if err != nil {
		b.err = fmt.Errorf("%s\n%s failed in run %d: %w\n%s", out, b.dir, b.runs, err, strings.Join(failedTest.FindAllString(string(out), -1), "\n"))
	}
	return out
}

// splitOffQuick moves the quick tests into a batch of their own, if the output of a run shows slow ones too.
func (b *batch) splitOffQuick(out []byte) []*batch {
	isSlow := map[string]bool{}
	for _, m := range slowTest.FindAllSubmatch(out, -1) {
		isSlow[string(m[1])] = true
	}
	quick := slices.DeleteFunc(slices.Clone(b.tests), func(name string) bool { return isSlow[name] })
	if len(quick) == 0 || len(quick) == len(b.tests) {
		return nil
	}
	b.tests = slices.DeleteFunc(b.tests, func(name string) bool { return !isSlow[name] })
	return []*batch{{dir: b.dir, binary: b.binary, tests: quick, runs: b.runs}}
}
