package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cli/client"
)

const (
	steadyFirstRate  = 500 // requests a second
	steadyStep       = 1.4
	steadyStepLength = 10 // times -length
	steadyRows       = 12 // of the long run
	steadyCacheQuota = 8 << 20
	steadyTTL        = 5 * time.Second
)

// everydayMix has 58 plain reads in a hundred requests, 2 lists and 2 waiters. It writes 10 keys that expire, and 5 that
// it later deletes. A cache that evicts gets 10 reads and 8 writes.
func everydayMix(n int64) client.Request {
	switch slot := n % 100; {
	case slot%10 == 0:
		return write(fmt.Sprint("/session/", n), 100, url.Values{"ttl": {steadyTTL.String()}})
	case slot%20 == 1:
		return write(fmt.Sprint("/job/", n%20_000), 1<<10, nil)
	case slot%20 == 11:
		return client.Request{Method: http.MethodDelete, Path: fmt.Sprint("/job/", (n+9990)%20_000)}
	case slot%10 == 2:
		return client.Request{Path: fmt.Sprint("/cache/", n+1-10*rand.Int64N(1000))}
	case slot%10 == 3 && slot < 80:
		return write(fmt.Sprint("/cache/", n), 6<<10, nil)
	case slot%50 == 4:
		return client.Request{Path: "/_keys", Query: url.Values{"prefix": {"hot/"}, "after": {everydayKey(rand.IntN(everydayKeys))[1:]}, "limit": {"20"}}}
	case slot%50 == 5:
		return client.Request{Path: fmt.Sprint("/session/", n+505), Query: url.Values{"wait": {"2s"}}}
	}
	return client.Request{Path: everydayKey(rand.IntN(everydayKeys))}
}

// measureSteady steps a mixed load up beyond the cluster's limit and back. It then runs at half the limit for a long
// time, and fails if anything piles up.
func (b *bench) measureSteady(ctx context.Context) error {
	r, stop, err := b.startRefiller(ctx, rebuildCase{name: "steady", keys: 1}, "-expire=cache/=30d,renew", fmt.Sprint("-quota=cache/=", steadyCacheQuota, ",evict"))
	if err != nil {
		return err
	}
	defer stop()
	clients := newFixedLoad(r.targetSettings.Port, numNodes)
	defer clients.close()
	if err := clients.writeEverydayKeys(ctx); err != nil {
		return err
	}
	rate := b.steadyRate
	if rate == 0 {
		rate = r.findLimit(ctx, clients) / 2
	}
	if b.steadyTime == 0 {
		return ctx.Err()
	}
	return r.runSteadily(ctx, clients, rate)
}

// findLimit raises the rate until two steps in a row are not served, and then returns to half of the peak. The load
// does not pause between the steps.
func (r *refiller) findLimit(ctx context.Context, clients *fixedLoad) (peak int) {
	fmt.Println("| sent a second | served a second | to the peak so far | 429 | failed | p99, ms |\n| ---: | ---: | ---: | ---: | ---: | ---: |")
	length := steadyStepLength * r.duration
	step := func(rate int) (served int) {
		stop := clients.start(ctx, rate, everydayMix)
		_ = sleep.For(ctx, length)
		go stop()
		t := clients.take()
		served = int(float64(len(t.served)) / length.Seconds())
		peak = max(peak, served, 1)
		fmt.Printf("| %d | %d | %.2f | %d | %d | %.0f |\n", rate, served, float64(served)/float64(peak), len(t.refused), t.failed(), millis(t.p99()))
		return served
	}
	for rate, beyond := steadyFirstRate, 0; beyond < 2 && ctx.Err() == nil; rate = int(steadyStep * float64(rate)) {
		if 10*step(rate) < 9*rate {
			beyond++
		}
	}
	for range 3 {
		step(max(peak/2, 1))
	}
	fmt.Println()
	return peak
}

