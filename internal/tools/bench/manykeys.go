package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/testing/harness"
)

const (
	manyKeysConns      = 128
	restarts           = 3                // timed restarts of each kind (clean, after a kill); the median is reported
	killAfter          = 5 * time.Second  // how long the load lasts before the kill
	randomReadDuration = 20 * time.Second // how long random reads last before memory is measured again
)

// measureManyKeys measures what could grow with the number of keys: memory, start-up, reads, lists and the
// index. It does so at a tenth of the keys, and at all of them.
func (b *bench) measureManyKeys(ctx context.Context) error {
	d, err := b.newDaemon("many")
	if err != nil {
		return err
	}
	defer removeDaemonDir(d)
	defer d.Kill()
	fmt.Println("| measurement | |\n| --- | ---: |")
	if _, err := timedStart(ctx, d); err != nil {
		return err
	}
	if err := printMemoryRow(d, "resident set with 0 keys"); err != nil {
		return err
	}
	tenth := *b
	tenth.manyKeysCount = max(b.manyKeysCount/10, 1)
	if err := tenth.measureAtSize(ctx, d, 0); err != nil {
		return err
	}
	return b.measureAtSize(ctx, d, tenth.manyKeysCount)
}

// measureAtSize fills up a daemon that has some keys already, and measures it.
func (b *bench) measureAtSize(ctx context.Context, d *harness.Daemon, present int) error {
	if err := b.writeManyKeys(ctx, d, present); err != nil {
		return err
	}
	progress("measuring %d keys", b.manyKeysCount)
	if err := b.measureCleanRestarts(ctx, d); err != nil {
		return err
	}
	if err := printMemoryRow(d, fmt.Sprintf("resident set with %d keys, after the start", b.manyKeysCount)); err != nil {
		return err
	}
	if err := b.measureColdStart(ctx, d); err != nil {
		return err
	}
	if _, err := b.runLoad(ctx, load{Port: d.Ports.API, Method: http.MethodGet, Conns: manyKeysConns, Keys: b.manyKeysCount, ValueSize: b.manyKeysValueSize, Duration: randomReadDuration}); err != nil {
		return err
	}
	if err := printMemoryRow(d, fmt.Sprintf("resident set with %d keys, after %v of random reads", b.manyKeysCount, randomReadDuration)); err != nil {
		return err
	}
	if err := b.measureIndexRebuild(ctx, d); err != nil {
		return err
	}
	return b.measureCrashRestarts(ctx, d)
}

// measureColdStart measures a daemon that has just started with an empty page cache. First the sweep for expired keys
// scans the whole index. Nothing else keeps the daemon busy.
func (b *bench) measureColdStart(ctx context.Context, d *harness.Daemon) error {
	var used float64
	for before := -1.0; used-before > settledShare && sleep.For(ctx, time.Second) == nil; {
		now, err := scrapeMetric(d.URL("metrics"), "process_cpu_seconds_total", "")
		if err != nil {
			return err
		}
		before, used = used, now
	}
	fmt.Printf("| processor time of that start and the sweep's scan | **%.1f s** |\n", used)
	reads, err := b.runLoad(ctx, load{Port: d.Ports.API, Method: http.MethodGet, Conns: 1, Keys: b.manyKeysCount, Count: pagesMeasured, ValueSize: b.manyKeysValueSize})
	if err != nil {
		return err
	}
	fmt.Printf("| a cold read: median, p99 | **%.2f ms**, %.1f ms |\n", millis(reads.P50), millis(reads.P99))
	c := clientFor(nodeURL(0, d.Ports.API))
	defer c.CloseIdleConnections()
	pages, err := timePages(ctx, c, b.manyKeysCount)
	if err != nil {
		return err
	}
	fmt.Printf("| a page of %d keys: median, p99 | **%.1f ms**, %.1f ms |\n", pageKeys, millis(pages.P50), millis(pages.P99))
	du, err := b.duCells(ctx, c, b.manyKeysCount)
	fmt.Printf("| the list as JSON, s; du, s; its resident set, MiB | %s |\n", strings.ReplaceAll(du, " |", ";"))
	return err
}

