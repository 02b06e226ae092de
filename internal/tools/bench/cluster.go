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
	title    string
	method   string
	eventual bool
	trips    float64 // mean round trips per request in etcd, derived from its design
}

// operations returns the kinds of request to measure.
//
// The round trips for etcd are derived as follows. Two thirds of the clients talk to a follower, which forwards puts
// and linearizable reads to the leader. Forwarding costs one round trip. The leader then needs one round trip to its
// followers, for a put as well as for a linearizable read. Concurrent reads share that round trip (Raft, section 6.4).
func operations() []operation {
	const handedOn = float64(nodes-1) / nodes
	return []operation{
		{"GET, linearizable", http.MethodGet, false, 1 + handedOn},
		{"GET, eventual", http.MethodGet, true, 0},
		{"POST", http.MethodPost, false, 1 + handedOn},
	}
}

// cluster compares three systems: a three-node estorajed cluster, a three-member etcd cluster, and a minimal HTTP
// server (the bare server). All servers keep running, but only one system (a "side") is under load at a time. Unlike an
// HTTP/1.1 client, etcd's client can multiplex many callers over one connection. So etcd is measured twice: with shared
// connections, and with one connection per caller.
func (b *bench) cluster(ctx context.Context) error {
	alone, etcd, estorajed := &side{name: "bare", metrics: bareMetrics()}, &side{name: "etcd", metrics: etcdMetrics()}, &side{name: "estorajed", metrics: clusterMetrics()}
	for _, s := range []*side{alone, etcd, estorajed} {
		defer s.stop()
	}
	bare, err := b.startBare(ctx, sharedKeys)
	if err != nil {
		return err
	}
	alone.targetSettings.Port, alone.servers = bare.port, []server{{bare.process, bare.metrics}}
	if err := b.startEtcd(ctx, etcd); err != nil {
		return err
	}
	ports, err := harness.FreePorts()
	if err != nil {
		return err
	}
	observers, err := b.startWatch(ctx, ports.API, etcd.targetSettings.Port)
	if err != nil {
		return err
	}
	defer observers.stop()
	if err := b.startCluster(ctx, estorajed, ports, observers.url); err != nil {
		return err
	}
	apart := *etcd
	apart.name, apart.targetSettings.Apart = "etcd, callers apart", true
	if err := b.compareSides(ctx, []*side{alone, etcd, &apart, estorajed}); err != nil {
		return err
	}
	return observers.report()
}

// startCluster starts three nodes with default settings, apart from the flags that form the cluster and any extra flags
// given.
func (b *bench) startCluster(ctx context.Context, s *side, ports harness.Ports, collector string, more ...string) error {
	s.targetSettings = load{Port: ports.API, Hosts: nodes}
	return b.launch(ctx, s, "/_ready", sharedKeys, b.defaultCommand(ports, collector, more...))
}

// defaultCommand returns a function that builds the command line of the i-th node, with default tuning.
func (b *bench) defaultCommand(ports harness.Ports, collector string, more ...string) func(i int, name, dir string) []string {
	return func(i int, name, dir string) []string {
		return append([]string{
			b.binary, "-name=" + name, "-initialCluster=" + initialCluster(ports.EtcdPeer), "-host=" + host(i), "-port=" + strconv.Itoa(ports.API), "-dataPath=" + dir,
			"-peer-port=" + strconv.Itoa(ports.Peer), "-etcd-client-port=" + strconv.Itoa(ports.EtcdClient), "-etcd-peer-port=" + strconv.Itoa(ports.EtcdPeer),
			"-otlp-endpoint=" + collector,
		}, more...)
	}
}

// threeNodes starts a cluster and a 'bench watch' process that collects its metrics and traces. The returned function
// stops both.
func (b *bench) threeNodes(ctx context.Context, name string, flags ...string) (s *side, stop func(), err error) {
	ports, err := harness.FreePorts()
	if err != nil {
		return nil, nil, err
	}
	observers, err := b.startWatch(ctx, ports.API)
	if err != nil {
		return nil, nil, err
	}
	s = &side{name: name, metrics: clusterMetrics()}
	stop = func() {
		s.stop()
		observers.stop()
	}
	if err := b.startCluster(ctx, s, ports, observers.url, flags...); err != nil {
		stop()
		return nil, nil, err
	}
	return s, stop, nil
}

