package harness

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
)

// A Cluster is a group of daemons that find each other through -initialCluster. They listen on 127.0.0.1, 127.0.0.2 and
// so on, all with the same ports, as the nodes of a real cluster do. Each can be killed, stopped and started
// separately.
type Cluster struct {
	Nodes []*Daemon // node_1, node_2...
}

// NewCluster configures n nodes with free ports, but does not start them. The first node, for example, keeps its data
// in dir/node_1 and its log in dir/node_1.log.
func NewCluster(binary, dir string, n int, flags ...string) (*Cluster, error) {
	ports, err := FreePorts(Hosts(n)...)
	if err != nil {
		return nil, err
	}
	return NewClusterAt(Hosts(n), ports, binary, dir, flags...), nil
}

// NewClusterAt is like NewCluster, but puts one node on each of the given hosts and uses the given ports.
func NewClusterAt(hosts []string, ports Ports, binary, dir string, flags ...string) *Cluster {
	c := &Cluster{}
	initial := InitialCluster(hosts, ports)
	for i, host := range hosts {
		c.Nodes = append(c.Nodes, &Daemon{
			Process:  Process{LogPath: filepath.Join(dir, NodeName(i)+".log")},
			Binary:   binary,
			DataPath: filepath.Join(dir, NodeName(i)),
			Host:     host,
			Ports:    ports,
			Flags:    append([]string{"-name=" + NodeName(i), "-initialCluster=" + initial}, flags...),
		})
	}
	return c
}

// InitialCluster returns the value of -initialCluster for nodes on these hosts.
func InitialCluster(hosts []string, ports Ports) string {
	var list []string
	for i, host := range hosts {
		list = append(list, fmt.Sprintf("%s=http://%s:%d", NodeName(i), host, ports.EtcdPeer))
	}
	return strings.Join(list, ",")
}

// NodeName returns the name of the node at index i. Index 0 is "node_1".
func NodeName(i int) string { return fmt.Sprintf("node_%d", i+1) }

// Hosts returns a loopback address for each of n nodes. Every address in 127.0.0.0/8 refers to this machine.
func Hosts(n int) (list []string) {
	for i := range n {
		list = append(list, fmt.Sprintf("127.0.0.%d", i+1))
	}
	return list
}

// Addresses returns the host:port of each node's API.
func (c *Cluster) Addresses() (list []string) {
	for _, d := range c.Nodes {
		list = append(list, d.Address())
	}
	return list
}

// Start launches all nodes, one after the other, and waits until all are ready. launchOrder lists indexes into c.Nodes;
// if it is nil, the nodes are launched from first to last. Start returns an error as soon as one node fails.
func (c *Cluster) Start(ctx context.Context, launchOrder []int) error {
	for i := range c.Nodes {
		if launchOrder != nil {
			i = launchOrder[i]
		}
		if err := c.Nodes[i].Launch(); err != nil {
			return err
		}
	}
	group, ctx := errgroup.WithContext(ctx)
	for i, d := range c.Nodes {
		group.Go(func() error {
			if err := d.AwaitReady(ctx); err != nil {
				return fmt.Errorf("%s: %w", NodeName(i), err)
			}
			return nil
		})
	}
	return group.Wait()
}

// Stop stops all running nodes at the same time, and returns when they have ended.
func (c *Cluster) Stop(ctx context.Context) error {
	errs := make([]error, len(c.Nodes))
	var wg sync.WaitGroup
	for i, d := range c.Nodes {
		if d.Running() {
			wg.Go(func() { errs[i] = d.Stop(ctx) })
		}
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Kill kills all running nodes.
func (c *Cluster) Kill() {
	for _, d := range c.Nodes {
		d.Kill()
	}
}