// steadyLevels are what must level off, each as the largest value among the nodes. A limit depends on the rate, but
// never on the length of the run.
var steadyLevels = []struct {
	title, metric string
	unit          float64
	limit         func(rate float64) float64
}{
	{"memory, MiB", "process_resident_memory_bytes", 1 << 20, func(float64) float64 { return 1024 }},
	{"goroutines", "go_goroutines", 1, func(rate float64) float64 { return 1000 + rate }},
	{"open files", "process_open_fds", 1, func(float64) float64 { return outstandingMax }},
	{"keys", "estorajed_store_keys", 1, func(rate float64) float64 { return everydayKeys + 2500 + rate*steadyTTL.Seconds()/5 }},
	{"tombstones", "estorajed_store_tombstones", 1, tombstonesLimit},
	{"values, MiB", "estorajed_store_value_bytes", 1 << 20, func(float64) float64 { return 4 + 1.1*steadyCacheQuota/(1<<20) }},
}

// tombstonesLimit allows two minutes' worth: 18 requests in a hundred leave one for good, and the jobs up to 1,000.
func tombstonesLimit(rate float64) float64 { return 0.18*rate*120 + 1500 }

// runSteadily kills a node after a quarter of the time, and replaces its disk after a third.
func (r *refiller) runSteadily(ctx context.Context, clients *fixedLoad, rate int) error {
	header, line := "| minute | event | served a second | 429 | failed | p99, ms | files |", "| ---: | --- | ---: | ---: | ---: | ---: | ---: |"
	for _, level := range steadyLevels {
		header, line = header+" "+level.title+" |", line+" ---: |"
	}
	fmt.Printf("%d requests a second.\n\n%s\n%s\n", rate, header, line)
	defer clients.start(ctx, rate, everydayMix)()
	clients.take()
	var problems []error
	for row, began, last := 1, time.Now(), time.Now(); row <= steadyRows; row++ {
		event := map[int]string{steadyRows / 4: "kill", steadyRows / 3: "new disk"}[row-1]
		if event != "" {
			if err := r.restartLastNode(ctx, clients, event != "kill"); err != nil {
				return err
			}
		}
		if sleep.For(ctx, time.Until(began.Add(time.Duration(row)*r.steadyTime/steadyRows))) != nil {
			return ctx.Err()
		}
		t, length := clients.take(), time.Since(last)
		last, problems = time.Now(), nil
		if failed := t.sent - len(t.served); 100*failed > t.sent {
			problems = append(problems, fmt.Errorf("%d of %d requests failed: %w", failed, t.sent, t.lastErr))
		}
		files := countKeyFiles(r.nodeDir(r.side, 0))
		if limit := 1.5 * (everydayKeys + 2500 + tombstonesLimit(float64(rate))); float64(files) > limit { // files lag behind by a checkpoint
			problems = append(problems, fmt.Errorf("%d files at the end, want at most %.0f", files, limit))
		}
		fmt.Printf("| %.1f | %s | %.0f | %d | %d | %.0f | %d |", time.Since(began).Minutes(), event, float64(len(t.served))/length.Seconds(), len(t.refused), t.failed(), millis(t.p99()), files)
		var scrapes []string
		for _, s := range r.servers {
			text, err := scrape(s.metricsURL)
			if err != nil {
				return err
			}
			scrapes = append(scrapes, text)
		}
		for _, level := range steadyLevels {
			largest := 0.0
			for _, text := range scrapes {
				v, found, err := sumSeries(text, level.metric, "")
				if !found {
					problems = append(problems, errors.Join(err, fmt.Errorf("a node lacks the metric %s", level.metric)))
				}
				largest = max(largest, v/level.unit)
			}
			if fmt.Printf(" %.0f |", largest); largest > level.limit(float64(rate)) {
				problems = append(problems, fmt.Errorf("%s: %.0f at the end, want at most %.0f", level.title, largest, level.limit(float64(rate))))
			}
		}
		fmt.Println()
	}
	return errors.Join(problems...) // those of the last row
}

// restartLastNode kills the third node and starts it again. Like a balancer, the clients avoid it until it is ready.
func (r *refiller) restartLastNode(ctx context.Context, clients *fixedLoad, newDisk bool) (err error) {
	clients.down.Store(newNode + 1)
	defer clients.down.Store(0)
	if newDisk {
		err = r.loseDisk()
	} else {
		r.servers[newNode].stop()
	}
	if err == nil {
		err = r.spawnNode(ctx, r.side, newNode, "-add")
	}
	if err != nil {
		return err
	}
	return r.servers[newNode].awaitServing(ctx, nodeURL(newNode, r.targetSettings.Port)+"/_ready")
}
