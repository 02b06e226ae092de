package main

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/estorajed/estorajed/internal/client"
)

const (
	pageCostTarget   = 1.0 // percent of a core
	pagePollInterval = 2 * time.Second
	pagePolls        = 5 // in each round
)

// measurePage measures what an open page costs each node. It sends the requests of the page's busiest view: a folder in
// the middle of all keys, with one key open.
func (b *bench) measurePage(ctx context.Context) error {
	progress("writing %d keys", b.manyKeysCount)
	r, stop, err := b.startRefiller(ctx, rebuildCase{name: "page", keys: b.manyKeysCount, valueSize: b.manyKeysValueSize})
	if err != nil {
		return err
	}
	defer stop()
	middle := keyName(r.keys / 2)
	view := []client.Request{
		{Path: "/_token"},
		{Path: "/_overview"},
		{Path: "/_keys", Query: url.Values{"delimiter": {"/"}, "after": {middle}, "limit": {"101"}}, Header: http.Header{"Accept": {"application/json"}}},
		{Method: http.MethodHead, Path: "/" + middle},
		{Path: "/_nodes/" + middle, Query: url.Values{"copies": {"true"}}},
	}
	var idle, added [numNodes][]float64
	for range r.rounds {
		closed, err := r.costOfPolls(ctx, nil)
		if err != nil {
			return err
		}
		open, err := r.costOfPolls(ctx, view)
		if err != nil {
			return err
		}
		for i := range numNodes {
			idle[i], added[i] = append(idle[i], closed[i]), append(added[i], open[i]-closed[i])
		}
	}
	fmt.Println("| keys | node | % of a core, page closed | added by the open page | target |\n| ---: | --- | ---: | ---: | ---: |")
	for i, name := range []string{"the page's own", "another"} {
		fmt.Printf("| %d | %s | %.2f | **%.2f** | %.0f |\n", r.keys, name, median(idle[i]), median(added[i]), pageCostTarget)
	}
	return nil
}

// costOfPolls sends the requests to the first node, at the page's pace. It returns each node's use of a core, in percent.
func (r *refiller) costOfPolls(ctx context.Context, requests []client.Request) (percent [numNodes]float64, err error) {
	c := clientFor(nodeURL(0, r.targetSettings.Port))
	defer c.CloseIdleConnections()
	ticker := time.NewTicker(pagePollInterval)
	defer ticker.Stop()
	addCPU := func(sign float64) error {
		for i, server := range r.servers {
			used, err := server.cpuMillis()
			if err != nil {
				return err
			}
			percent[i] += sign * 100 * used / millis(pagePolls*pagePollInterval)
		}
		return nil
	}
	if err := addCPU(-1); err != nil {
		return percent, err
	}
	for range pagePolls {
		for _, request := range requests {
			if err := callAndDiscard(ctx, c, request); err != nil {
				return percent, err
			}
		}
		select {
		case <-ctx.Done():
			return percent, ctx.Err()
		case <-ticker.C:
		}
	}
	err = addCPU(1)
	return percent, err
}
