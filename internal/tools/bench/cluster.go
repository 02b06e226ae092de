package main

import (
	"context"
	"fmt"
	"math"
	"net/http"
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

// measureCluster compares three systems, called sides: a three-node estorajed cluster, a three-member etcd cluster, and
// a minimal HTTP server (the bare server). All servers keep running, but only one side is under load at a time. Unlike
// an HTTP/1.1 client, etcd's client can multiplex many callers over one connection. So etcd is measured twice: with
// shared connections, and with one connection per caller.
func (b *bench) measureCluster(ctx context.Context) error {
	bareSide, etcd, estorajed := &side{name: "bare", costSeries: bareMetrics()}, &side{name: "etcd", costSeries: etcdMetrics()}, &side{name: "estorajed", costSeries: clusterMetrics()}
	for _, s := range []*side{bareSide, etcd, estorajed} {
		defer s.stop()
	}
	bare, err := b.startBare(ctx, sharedKeys)
	if err != nil {
		return err
	}
	bareSide.targetSettings.Port, bareSide.servers = bare.port, []server{{bare.process, bare.metricsURL}}
	if err := b.startEtcd(ctx, etcd); err != nil {
		return err
	}
	ports, err := harness.FreePorts()
	if err != nil {
		return err
	}
	collector, err := b.startWatch(ctx, ports.API, etcd.targetSettings.Port)
	if err != nil {
		return err
	}
	defer collector.stop()
	if err := b.startCluster(ctx, estorajed, ports, collector.url); err != nil {
		return err
	}
	etcdApart := *etcd
	etcdApart.name, etcdApart.targetSettings.SeparateConns = "etcd, callers apart", true
	if err := b.compareSides(ctx, []*side{bareSide, etcd, &etcdApart, estorajed}); err != nil {
		return err
	}
	return collector.report()
}

// startCluster starts three nodes with default tuning, and passes extraFlags to each.
func (b *bench) startCluster(ctx context.Context, s *side, ports harness.Ports, collectorURL string, extraFlags ...string) error {
	s.targetSettings = load{Port: ports.API, Hosts: numNodes}
	return b.launch(ctx, s, "/_ready", sharedKeys, b.defaultCommand(ports, collectorURL, extraFlags...))
}

// defaultCommand returns a function that builds the command line of the i-th node, with default tuning.
func (b *bench) defaultCommand(ports harness.Ports, collectorURL string, extraFlags ...string) func(i int, name, dir string) []string {
	return func(i int, name, dir string) []string {
		return append([]string{
			b.binary, "-name=" + name, "-initialCluster=" + initialCluster(ports.EtcdPeer), "-host=" + nodeHost(i), "-port=" + strconv.Itoa(ports.API), "-dataPath=" + dir,
			"-peer-port=" + strconv.Itoa(ports.Peer), "-etcd-client-port=" + strconv.Itoa(ports.EtcdClient), "-etcd-peer-port=" + strconv.Itoa(ports.EtcdPeer),
			"-otlp-endpoint=" + collectorURL,
		}, extraFlags...)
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

const clusterIntro = `All servers share one core. The load generator runs on a separate core, so that etcd's CPU-heavy client does not slow the servers down. One system is under load at a time.
Every node's metrics are read once a second, and the daemon sends 1 % of its traces to a collector. The scraper and the collector share the generator's core.
etcd is measured with its Go client in two ways. In "etcd", all callers share one connection per member. In "etcd apart", each caller has its own, so
that etcd has as many connections as the other systems. Where a cell has four figures, they are for the bare server, etcd, etcd apart and estorajed.

`

// compareSides measures all operations and prints the tables.
func (b *bench) compareSides(ctx context.Context, sides []*side) error {
	fmt.Print(clusterIntro)
	fmt.Println("| operation | callers | bare req/s | etcd req/s | etcd apart req/s | estorajed req/s | ratio to bare | ratio to etcd | ratio to etcd apart | p50, µs | p99, µs | servers busy, % | generator busy, % |")
	fmt.Println("| --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: |")
	var costRows []string
	for _, op := range operations() {
		for _, conns := range b.conns {
			if conns < numNodes {
				continue // some nodes would have no connection
			}
			results, err := b.measureOperation(ctx, op, conns, sides)
			if err != nil {
				return fmt.Errorf("%s, %d connections: %w", op.title, conns, err)
			}
			for i, s := range sides {
				if s.targetSettings.Etcd {
					results[i].costs[roundTrips] = op.etcdRoundTrips * float64(results[i].requests)
				}
			}
			fmt.Printf("| %s | %d | %s |\n", op.title, conns, speedCells(results))
			costRows = append(costRows, fmt.Sprintf("| %s | %d | %s |", op.title, conns, costCells(results)))
		}
	}
	fmt.Println("\n| per request | callers | processor ms | allocations | bytes between nodes | journal syncs | round trips |")
	fmt.Println("| --- | ---: | ---: | ---: | ---: | ---: | ---: |")
	fmt.Println(strings.Join(costRows, "\n"))
	fmt.Println("\nIf the servers or the generator are nearly 100 % busy, their core is the bottleneck. If neither is, the bottleneck is the wait for syncs and for other nodes.")
	return nil
}

// A sideResult holds the results of one side over all rounds.
type sideResult struct {
	rounds
	costs
}

// costPerRequest returns the mean cost of the given kind per request.
func (s sideResult) costPerRequest(kind int) float64 { return s.costs[kind] / float64(s.requests) }

// measureOperation measures one operation over several rounds. In each round, it puts the sides under load one after
// the other.
func (b *bench) measureOperation(ctx context.Context, op operation, conns int, sides []*side) ([]sideResult, error) {
	l := load{Method: op.method, Eventual: op.eventual, Conns: conns, Keys: sharedKeys, ValueSize: b.valueSize, Duration: b.duration}
	for _, s := range sides {
		warmup := s.withTarget(l)
		warmup.Duration = warmupDuration
		if _, err := b.runLoad(ctx, warmup); err != nil {
			return nil, fmt.Errorf("%s: %w", s.name, err)
		}
	}
	results := make([]sideResult, len(sides))
	for range b.rounds {
		for i, s := range sides {
			before, err := s.totalCosts()
			if err != nil {
				return nil, err
			}
			if err := results[i].add(b.runLoad(ctx, s.withTarget(l))); err != nil {
				return nil, fmt.Errorf("%s: %w", s.name, err)
			}
			after, err := s.totalCosts()
			if err != nil {
				return nil, err
			}
			results[i].costs = results[i].plus(after.minus(before))
		}
	}
	return results, nil
}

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
