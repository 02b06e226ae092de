package main

import (
	"context"
	"fmt"
	"net/http"
)

const allocConns = 32

// measureAllocs compares how many objects a request allocates in the daemon and in the bare server (a minimal HTTP
// server used as the baseline). Reading a server's allocation counter also allocates, but far less than the load does.
func (b *bench) measureAllocs(ctx context.Context) error {
	bare, err := b.startBare(ctx, sharedKeys)
	if err != nil {
		return err
	}
	defer bare.stop()
	d, err := b.startDaemon(ctx, "allocs", sharedKeys)
	if err != nil {
		return err
	}
	defer d.Kill()
	fmt.Println("| allocations per request | bare | estorajed |")
	fmt.Println("| --- | ---: | ---: |")
	for _, method := range []string{http.MethodGet, http.MethodPost} {
		l := load{Method: method, Conns: allocConns, Duration: b.duration, Keys: sharedKeys, ValueSize: b.valueSize}
		bareAllocs, err := b.allocsPerRequest(ctx, l, bare.port, bare.metricsURL)
		if err != nil {
			return err
		}
		daemonAllocs, err := b.allocsPerRequest(ctx, l, d.Ports.API, d.URL("metrics"))
		if err != nil {
			return err
		}
		fmt.Printf("| %s | %.1f | %.1f |\n", method, bareAllocs, daemonAllocs)
	}
	return nil
}

// allocsPerRequest runs a load and returns how many objects each request allocated.
func (b *bench) allocsPerRequest(ctx context.Context, l load, port int, metricsURL string) (float64, error) {
	l.Port = port
	if _, err := b.runLoad(ctx, l); err != nil { // warm up, so that one-time allocations are not counted
		return 0, err
	}
	before, err := scrapeMetric(metricsURL, mallocsMetric, "")
	if err != nil {
		return 0, err
	}
	r, err := b.runLoad(ctx, l)
	if err != nil {
		return 0, err
	}
	after, err := scrapeMetric(metricsURL, mallocsMetric, "")
	return (after - before) / float64(r.Requests), err
}
