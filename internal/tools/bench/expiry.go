package main

import (
	"context"
	"fmt"
	"io/fs"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cli/client"
)

const (
	expiryReadsPerSecond = 100
	// A row is printed after every ten times -length. By default the run thus outlasts the life of a tombstone.
	expiryRows, expiryRowLengths = 10, 10
)

// measureExpiry writes new keys with a short TTL at a fixed rate, and reads other keys. It follows what the
// writes leave on the first node.
func (b *bench) measureExpiry(ctx context.Context) error {
	r, stop, err := b.startRefiller(ctx, rebuildCase{name: "expiry", keys: 1})
	if err != nil {
		return err
	}
	defer stop()
	writers, readers := newFixedLoad(r.targetSettings.Port, numNodes), newFixedLoad(r.targetSettings.Port, numNodes)
	defer writers.close()
	defer readers.close()
	if err := readers.writeEverydayKeys(ctx); err != nil {
		return err
	}
	defer writers.start(ctx, b.expiryRate, func(n int64) client.Request {
		return write(fmt.Sprint("/expiring/", n), b.manyKeysValueSize, url.Values{"ttl": {"1s"}})
	})()
	defer readers.start(ctx, expiryReadsPerSecond, func(n int64) client.Request { return client.Request{Path: everydayKey(int(n % everydayKeys))} })()
	return r.printExpiryRows(ctx, r.side, writers, readers)
}

func (b *bench) printExpiryRows(ctx context.Context, s *side, writers, readers *fixedLoad) error {
	fmt.Println("| time, s | expiries a second | oldest due key, s | keys | tombstones | files | processor ms a key | 429 | failed | p99, ms: writes, 429, reads |")
	fmt.Println(strings.Repeat("| ---: ", 10) + "|")
	began := time.Now()
	lastExpired, lastUsed, lastAt := 0.0, 0.0, began
	for row := 1; row <= expiryRows; row++ {
		if err := sleep.For(ctx, time.Until(began.Add(time.Duration(row*expiryRowLengths)*b.duration))); err != nil {
			return err
		}
		var expired, overdue, keys, tombstones float64
		for i := range numNodes {
			text, err := scrape(nodeURL(i, s.targetSettings.Port) + "/metrics")
			if err != nil {
				return err
			}
			value := func(name string) float64 {
				v, _, _ := sumSeries(text, "estorajed_"+name, "")
				return v
			}
			expired, overdue = expired+value("expiry_keys_total"), max(overdue, value("expiry_overdue_seconds"))
			keys, tombstones = max(keys, value("store_keys")), max(tombstones, value("store_tombstones"))
		}
		used, err := s.cpuMillis()
		if err != nil {
			return err
		}
		now, writes, reads := time.Now(), writers.take(), readers.take()
		fmt.Printf("| %.0f | %.0f | %.1f | %.0f | %.0f | %d | %.2f | %d | %d | %.0f, **%.0f**, **%.0f** |\n", now.Sub(began).Seconds(), (expired-lastExpired)/now.Sub(lastAt).Seconds(),
			overdue, keys, tombstones, countKeyFiles(b.nodeDir(s, 0)), (used-lastUsed)/(expired-lastExpired),
			len(writes.refused), writes.failed()+reads.sent-len(reads.served), millis(writes.p99()), millis(p99Of(writes.refused)), millis(reads.p99()))
		lastExpired, lastUsed, lastAt = expired, used, now
	}
	return nil
}

// countKeyFiles counts the files of a running node's keys and tombstones. It skips what vanishes meanwhile.
func countKeyFiles(dataDir string) (n int) {
	_ = filepath.WalkDir(filepath.Join(dataDir, "keys"), func(_ string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			n++
		}
		return nil
	})
	return n
}
