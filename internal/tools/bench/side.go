package main

import (
	"context"
	"fmt"
	"math"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// numNodes is the number of servers in a cluster.
const numNodes = 3

func nodeName(i int) string { return fmt.Sprintf("node_%d", 1+i) }

// nodeHost is the address of the i-th node, counting from 0.
func nodeHost(i int) string { return fmt.Sprintf("127.0.0.%d", 1+i) }

// nodeURL returns the URL of the i-th node, without a path.
func nodeURL(i, port int) string {
	return "http://" + net.JoinHostPort(nodeHost(i), strconv.Itoa(port))
}

// initialCluster names all nodes and their etcd peer URLs, in the syntax that etcd and the daemon share.
func initialCluster(port int) string {
	var members []string
	for i := range numNodes {
		members = append(members, nodeName(i)+"="+nodeURL(i, port))
	}
	return strings.Join(members, ",")
}

// A side is one of the systems in a comparison. It holds the servers, the settings for sending them requests, and the
// metrics that report their resource use ("costs").
type side struct {
	name           string
	targetSettings load                   // how to reach the servers; side.withTarget copies this into each load
	costSeries     [numCostKinds][]series // the metrics to add up for each kind of cost
	servers        []server
	filled         map[int]bool                           // the ranges of keys that were written for reads, by their first key
	secured        bool                                   // startCluster gives the nodes TLS and a token
	balancer       *process                               // if not nil, the loads go through it
	defersWrites   bool                                   // the servers write key files only when they are idle or have many to write
	command        func(i int, name, dir string) []string // returns the command that starts the i-th server
}

// A server is one process of a side.
type server struct {
	*process
	metricsURL string
}

// A series selects a metric by name and label. Each cost is the sum of one or more series.
type series struct{ name, label string }

// The kinds of cost. The kernel reports processor time; the servers' own metrics report the others.
const (
	cpuMillis = iota
	allocations
	peerBytes  // bytes sent from node to node
	syncs      // syncs of the write-ahead log
	roundTrips // round trips between nodes, to reach a quorum or to forward a request
	numCostKinds
)

// etcdMetrics returns the series that report etcd's costs. No series reports round trips: operations() derives their
// number from etcd's design.
func etcdMetrics() [numCostKinds][]series {
	return [numCostKinds][]series{
		allocations: {{mallocsMetric, ""}},
		peerBytes:   {{"etcd_network_peer_sent_bytes_total", ""}},
		syncs:       {{"etcd_disk_wal_fsync_duration_seconds_count", ""}},
	}
}

func clusterMetrics() [numCostKinds][]series {
	return [numCostKinds][]series{
		allocations: {{mallocsMetric, ""}},
		peerBytes:   {{"estorajed_peer_bytes_total", `direction="out"`}},
		syncs:       {{"estorajed_journal_syncs_total", `result="ok"`}},
		roundTrips:  {{"estorajed_coordinator_quorum_duration_seconds_count", ""}, {"estorajed_coordinator_forwards_total", ""}},
	}
}

func bareMetrics() [numCostKinds][]series {
	return [numCostKinds][]series{allocations: {{mallocsMetric, ""}}}
}

// launch starts all nodes of a side, waits until each serves, and writes the given number of keys. The callback returns
// the command line of the i-th node.
func (b *bench) launch(ctx context.Context, s *side, readyPath string, keys int, command func(i int, name, dir string) []string) error {
	if err := b.startServers(ctx, s, readyPath, command); err != nil {
		return err
	}
	if _, err := b.runLoad(ctx, s.withTarget(load{Method: http.MethodPost, Conns: fillConns, Count: keys, ValueSize: b.valueSize})); err != nil {
		return fmt.Errorf("write the initial keys to %s: %w", s.name, err)
	}
	_, err := s.settle(ctx)
	return err
}

// startServers is like launch, but writes no keys.
func (b *bench) startServers(ctx context.Context, s *side, readyPath string, command func(i int, name, dir string) []string) error {
	s.command, s.defersWrites = command, !s.targetSettings.Etcd
	for i := range numNodes {
		dir := b.nodeDir(s, i)
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
		p, err := b.spawn(ctx, serverCore, dir+".log", command(i, nodeName(i), dir)...)
		if err != nil {
			return err
		}
		s.servers = append(s.servers, server{p, nodeURL(i, s.targetSettings.Port) + "/metrics"})
	}
	for i, server := range s.servers {
		if err := server.awaitServing(ctx, nodeURL(i, s.targetSettings.Port)+readyPath); err != nil {
			return err
		}
	}
	return nil
}

// nodeDir returns the data directory of the i-th node of a side.
func (b *bench) nodeDir(s *side, i int) string {
	return filepath.Join(b.dir, fmt.Sprintf("%s-%d", s.name, 1+i))
}

// stop ends all servers that were started.
func (s *side) stop() {
	if s.balancer != nil {
		s.balancer.stop()
	}
	for _, server := range s.servers {
		server.stop()
	}
}

// withTarget returns l with this side's servers as its target.
func (s *side) withTarget(l load) load {
	l.Port, l.Hosts, l.Etcd, l.SeparateConns = s.targetSettings.Port, s.targetSettings.Hosts, s.targetSettings.Etcd, s.targetSettings.SeparateConns
	l.Plain, l.CA, l.Token = s.targetSettings.Plain, s.targetSettings.CA, s.targetSettings.Token
	return l
}

// costs holds the resource use of one or more servers, indexed by kind of cost. NaN stands for an unknown cost.
type costs [numCostKinds]float64

// minus returns the difference between c and an earlier reading, prev.
func (c costs) minus(prev costs) costs {
	for kind := range c {
		c[kind] -= prev[kind]
	}
	return c
}

// plus adds up costs.
func (c costs) plus(other costs) costs {
	for kind := range c {
		c[kind] += other[kind]
	}
	return c
}

// totalCosts returns the total costs of the side's servers since they started.
func (s *side) totalCosts() (costs, error) {
	var sum costs
	for _, server := range s.servers {
		text, err := scrape(server.metricsURL)
		if err != nil {
			return costs{}, err
		}
		serverCosts, err := s.parseCosts(text)
		if err != nil {
			return costs{}, err
		}
		if serverCosts[cpuMillis], err = server.cpuMillis(); err != nil {
			return costs{}, err
		}
		sum = sum.plus(serverCosts)
	}
	return sum, nil
}

// parseCosts reads a server's costs from its metrics. A cost is NaN if any of its series is missing.
func (s *side) parseCosts(text string) (c costs, err error) {
	for kind, parts := range s.costSeries {
		if len(parts) == 0 {
			c[kind] = math.NaN()
		}
		for _, part := range parts {
			v, found, err := sumSeries(text, part.name, part.label)
			switch {
			case err != nil:
				return costs{}, err
			case !found:
				v = math.NaN()
			}
			c[kind] += v
		}
	}
	return c, nil
}
