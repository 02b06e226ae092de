package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/testing/freeport"
	"github.com/estorajed/estorajed/internal/testing/harness"
)

// This benchmark measures latency while partitions move, in a large cluster (many keys) and a small one (few keys).
const (
	hotKeys          = 200    // keys that receive requests; the small cluster has only these
	largeClusterKeys = 10_000 // keys in the large cluster
	moveTimeout      = 10 * time.Minute
)

// loadMethods lists the methods of a mixed load, in order. Reads come last, so the copies can be compared afterwards.
const loadMethods = http.MethodPost + " " + http.MethodGet

// A mover is a cluster of three nodes for this benchmark. A fourth node joins it and leaves again.
type mover struct {
	*side
	*bench
	admin       string                                 // the -admin-port flag, with its value
	joinCommand func(i int, name, dir string) []string // command line of a node that joins
}

// An event is something that happens to the fourth node.
type event struct {
	title     string
	begin     func(mover, context.Context) error
	checkDone func(mover) error
}

func events() []event {
	return []event{
		{"a node joins", mover.join, mover.checkJoined},
		{"it is removed", mover.remove, mover.checkRemoved},
	}
}

// measureMoves measures client latency while partitions move. A cluster with many keys is compared with one that has
// almost nothing to move. Starting the fourth node slows both clusters alike, so the remaining difference is the cost
// of copying keys.
func (b *bench) measureMoves(ctx context.Context) error {
	var movers []mover
	for _, keys := range []int{largeClusterKeys, hotKeys} {
		m, stop, err := b.mover(ctx, keys)
		if err != nil {
			return err
		}
		defer stop()
		movers = append(movers, m)
	}
	fmt.Printf("%d connections send requests to the first three nodes, alternating between GET and POST. The small cluster has %d keys, and the large one has %d. Each event in the table happens to a fourth node. The load on the large cluster lasts until the event is over. The load on the small one lasts at least as long.\n\n", lightConns, hotKeys, largeClusterKeys)
	fmt.Println("| event | operation | p99 with nothing to move, ms | p99, ms | ratio | time, s |")
	fmt.Println("| --- | --- | ---: | ---: | ---: | ---: |")
	type row struct{ small, large, ratios, took []float64 }
	rows := map[string]*row{}
	for range b.rounds {
		for _, e := range events() {
			large, took, err := movers[0].measureEvent(ctx, e, 0)
			if err != nil {
				return err
			}
			small, _, err := movers[1].measureEvent(ctx, e, took)
			if err != nil {
				return err
			}
			for method, p99 := range large {
				name := e.title + " | " + method
				if rows[name] == nil {
					rows[name] = &row{}
				}
				r := rows[name]
				r.small, r.large, r.ratios, r.took = append(r.small, small[method]), append(r.large, p99), append(r.ratios, p99/small[method]), append(r.took, took.Seconds())
			}
		}
	}
	for _, e := range events() {
		for method := range strings.FieldsSeq(loadMethods) {
			name := e.title + " | " + method
			r := rows[name]
			fmt.Printf("| %s | %.1f | %.1f | %.2f | %.0f |\n", name, median(r.small), median(r.large), median(r.ratios), median(r.took))
		}
	}
	return nil
}

// mover starts a cluster with the given number of keys.
func (b *bench) mover(ctx context.Context, keys int) (m mover, stop func(), err error) {
	ports, err := harness.FreePorts(harness.Hosts(numNodes + 1)...)
	if err != nil {
		return mover{}, nil, err
	}
	admin, err := freeport.Free(1, harness.Hosts(numNodes+1)...)
	if err != nil {
		return mover{}, nil, err
	}
	collector, err := b.startWatch(ctx, ports.API)
	if err != nil {
		return mover{}, nil, err
	}
	m = mover{side: &side{name: fmt.Sprint("moves-", keys), targetSettings: load{Port: ports.API, Hosts: numNodes}}, bench: b, admin: "-admin-port=" + strconv.Itoa(admin[0])}
	stop = func() {
		m.stop()
		collector.stop()
	}
	m.joinCommand = func(i int, name, dir string) []string {
		members := fmt.Sprintf("%s=%s,%s=%s", nodeName(0), nodeURL(0, ports.EtcdPeer), name, nodeURL(i, ports.EtcdPeer))
		return b.defaultCommand(ports, collector.url, m.admin, "-add", "-initialCluster="+members)(i, name, dir)
	}
	if err := b.launch(ctx, m.side, "/_ready", keys, b.defaultCommand(ports, collector.url, m.admin, "-partitions=64")); err != nil {
		stop()
		return mover{}, nil, err
	}
	return m, stop, nil
}

