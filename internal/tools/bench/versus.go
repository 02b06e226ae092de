package main

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"golang.org/x/sys/unix"
)

// The columns of the comparison with etcd. Unlike an HTTP/1.1 client, etcd's client can multiplex many callers over one
// connection. So etcd is measured twice: with shared connections, and with one connection per caller.
const (
	bareColumn = iota
	etcdColumn
	etcdApartColumn
	estorajedColumn
	numColumns
)

// A versus is one run of the comparison with etcd.
type versus struct {
	*bench
	workloads []workload
	results   [][numColumns]sideResult // by workload
	nextRange int                      // the last range of key numbers that a load of new keys has used
}

// measureCluster compares three systems: a three-node estorajed cluster, a three-member etcd cluster, and a minimal
// HTTP server (the bare server).
//
// Only one system runs at a time, because even idle servers take processor time, and not equally much. In each
// repetition, each system is started, measured under all workloads, and killed. The order is reversed each time, so a
// drift in the machine's speed favours no system.
func (b *bench) measureCluster(ctx context.Context) error {
	v := &versus{bench: b, workloads: b.workloads()}
	v.workloads = slices.DeleteFunc(v.workloads, func(w workload) bool {
		return !slices.ContainsFunc(strings.Split(b.rows, "|"), func(text string) bool { return strings.Contains(w.String(), text) })
	})
	if len(v.workloads) == 0 {
		return fmt.Errorf("-rows %s: no row of the 'cluster' benchmark has that in its name", b.rows)
	}
	v.results = make([][numColumns]sideResult, len(v.workloads))
	systems := []func(context.Context, int) error{v.measureBare, v.measureEtcd, v.measureEstorajed}
	for repetition := range b.repetitions {
		progress("repetition %d of %d", repetition+1, b.repetitions)
		for _, measure := range systems {
			unix.Sync() // the previous system's writes must not slow this one down
			if err := measure(ctx, repetition); err != nil {
				return err
			}
		}
		slices.Reverse(systems)
	}
	v.print()
	return nil
}

func (v *versus) measureBare(ctx context.Context, _ int) error {
	bare, err := v.startBare(ctx, sharedKeys)
	if err != nil {
		return err
	}
	defer bare.stop()
	s := &side{name: "bare", costSeries: bareMetrics(), targetSettings: load{Port: bare.port}, servers: []server{{bare.process, bare.metricsURL}}}
	for row, w := range v.workloads {
		if w.usual {
			if err := v.measure(ctx, s, row, bareColumn); err != nil {
				return err
			}
		}
	}
	return nil
}

func (v *versus) measureEtcd(ctx context.Context, repetition int) error {
	s := &side{name: fmt.Sprint("etcd-", repetition+1), costSeries: etcdMetrics(), filled: map[int]bool{}}
	defer s.stop()
	if err := v.startEtcd(ctx, s); err != nil {
		return err
	}
	scraper, err := v.startWatch(ctx, s.targetSettings.Port)
	if err != nil {
		return err
	}
	defer scraper.stop()
	apart := *s
	apart.name, apart.targetSettings.SeparateConns = s.name+" apart", true
	for row := range v.workloads {
		if err := v.measure(ctx, s, row, etcdColumn); err != nil {
			return err
		}
		if err := v.measure(ctx, &apart, row, etcdApartColumn); err != nil {
			return err
		}
	}
	return nil
}

// idleCheckpointDelay is how long after its last write a daemon begins a checkpoint. The checkpoint of the initial keys
// must not fall into the measurement of reads.
const idleCheckpointDelay = 5 * time.Second

// measureEstorajed gives each everyday load a cluster of its own. Its many files would slow the next rows down.
func (v *versus) measureEstorajed(ctx context.Context, repetition int) error {
	done := map[setup]bool{}
	for _, w := range v.workloads {
		if done[w.setup] {
			continue
		}
		done[w.setup] = true
		if err := v.measureNodes(ctx, fmt.Sprint("estorajed-", repetition+1, "-", len(done)), w.setup); err != nil {
			return err
		}
	}
	return nil
}

// measureNodes measures the workloads that have this setup.
func (v *versus) measureNodes(ctx context.Context, name string, setup setup) error {
	ports, err := harness.FreePorts()
	if err != nil {
		return err
	}
	collector, err := v.startWatch(ctx, ports.API)
	if err != nil {
		return err
	}
	defer collector.stop()
	s := &side{name: name, costSeries: clusterMetrics(), secured: setup.caddy, filled: map[int]bool{}}
	defer s.stop()
	if err := v.startCluster(ctx, s, ports, collector.url, strings.Fields(setup.cacheFlag)...); err != nil {
		return err
	}
	if setup.caddy {
		if err := v.startCaddy(ctx, s); err != nil {
			return err
		}
	}
	if _, err := s.cpuMillisDuring(ctx, idleCheckpointDelay); err != nil {
		return err
	}
	if _, err := s.settle(ctx); err != nil {
		return err
	}
	for row, w := range v.workloads {
		if w.setup != setup {
			continue
		}
		if err := v.measure(ctx, s, row, estorajedColumn); err != nil {
			return err
		}
	}
	return collector.check()
}

