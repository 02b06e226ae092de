package main

import (
	"bytes"
	"container/list"
	"context"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/feature/quota"
	"github.com/estorajed/estorajed/internal/model/key"
)

const (
	cacheQuota     = 256 << 20
	cacheTurnovers = 10
	cacheKeys      = 4000 // their values are about fifteen times the quota
	cacheValueMin  = 4 << 10
	cacheValueMax  = 8 << 20
)

// measureQuotas compares a cache that evicts with an exact LRU, and writes under a quota with writes under none.
func (b *bench) measureQuotas(ctx context.Context) error {
	if err := b.printCacheRow(ctx); err != nil {
		return err
	}
	var results []cpuComparison
	for repetition := range b.repetitions {
		c, err := b.compareWithQuota(ctx, repetition)
		if err != nil {
			return err
		}
		results = append(results, c)
	}
	fmt.Printf("\n| processor time per POST under a quota, to that under none |\n| ---: |\n| %s |\n", formatRatio(1, results...))
	return nil
}

func (b *bench) compareWithQuota(ctx context.Context, repetition int) (cpuComparison, error) {
	var sides []*side
	for i, rule := range []string{"-quota=", "-quota=k=10GiB"} {
		s, stop, err := b.startWatchedCluster(ctx, fmt.Sprint("quota-", repetition, "-", i), rule)
		if err != nil {
			return cpuComparison{}, err
		}
		defer stop()
		sides = append(sides, s)
	}
	idle, err := idleCost(ctx, sides[0])
	if err != nil {
		return cpuComparison{}, err
	}
	return b.compareCPU(ctx, operation{method: http.MethodPost}, 32, sides, idle, baselineRounds, b.duration/2)
}

// printCacheRow reads keys by Zipf's law, and writes each one that is missing, as a build does.
func (b *bench) printCacheRow(ctx context.Context) error {
	s, stop, err := b.startWatchedCluster(ctx, "cache", "-expire=cache/=30d,renew", fmt.Sprint("-quota=cache/=", cacheQuota, ",evict"))
	if err != nil {
		return err
	}
	defer stop()
	var nodes [numNodes]client.Client
	for i := range nodes {
		nodes[i] = clientFor(nodeURL(i, s.targetSettings.Port))
		defer nodes[i].CloseIdleConnections()
	}
	random := rand.New(rand.NewPCG(1, 1))
	var sizes [cacheKeys]int64
	for i := range sizes { // evenly spread on a logarithmic scale
		sizes[i] = int64(cacheValueMin * math.Pow(cacheValueMax/cacheValueMin, random.Float64()))
	}
	zipf, exact, value := rand.NewZipf(random, 1.1, 10, cacheKeys-1), lru{places: map[string]*list.Element{}}, make([]byte, cacheValueMax)
	var reads, hits, exactHits, writes, refused, written int64
	for ; written < cacheTurnovers*cacheQuota; reads++ {
		n := zipf.Uint64()
		k, node := fmt.Sprint("cache/", n), nodes[reads%numNodes]
		if exact.use(k, quota.Cost(key.Key(k), sizes[n])) {
			exactHits++
		}
		err := callAndDiscard(ctx, node, client.Request{Path: "/" + k})
		if err == nil {
			hits++
		} else if client.StatusOf(err) == http.StatusNotFound {
			writes, written = writes+1, written+sizes[n]
			err = callAndDiscard(ctx, node, client.Request{Method: http.MethodPut, Path: "/" + k, Body: bytes.NewReader(value[:sizes[n]])})
		}
		if client.StatusOf(err) == http.StatusRequestEntityTooLarge {
			refused++
		} else if err != nil {
			return err
		}
	}
	renewals := 0.0
	for i := range nodes {
		text, err := scrape(nodeURL(i, s.targetSettings.Port) + "/metrics")
		if err != nil {
			return err
		}
		n, _, _ := sumSeries(text, "estorajed_expiry_renewals_total", "")
		renewals += n
	}
	fmt.Println("| reads | hits | hits of an exact LRU | ratio | writes | refused | renewals |\n| ---: | ---: | ---: | ---: | ---: | ---: | ---: |")
	fmt.Printf("| %d | %d | %d | **%.2f** | %d | %d | %.0f |\n", reads, hits, exactHits, float64(hits)/float64(exactHits), writes, refused, renewals)
	return nil
}

func callAndDiscard(ctx context.Context, c client.Client, r client.Request) error {
	resp, err := c.Call(ctx, r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	return err
}

// An lru is an exact cache of cacheQuota bytes.
type lru struct {
	order  list.List // of lruEntry; the most recently used comes first
	places map[string]*list.Element
	bytes  int64
}

type lruEntry struct {
	key  string
	cost int64
}

// use reports whether the cache has the key, and adds it if not.
func (c *lru) use(k string, cost int64) (hit bool) {
	if place := c.places[k]; place != nil {
		c.order.MoveToFront(place)
		return true
	}
	c.places[k] = c.order.PushFront(lruEntry{k, cost})
	for c.bytes += cost; c.bytes > cacheQuota; {
		oldest := c.order.Remove(c.order.Back()).(lruEntry)
		c.bytes -= oldest.cost
		delete(c.places, oldest.key)
	}
	return false
}
