package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

const (
	wakesMeasured   = 200
	wakePause       = 30 * time.Millisecond // before each write, so that the waiter sleeps and the cluster is idle
	waiterBatch     = 250                   // long polls that connect at a time
	waiterLoadConns = 32
	waiterTimeout   = time.Minute // for a batch to be held
)

// A nodeAddress is a harness.Server.
type nodeAddress string

func (a nodeAddress) Address() string { return string(a) }

func (s *side) nodeClient(i, conns int) harness.Client {
	return harness.NewClient(nodeAddress(fmt.Sprintf("%s:%d", nodeHost(i), s.targetSettings.Port)), conns)
}

// measureWaiters measures how soon a long poll hears of a write, and what many idle long polls cost. The costs of writes
// come from two clusters that take turns, of which one has the waiters.
func (b *bench) measureWaiters(ctx context.Context) error {
	var sides []*side
	for _, name := range []string{"no-waiters", "waiters"} {
		s, stop, err := b.startWatchedCluster(ctx, name)
		if err != nil {
			return err
		}
		defer stop()
		sides = append(sides, s)
	}
	s := sides[1]
	idle, err := idleCost(ctx, sides[0]) // meanwhile both finish the files of their first keys
	if err != nil {
		return err
	}
	wakes, err := s.timeWakes(ctx)
	if err != nil {
		return err
	}
	pollCtx, stopPolls := context.WithCancel(ctx)
	defer stopPolls()
	var polls errgroup.Group
	grown, resident, err := s.startPolls(pollCtx, &polls, b.waiters)
	if err != nil {
		return err
	}
	costs, err := b.compareCPU(ctx, operation{method: http.MethodPost}, waiterLoadConns, sides, idle, 2*b.rounds, b.duration/2)
	stopPolls()
	if err := errors.Join(err, polls.Wait()); err != nil {
		return err
	}
	fmt.Println("| what | measured |\n| --- | ---: |")
	fmt.Printf("| from a write's answer to the waiter's, ms: median, p99 | %.1f, **%.1f** |\n", millis(percentile(wakes, 0.5)), millis(percentile(wakes, 0.99)))
	fmt.Printf("| resident memory for each of %d waiters, KiB: the growth, the whole | **%.1f**, %.1f |\n",
		b.waiters, float64(grown>>10)/float64(b.waiters), float64(resident>>10)/float64(b.waiters))
	fmt.Printf("| processor time of a write beside them, to that without | %s |\n", formatRatio(1, costs))
	return nil
}

// timeWakes returns the sorted times from a write's answer at one node to a long poll's answer at another. A poll that
// is answered first counts as 0.
func (s *side) timeWakes(ctx context.Context) (wakes []time.Duration, err error) {
	writer, waiter, etag := s.nodeClient(0, 1), s.nodeClient(1, 1), ""
	for range wakesMeasured {
		var heard, written harness.Response
		var heardAt, writtenAt time.Time
		g, ctx := errgroup.WithContext(ctx)
		g.Go(func() (err error) {
			heard, err = waiter.Wait(ctx, "awaited", etag, time.Minute)
			heardAt = time.Now()
			return err
		})
		g.Go(func() (err error) {
			time.Sleep(wakePause)
			written, err = writer.Put(ctx, "awaited", "value")
			writtenAt = time.Now()
			return err
		})
		if err := g.Wait(); err != nil {
			return nil, err
		}
		if etag = written.ETag(); etag == "" || heard.ETag() != etag {
			return nil, fmt.Errorf("a write got %v, and its waiter got %v", written, heard)
		}
		wakes = append(wakes, max(0, heardAt.Sub(writtenAt)))
	}
	slices.Sort(wakes)
	return wakes, nil
}

// startPolls keeps long polls for absent keys open at the first node, until ctx ends. It returns by how many bytes that
// node's resident set has grown, and its new size.
func (s *side) startPolls(ctx context.Context, polls *errgroup.Group, count int) (grown, resident int64, err error) {
	client, node := s.nodeClient(0, count), s.servers[0]
	before, _, err := harness.MemoryOf(node.cmd.Process.Pid)
	if err != nil {
		return 0, 0, err
	}
	for started := 1; started <= count; started++ {
		polls.Go(func() error { return keepPolling(ctx, client, fmt.Sprint("absent/", started)) })
		if started%waiterBatch != 0 && started != count {
			continue
		}
		batchCtx, cancel := context.WithTimeout(ctx, waiterTimeout)
		err := poll.Await(batchCtx, func() error {
			held, err := scrapeMetric(node.metricsURL, "estorajed_watch_waiters", `kind="poll"`)
			if err == nil && int(held) < started {
				err = fmt.Errorf("the node holds %v of %d long polls; for 10,000 it needs 19,192 file descriptors", held, started)
			}
			return err
		})
		cancel()
		if err != nil {
			return 0, 0, err
		}
	}
	after, _, err := harness.MemoryOf(node.cmd.Process.Pid)
	return after - before, after, err
}

func keepPolling(ctx context.Context, client harness.Client, key string) error {
	for {
		switch resp, err := client.Wait(ctx, key, "", time.Minute); {
		case ctx.Err() != nil:
			return nil
		case err != nil || resp.Status != http.StatusNotFound:
			return errors.Join(fmt.Errorf("a long poll got %s", strings.TrimSpace(resp.String())), err)
		}
	}
}
