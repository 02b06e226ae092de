package main

import (
	"context"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/client"
	"github.com/estorajed/estorajed/internal/sleep"
)

const (
	expiriesPerSecond = 1000
	expiryWriters     = 96
	// A row is printed after every ten times -length. By default the run thus outlasts the life of a tombstone.
	expiryRows, expiryRowLengths = 10, 10
)

// measureExpiry writes new keys with a short TTL at a fixed rate, and follows what they leave on the first node.
func (b *bench) measureExpiry(ctx context.Context) error {
	r, stop, err := b.startRefiller(ctx, rebuildCase{name: "expiry", keys: 1})
	if err != nil {
		return err
	}
	defer stop()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	began, written, failed := time.Now(), new(atomic.Int64), new(atomic.Int64)
	for i := range expiryWriters {
		g.Go(func() error {
			return b.writeExpiring(ctx, nodeURL(i%numNodes, r.targetSettings.Port), began, written, failed)
		})
	}
	g.Go(func() error {
		defer cancel()
		return r.printExpiryRows(ctx, r.side, began, failed)
	})
	return g.Wait()
}

// writeExpiring takes the next key's number, and writes that key when its turn has come. It returns nil when ctx ends.
func (b *bench) writeExpiring(ctx context.Context, node string, began time.Time, written, failed *atomic.Int64) error {
	c, value := clientFor(node), strings.Repeat("v", b.manyKeysValueSize)
	defer c.CloseIdleConnections()
	for {
		n := written.Add(1)
		time.Sleep(time.Until(began.Add(time.Duration(n) * time.Second / expiriesPerSecond)))
		resp, err := c.Call(ctx, client.Request{Method: http.MethodPut, Path: fmt.Sprint("/expiring/", n), Query: url.Values{"ttl": {"1s"}}, Body: strings.NewReader(value)})
		if err == nil {
			resp.Body.Close()
		}
		if ctx.Err() != nil {
			return nil
		}
		if client.StatusOf(err) >= http.StatusTooManyRequests { // the load saturates the servers' core
			failed.Add(1)
		} else if err != nil {
			return err
		}
	}
}

func (b *bench) printExpiryRows(ctx context.Context, s *side, began time.Time, failed *atomic.Int64) error {
	fmt.Println("| time, s | expiries a second | oldest due key, s | keys | tombstones | files | failed writes | processor ms a key |\n| ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: |")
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
		now := time.Now()
		fmt.Printf("| %.0f | %.0f | %.1f | %.0f | **%.0f** | **%d** | %d | %.2f |\n", now.Sub(began).Seconds(), (expired-lastExpired)/now.Sub(lastAt).Seconds(),
			overdue, keys, tombstones, countKeyFiles(b.nodeDir(s, 0)), failed.Swap(0), (used-lastUsed)/(expired-lastExpired))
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
