package main

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

// An operation is a kind of request to a cluster.
type operation struct {
	title          string
	method         string
	eventual       bool
	etcdRoundTrips float64 // mean round trips between etcd members per request; derived, not measured
}

// operations returns the kinds of request to measure.
//
// The round trips for etcd are derived as follows. Two thirds of the clients talk to a follower, which forwards puts
// and linearizable reads to the leader. Forwarding costs one round trip. The leader then needs one round trip to its
// followers, for a put as well as for a linearizable read. Concurrent reads share that round trip (Raft, section 6.4),
// but it counts in full for each read, because each must wait for the answer.
func operations() []operation {
	const forwardedShare = float64(numNodes-1) / numNodes
	return []operation{
		{"GET, linearizable", http.MethodGet, false, 1 + forwardedShare},
		{"GET, eventual", http.MethodGet, true, 0},
		{"POST", http.MethodPost, false, 1 + forwardedShare},
	}
}

// startCluster starts three nodes with default tuning, and passes extraFlags to each.
func (b *bench) startCluster(ctx context.Context, s *side, ports harness.Ports, collectorURL string, extraFlags ...string) error {
	if s.secured {
		return b.startSecured(ctx, s, ports, collectorURL, extraFlags...)
	}
	s.targetSettings = load{Port: ports.API, Hosts: numNodes}
	return b.launch(ctx, s, "/_ready", sharedKeys, b.defaultCommand(ports, collectorURL, extraFlags...))
}

// defaultCommand returns a function that builds the command line of the i-th node, with default tuning.
func (b *bench) defaultCommand(ports harness.Ports, collectorURL string, extraFlags ...string) func(i int, name, dir string) []string {
	return func(i int, name, dir string) []string {
		return slices.Concat(b.commandWith(ports), []string{
			"-name=" + name, "-initialCluster=" + initialCluster(ports.EtcdPeer), "-host=" + nodeHost(i), "-dataPath=" + dir, "-otlp-endpoint=" + collectorURL,
		}, extraFlags)
	}
}

// commandWith returns the command line of a daemon with these ports.
func (b *bench) commandWith(ports harness.Ports) []string {
	return []string{
		b.binary, "-port=" + strconv.Itoa(ports.API), "-peer-port=" + strconv.Itoa(ports.Peer),
		"-etcd-client-port=" + strconv.Itoa(ports.EtcdClient), "-etcd-peer-port=" + strconv.Itoa(ports.EtcdPeer),
	}
}

// startWatchedCluster starts a cluster and a 'bench watch' process that collects its metrics and traces. The returned
// function stops both.
func (b *bench) startWatchedCluster(ctx context.Context, name string, flags ...string) (s *side, stop func(), err error) {
	ports, err := harness.FreePorts()
	if err != nil {
		return nil, nil, err
	}
	collector, err := b.startWatch(ctx, ports.API)
	if err != nil {
		return nil, nil, err
	}
	s = &side{name: name, costSeries: clusterMetrics()}
	stop = func() {
		s.stop()
		collector.stop()
	}
	if err := b.startCluster(ctx, s, ports, collector.url, flags...); err != nil {
		stop()
		return nil, nil, err
	}
	return s, stop, nil
}

// startSides starts a cluster for each side, and a collector of their traces. Call stop also after an error.
func (b *bench) startSides(ctx context.Context, sides []*side, flags ...string) (stop func(), err error) {
	collector, err := b.startWatch(ctx)
	if err != nil {
		return func() {}, err
	}
	stop = func() {
		for _, s := range sides {
			s.stop()
		}
		collector.stop()
	}
	for _, s := range sides {
		ports, err := harness.FreePorts(harness.Hosts(numNodes)...)
		if err == nil {
			err = b.startCluster(ctx, s, ports, collector.url, flags...)
		}
		if err != nil {
			return stop, fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return stop, nil
}

// A sideResult holds the results of one side over all rounds.
type sideResult struct {
	rounds
	costs
}

// costPerRequest returns the mean cost of the given kind per request.
func (s sideResult) costPerRequest(kind int) float64 { return s.costs[kind] / float64(s.requests) }

// speedCells returns the cells of a row in the table of rates and latencies. Each ratio is the last side's rate divided
// by another side's rate.
func speedCells(results []sideResult) string {
	last := results[len(results)-1]
	var cells, ratios []string
	for _, other := range results {
		cells = append(cells, fmt.Sprintf("%.0f", median(other.rates)))
		perRound := make([]float64, len(last.rates))
		for i := range perRound {
			perRound[i] = last.rates[i] / other.rates[i]
		}
		ratios = append(ratios, fmt.Sprintf("**%.2f**", median(perRound)))
	}
	cells = append(cells, ratios[:len(ratios)-1]...)
	for _, values := range []func(sideResult) float64{
		func(s sideResult) float64 { return median(s.p50s) },
		func(s sideResult) float64 { return median(s.p99s) },
		func(s sideResult) float64 { return median(s.rates) * s.costPerRequest(cpuMillis) / 10 }, // CPU ms per second, as percent
		func(s sideResult) float64 { return 100 * median(s.busy) },
	} {
		cells = append(cells, joinedCell(results, "%.0f", values))
	}
	return strings.Join(cells, " | ")
}

// costCells returns the cells of a row in the table of costs.
func costCells(results []sideResult) string {
	var cells []string
	for kind, format := range [numCostKinds]string{cpuMillis: "%.3f", allocations: "%.0f", peerBytes: "%.0f", syncs: "%.3f", roundTrips: "%.2f"} {
		cells = append(cells, joinedCell(results, format, func(s sideResult) float64 { return s.costPerRequest(kind) }))
	}
	return strings.Join(cells, " | ")
}

// joinedCell returns one cell with the values of all sides. A dash stands for an unknown value.
func joinedCell(results []sideResult, format string, value func(sideResult) float64) string {
	var texts []string
	for _, s := range results {
		text := "-"
		if v := value(s); !math.IsNaN(v) {
			text = fmt.Sprintf(format, v)
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, ", ")
}
