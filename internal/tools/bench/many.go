package main

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

// The targets for a node with a million keys: startup time after a clean stop, startup time after a kill, and memory
// use.
const (
	cleanTarget  = 3 * time.Second
	killedTarget = 5 * time.Second
	memoryTarget = 120 << 20 // bytes of resident set
)

const (
	manyConns  = 128
	restarts   = 3                // how often each kind of restart is timed; the median is reported
	killAfter  = 5 * time.Second  // how long the load lasts before the kill
	readsAfter = 20 * time.Second // how long random reads last before memory is measured again
)

// measureManyKeys measures what could grow with the number of keys: memory, and the time from start to ready.
func (b *bench) measureManyKeys(ctx context.Context) error {
	d, err := b.newDaemon("many")
	if err != nil {
		return err
	}
	defer remove(d)
	defer d.Kill()
	fmt.Println("| measurement | | target |")
	fmt.Println("| --- | ---: | ---: |")
	if _, err := start(ctx, d); err != nil {
		return err
	}
	if err := memoryRow(d, "resident set with 0 keys", false); err != nil {
		return err
	}
	if err := b.loadMany(ctx, d); err != nil {
		return err
	}
	if err := b.cleanRestarts(ctx, d); err != nil {
		return err
	}
	if err := memoryRow(d, fmt.Sprintf("resident set with %d keys, after the start", b.keys), true); err != nil {
		return err
	}
	if _, err := b.load(ctx, load{Port: d.Ports.API, Method: http.MethodGet, Conns: manyConns, Keys: b.keys, Value: b.keyValue, Length: readsAfter}); err != nil {
		return err
	}
	if err := memoryRow(d, fmt.Sprintf("resident set with %d keys, after %v of random reads", b.keys, readsAfter), true); err != nil {
		return err
	}
	return b.killedRestarts(ctx, d)
}

// loadMany writes the keys.
func (b *bench) loadMany(ctx context.Context, d *harness.Daemon) error {
	r, err := b.load(ctx, load{Port: d.Ports.API, Method: http.MethodPost, Conns: manyConns, Count: b.keys, Value: b.keyValue})
	if err != nil {
		return err
	}
	fmt.Printf("| writing %d keys of %d bytes, %d connections | %.0f req/s | |\n", b.keys, b.keyValue, manyConns, r.rate())
	return memoryRow(d, fmt.Sprintf("resident set after %d keys were written", b.keys), true)
}

// cleanRestarts measures the time from start to ready after a clean stop. It leaves the daemon running.
func (b *bench) cleanRestarts(ctx context.Context, d *harness.Daemon) error {
	var stops, warm []float64
	for range restarts {
		took, err := stop(ctx, d)
		if err != nil {
			return err
		}
		stops = append(stops, took.Seconds())
		if took, err = start(ctx, d); err != nil {
			return err
		}
		warm = append(warm, took.Seconds())
	}
	fmt.Printf("| SIGTERM to exit, when idle and with no drain delay | %.2f s | |\n", median(stops))
	fmt.Printf("| start to ready after a clean stop | **%.2f s** | %v |\n", median(warm), cleanTarget)
	if _, err := stop(ctx, d); err != nil {
		return err
	}
	cold := dropCaches()
	took, err := start(ctx, d)
	if err != nil {
		return err
	}
	if cold {
		fmt.Printf("| start to ready after a clean stop, with an empty page cache | %.2f s | |\n", took.Seconds())
	}
	return nil
}

// killedRestarts measures the time from start to ready after a kill under full write load.
func (b *bench) killedRestarts(ctx context.Context, d *harness.Daemon) error {
	var took, entries []float64
	for range restarts {
		ended := make(chan error, 1)
		go func() {
			_, err := b.load(ctx, load{Port: d.Ports.API, Method: http.MethodPost, Conns: manyConns, Keys: b.keys, Value: b.keyValue, Length: readyWithin})
			ended <- err
		}()
		select {
		case err := <-ended:
			return fmt.Errorf("the load ended before the kill: %w", err)
		case <-time.After(killAfter):
		}
		d.Kill()
		<-ended // the load fails, because its server is gone
		t, err := start(ctx, d)
		if err != nil {
			return err
		}
		took = append(took, t.Seconds())
		n, err := metric(d.URL("metrics"), "estorajed_store_recovery_entries", "")
		if err != nil {
			return err
		}
		entries = append(entries, n)
	}
	fmt.Printf("| start to ready after kill -9 under load (%.0f journal entries replayed) | **%.2f s** | %v |\n", median(entries), median(took), killedTarget)
	return nil
}

// memoryRow prints the resident set of the running daemon, and its peak since the start.
func memoryRow(d *harness.Daemon, what string, aimed bool) error {
	now, peak, err := d.Memory()
	if err != nil {
		return err
	}
	target := ""
	if aimed {
		target = fmt.Sprintf("%d MiB", memoryTarget>>20)
	}
	fmt.Printf("| %s | **%d MiB** (peak %d MiB) | %s |\n", what, now>>20, peak>>20, target)
	return nil
}