// measure adds one measurement to a cell of the results.
func (v *versus) measure(ctx context.Context, s *side, row, column int) (err error) {
	w, cell := v.workloads[row], &v.results[row][column]
	defer func() {
		if err != nil {
			err = fmt.Errorf("%s, %v: %w", s.name, w, err)
		}
	}()
	if err := v.prepare(ctx, s, w); err != nil {
		return err
	}
	before, err := s.totalCosts()
	if err != nil {
		return err
	}
	if before[cpuMillis], err = s.cpuMillis(); err != nil { // again, so that the reading of metrics does not count
		return err
	}
	r, err := v.runToCompletion(ctx, s, w)
	if err := cell.add(r, err); err != nil {
		return err
	}
	used, err := s.cpuMillis()
	if err != nil {
		return err
	}
	after, err := s.totalCosts()
	if err != nil {
		return err
	}
	after[cpuMillis] = used
	cell.costs = cell.plus(after.minus(before))
	if s.targetSettings.Etcd {
		cell.costs[roundTrips] = w.etcdRoundTrips * float64(cell.requests)
	}
	progress("%s: %v: %.0f req/s", s.name, w, r.rate())
	return nil
}

// prepare writes the keys that a workload reads, and warms the servers up for reading. Writes get no warm-up, because
// its deferred work would count for the measurement.
func (v *versus) prepare(ctx context.Context, s *side, w workload) error {
	if w.method != http.MethodGet {
		return nil
	}
	if w.firstKey >= sharedKeys && !s.filled[w.firstKey] {
		s.filled[w.firstKey] = true
		fill := load{Method: http.MethodPost, Conns: min(optimalConns, w.keys/4), First: w.firstKey, Count: w.keys, ValueSize: w.valueSize}
		if _, err := v.runLoad(ctx, s.withTarget(fill)); err != nil {
			return err
		}
		if _, err := s.settle(ctx); err != nil {
			return err
		}
	}
	w.mixed = false
	_, err := v.runWorkload(ctx, s, w, v.duration/8)
	return err
}

// cycleFactor lengthens the daemon's overwrites. Under steady load it writes each key's file once per checkpoint, and
// checkpoints are about ten seconds apart. A shorter load would be charged too many files per request.
const cycleFactor = 5

// runToCompletion measures a workload. After writes, it waits until the servers are idle. Deferred work counts as time
// of the load, because a short load would otherwise end before the daemon has written any key file.
func (v *versus) runToCompletion(ctx context.Context, s *side, w workload) (result, error) {
	if w.method == http.MethodGet && !w.mixed {
		return v.runWorkload(ctx, s, w, v.duration/2)
	}
	duration := v.duration
	if s.defersWrites && w.defersWork() && w.keys > 0 {
		duration *= cycleFactor
	}
	r, err := v.runWorkload(ctx, s, w, duration)
	if err != nil {
		return r, err
	}
	work, err := s.settle(ctx)
	if w.defersWork() {
		r.Elapsed += work
	}
	return r, err
}

// runWorkload puts a side under a workload. A single caller spends equal time at each node. Otherwise etcd's rate would
// depend on whether the caller's member happens to be the leader.
func (v *versus) runWorkload(ctx context.Context, s *side, w workload, duration time.Duration) (result, error) {
	l := s.withTarget(w.load())
	l.Duration = duration
	if w.keys == 0 {
		v.nextRange = v.nextRange%keyRanges + 1
		l.First = v.nextRange * keysPerRange
	}
	if w.callers > 1 {
		return v.runLoad(ctx, l)
	}
	l.Duration, l.AllLatencies = duration/numNodes, true
	var latencies []time.Duration
	var elapsed, cpu time.Duration
	for l.FirstHost = range numNodes {
		r, err := v.runLoad(ctx, l)
		if err != nil {
			return result{}, err
		}
		latencies, elapsed, cpu = append(latencies, r.All...), elapsed+r.Elapsed, cpu+time.Duration(r.Busy*float64(r.Elapsed))
	}
	return summarize(latencies, elapsed, cpu), nil
}

const versusIntro = `Each system runs alone, with all its servers on one core. The load generator, Caddy, the scraper of metrics and the collector of traces share another core.
In "etcd", all callers share one connection per member. In "etcd apart", each caller has its own. etcd never has TLS or a balancer. Each figure is the median of %d repetitions with new clusters.
A cell with several figures has one for each system, in the order of the columns of rates.

`

// print prints the rates of the usual workloads, the rates of the others, and the costs of all.
func (v *versus) print() {
	const details = "p50, µs | p99, µs | servers busy, % | generator busy, %"
	var usual, others, costRows []string
	for row, w := range v.workloads {
		cells := v.results[row][:]
		if w.usual {
			usual = append(usual, fmt.Sprintf("| %s | %d | %s |", w.title, w.callers, speedCells(cells)))
		} else {
			others = append(others, fmt.Sprintf("| %s | %d | %s |", w.title, w.callers, speedCells(cells[etcdColumn:])))
		}
		costRows = append(costRows, fmt.Sprintf("| %s | %d | %s |", w.title, w.callers, costCells(cells[etcdColumn:])))
	}
	fmt.Printf(versusIntro, v.repetitions)
	printTable("operation | callers | bare req/s | etcd req/s | etcd apart req/s | estorajed req/s | ratio to bare | ratio to etcd | ratio to etcd apart | "+details, usual)
	printTable("operation | callers | etcd req/s | etcd apart req/s | estorajed req/s | ratio to etcd | ratio to etcd apart | "+details, others)
	printTable("per request: etcd, etcd apart, estorajed | callers | processor ms | allocations | bytes between nodes | journal syncs | round trips", costRows)
	fmt.Println("If the servers or the generator are nearly 100 % busy, their core is the bottleneck. If neither is, the bottleneck is the wait for syncs and for other nodes.")
}

func printTable(header string, rows []string) {
	if len(rows) == 0 {
		return
	}
	fmt.Printf("| %s |\n| --- |%s\n%s\n\n", header, strings.Repeat(" ---: |", strings.Count(header, "|")), strings.Join(rows, "\n"))
}