// measureIndexRebuild starts the daemon without its index, and waits until it lists keys again.
func (b *bench) measureIndexRebuild(ctx context.Context, d *harness.Daemon) error {
	if _, err := timedStop(ctx, d); err != nil {
		return err
	}
	if err := os.RemoveAll(filepath.Join(d.DataPath, "index")); err != nil {
		return err
	}
	dropCaches()
	began := time.Now()
	if _, err := timedStart(ctx, d); err != nil {
		return err
	}
	for listErr := errors.New("no list yet"); listErr != nil; _, listErr = fetch(ctx, d.URL("_keys")+"?limit=1", nil) {
		if sleep.For(ctx, time.Second) != nil || time.Since(began) > loadTimeout {
			return fmt.Errorf("the index is not rebuilt: %w", listErr)
		}
	}
	used, err := scrapeMetric(d.URL("metrics"), "process_cpu_seconds_total", "")
	if err != nil {
		return err
	}
	fmt.Printf("| rebuild of the index, with an empty page cache: time, processor time | **%.0f s**, %.0f s |\n", time.Since(began).Seconds(), used)
	return printMemoryRow(d, "resident set after the rebuild")
}

// writeManyKeys writes the keys that are not yet present, and prints the write rate and the daemon's memory use.
func (b *bench) writeManyKeys(ctx context.Context, d *harness.Daemon, present int) error {
	r, err := b.runLoad(ctx, load{Port: d.Ports.API, Method: http.MethodPost, Conns: manyKeysConns, First: present, Count: max(b.manyKeysCount-present, 1), ValueSize: b.manyKeysValueSize})
	if err != nil {
		return err
	}
	fmt.Printf("| writing up to %d keys of %d bytes, %d connections | %.0f req/s |\n", b.manyKeysCount, b.manyKeysValueSize, manyKeysConns, r.rate())
	return printMemoryRow(d, fmt.Sprintf("resident set after %d keys were written", b.manyKeysCount))
}

// measureCleanRestarts measures the time from start to ready after a clean stop. It leaves the daemon running.
func (b *bench) measureCleanRestarts(ctx context.Context, d *harness.Daemon) error {
	var stops, warmStarts []float64
	for range restarts {
		took, err := timedStop(ctx, d)
		if err != nil {
			return err
		}
		stops = append(stops, took.Seconds())
		if took, err = timedStart(ctx, d); err != nil {
			return err
		}
		warmStarts = append(warmStarts, took.Seconds())
	}
	fmt.Printf("| SIGTERM to exit, when idle and with no drain delay | %.2f s |\n", median(stops))
	fmt.Printf("| start to ready after a clean stop | **%.2f s** |\n", median(warmStarts))
	if _, err := timedStop(ctx, d); err != nil {
		return err
	}
	cold := dropCaches()
	took, err := timedStart(ctx, d)
	if err != nil {
		return err
	}
	if cold {
		fmt.Printf("| start to ready after a clean stop, with an empty page cache | %.2f s |\n", took.Seconds())
	}
	return nil
}

// measureCrashRestarts measures the time from start to ready after a kill under full write load.
func (b *bench) measureCrashRestarts(ctx context.Context, d *harness.Daemon) error {
	var took, entries []float64
	for range restarts {
		loadErr := make(chan error, 1)
		go func() {
			_, err := b.runLoad(ctx, load{Port: d.Ports.API, Method: http.MethodPost, Conns: manyKeysConns, Keys: b.manyKeysCount, ValueSize: b.manyKeysValueSize, Duration: readyTimeout})
			loadErr <- err
		}()
		select {
		case err := <-loadErr:
			return fmt.Errorf("the load ended before the kill: %w", err)
		case <-time.After(killAfter):
		}
		d.Kill()
		<-loadErr // the load fails, because its server is gone
		t, err := timedStart(ctx, d)
		if err != nil {
			return err
		}
		took = append(took, t.Seconds())
		n, err := scrapeMetric(d.URL("metrics"), "estorajed_store_recovery_entries", "")
		if err != nil {
			return err
		}
		entries = append(entries, n)
	}
	fmt.Printf("| start to ready after kill -9 under load (%.0f journal entries replayed) | **%.2f s** |\n", median(entries), median(took))
	return nil
}

// printMemoryRow prints the resident set of the running daemon, and its peak since the start.
func printMemoryRow(d *harness.Daemon, label string) error {
	rss, peak, err := d.Memory()
	if err != nil {
		return err
	}
	fmt.Printf("| %s | **%d MiB** (peak %d MiB) |\n", label, rss>>20, peak>>20)
	return nil
}