// measureEvent starts an event and puts the cluster under load. The load lasts until the event is over and minDuration
// has passed. It returns the p99 of each method in ms, and how long the load lasted.
func (m mover) measureEvent(ctx context.Context, e event, minDuration time.Duration) (p99s map[string]float64, took time.Duration, err error) {
	began, byMethod := time.Now(), latencies{}
	if err := e.begin(m, ctx); err != nil { // without the timeout, whose end would kill the fourth node
		return nil, 0, fmt.Errorf("%s: %w", e.title, err)
	}
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	l := m.withTarget(load{Conns: lightConns, Keys: hotKeys, ValueSize: m.valueSize, Duration: m.duration})
	for busy := true; busy || time.Since(began) < minDuration; busy = busy && e.checkDone(m) != nil {
		if err := m.runMethods(ctx, l, byMethod); err != nil {
			return nil, 0, fmt.Errorf("%s: %w", e.title, err)
		}
	}
	p99s = map[string]float64{}
	for method := range byMethod {
		p99s[method] = byMethod.p99(method)
	}
	return p99s, time.Since(began), nil
}

// latencies collects the latencies of several loads, by method.
type latencies map[string][]time.Duration

// p99 returns the p99 of a method, in ms.
func (l latencies) p99(method string) float64 {
	slices.Sort(l[method])
	return millis(percentile(l[method], 0.99))
}

// runMethods runs l once with each of loadMethods, and adds the latencies to into.
func (b *bench) runMethods(ctx context.Context, l load, into latencies) error {
	for method := range strings.FieldsSeq(loadMethods) {
		l.Method, l.AllLatencies = method, true
		r, err := b.runLoad(ctx, l)
		if err != nil {
			return err
		}
		into[method] = append(into[method], r.All...)
	}
	return nil
}

// join starts the fourth node with an empty directory.
func (m mover) join(ctx context.Context) error {
	dir := filepath.Join(m.dir, m.name+"-joining")
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	p, err := m.spawn(ctx, serverCore, dir+".log", m.joinCommand(numNodes, nodeName(numNodes), dir)...)
	if err == nil {
		m.servers = append(m.servers, server{p, ""})
	}
	return err
}

// remove asks the cluster to remove the fourth node, which then exits by itself.
func (m mover) remove(ctx context.Context) error {
	p, err := m.spawn(ctx, generatorCore, filepath.Join(m.dir, m.name+"-removing.log"), m.binary, "remove", nodeName(numNodes), m.admin,
		"-port="+strconv.Itoa(m.targetSettings.Port))
	if err != nil {
		return err
	}
	return p.cmd.Wait()
}

// checkJoined returns nil once the fourth node holds its share of the partitions.
func (m mover) checkJoined() error {
	return m.checkRebalanced(func(_, partitions int) bool { return partitions > 0 })
}

func (m mover) checkRemoved() error {
	if err := m.checkRebalanced(func(id, _ int) bool { return id == 0 }); err != nil {
		return err
	}
	m.servers[numNodes].stop()
	m.servers = m.servers[:numNodes]
	return nil
}

// checkRebalanced returns nil if all partitions have moved and checkNode returns true. checkNode gets the fourth node's
// ID and its number of partitions. The ID is 0 if the cluster has no fourth node.
func (m mover) checkRebalanced(checkNode func(id, partitions int) bool) error {
	s, err := m.status(0)
	if err != nil || s.Rebalance == nil {
		return cmp.Or(err, errors.New(s.Waiting))
	}
	id, partitions := 0, 0
	for _, member := range s.Members {
		if member.Name == nodeName(numNodes) {
			id, partitions = int(member.ID), member.Partitions
		}
	}
	if s.Rebalance.Left > 0 || !checkNode(id, partitions) {
		return fmt.Errorf("rebalancing is not finished: %d partitions have yet to move, and %s holds %d partitions", s.Rebalance.Left, nodeName(numNodes), partitions)
	}
	return nil
}