const explanation = `All servers share one core. The load generator runs on a separate core, so that etcd's CPU-heavy client does not slow the servers down. One system is under load at a time.
Every node's metrics are read once a second, and the daemon sends 1 % of its traces to a collector. The scraper and the collector share the generator's core.
etcd is measured with its Go client in two ways. In "etcd", all callers share one connection per member. In "etcd apart", each caller has its own, so
that etcd has as many connections as the other systems. Where a cell has four figures, they are for the bare server, etcd, etcd apart and estorajed.

`

// compareSides measures all operations and prints the tables.
func (b *bench) compareSides(ctx context.Context, sides []*side) error {
	fmt.Print(explanation)
	fmt.Println("| operation | callers | bare req/s | etcd req/s | etcd apart req/s | estorajed req/s | ratio to bare | ratio to etcd | ratio to etcd apart | p50, µs | p99, µs | servers busy, % | generator busy, % |")
	fmt.Println("| --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: |")
	var spent []string
	for _, op := range operations() {
		for _, conns := range b.conns {
			if conns < nodes {
				continue // some nodes would have no connection
			}
			shown, err := b.measureOperation(ctx, op, conns, sides)
			if err != nil {
				return fmt.Errorf("%s, %d connections: %w", op.title, conns, err)
			}
			for i, s := range sides {
				if s.targetSettings.Etcd {
					shown[i].costs[roundTrips] = op.trips * float64(shown[i].requests)
				}
			}
			fmt.Printf("| %s | %d | %s |\n", op.title, conns, speedCells(shown))
			spent = append(spent, fmt.Sprintf("| %s | %d | %s |", op.title, conns, costCells(shown)))
		}
	}
	fmt.Println("\n| per request | callers | processor ms | allocations | bytes between nodes | journal syncs | round trips |")
	fmt.Println("| --- | ---: | ---: | ---: | ---: | ---: | ---: |")
	fmt.Println(strings.Join(spent, "\n"))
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
	l := load{Method: op.method, Eventual: op.eventual, Conns: conns, Keys: sharedKeys, Value: b.value, Length: b.length}
	for _, s := range sides {
		warm := s.withTarget(l)
		warm.Length = warmupDuration
		if _, err := b.load(ctx, warm); err != nil {
			return nil, fmt.Errorf("%s: %w", s.name, err)
		}
	}
	shown := make([]sideResult, len(sides))
	for range b.rounds {
		for i, s := range sides {
			before, err := s.totalCosts()
			if err != nil {
				return nil, err
			}
			if err := shown[i].add(b.load(ctx, s.withTarget(l))); err != nil {
				return nil, fmt.Errorf("%s: %w", s.name, err)
			}
			after, err := s.totalCosts()
			if err != nil {
				return nil, err
			}
			shown[i].costs = shown[i].plus(after.minus(before))
		}
	}
	return shown, nil
}

// speedCells returns the cells of a row in the table of rates and latencies. The last side is compared with each of the
// others.
func speedCells(shown []sideResult) string {
	own := shown[len(shown)-1]
	var cells, ratios []string
	for _, other := range shown {
		cells = append(cells, fmt.Sprintf("%.0f", median(other.rates)))
		perRound := make([]float64, len(own.rates))
		for i := range perRound {
			perRound[i] = own.rates[i] / other.rates[i]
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
		cells = append(cells, each(shown, "%.0f", values))
	}
	return strings.Join(cells, " | ")
}

// costCells returns the cells of a row in the table of costs.
func costCells(shown []sideResult) string {
	var cells []string
	for kind, format := range [kindsOfCost]string{cpuMillis: "%.3f", allocations: "%.0f", bytesBetween: "%.0f", syncs: "%.3f", roundTrips: "%.2f"} {
		cells = append(cells, each(shown, format, func(s sideResult) float64 { return s.costPerRequest(kind) }))
	}
	return strings.Join(cells, " | ")
}

// each returns one cell with the values of all sides. A dash stands for an unknown value.
func each(shown []sideResult, format string, value func(sideResult) float64) string {
	var texts []string
	for _, s := range shown {
		text := "-"
		if v := value(s); !math.IsNaN(v) {
			text = fmt.Sprintf(format, v)
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, ", ")
}
