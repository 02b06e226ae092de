// Command devcluster runs three nodes and a balancer on this machine, for `make cluster`. It prints examples to try,
// and stops everything on Ctrl-C.
//
// Each node has its own loopback address and uses the default ports, as if it ran on its own machine. If a node is
// killed, the others keep running, and the program prints the command that restarts the killed node.
//
// A Mac has only one loopback address. There the nodes share 127.0.0.1, and each has its own ports.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

const (
	nodes        = 3
	startTimeout = time.Minute
	stopTimeout  = time.Minute // a stopping node drains requests for 3 s, then flushes its pending writes
)

func main() {
	runtime.LockOSThread() // child processes are killed when the thread that started them ends
	ctx, stop := signal.NotifyContext(context.Background(), stopSignals()...)
	err := run(ctx, os.Args[1:], os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "cluster:", err)
		os.Exit(1)
	}
}

// stopSignals returns the signals that stop the cluster. They include the hangup of the terminal, because only Linux
// ends the children of a program that has died.
func stopSignals() []os.Signal {
	if signal.Ignored(syscall.SIGHUP) { // under nohup
		return []os.Signal{os.Interrupt, syscall.SIGTERM}
	}
	return []os.Signal{os.Interrupt, syscall.SIGTERM, syscall.SIGHUP}
}

// run parses args, starts the nodes and the balancer, and stops them before it returns.
func run(ctx context.Context, args []string, out io.Writer) error {
	flags := flag.NewFlagSet("devcluster", flag.ContinueOnError)
	daemon := flags.String("daemon", "bin/estorajed", "the daemon's binary")
	caddy := flags.String("caddy", "bin/caddy", "Caddy's binary")
	caddyfile := flags.String("caddyfile", "packaging/Caddyfile", "the balancer's configuration")
	dataDir := flags.String("data", "data-cluster", "folder for all data and logs")
	oldDataDir := flags.String("former", "", "old data folder; if it exists, it is moved to -data")
	moveOnly := flags.Bool("move-only", false, "move the -former folder to -data, then exit")
	firstAddr := flags.String("first", "127.0.0.1", "address of the first node of a new cluster; the other nodes get consecutive addresses; with 'shared', or if this machine lacks them, all use 127.0.0.1 and add 10, 20 and 30 to the ports")
	var ports harness.Ports
	flags.IntVar(&ports.API, "port", 8000, "each node's port for clients")
	flags.IntVar(&ports.Peer, "peer-port", 9000, "each node's port for the other nodes")
	flags.IntVar(&ports.EtcdClient, "etcd-client-port", 2379, "each node's port for clients of etcd")
	flags.IntVar(&ports.EtcdPeer, "etcd-peer-port", 2380, "each node's port for other members of etcd")
	balancerPort := flags.Int("balancer-port", 8080, "the balancer's port")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if *oldDataDir != "" {
		if err := moveDataDir(*oldDataDir, *dataDir); err != nil {
			return err
		}
	}
	if *moveOnly {
		return nil
	}
	if err := os.MkdirAll(*dataDir, 0o700); err != nil {
		return err
	}
	hosts, err := nodeAddresses(*dataDir, *firstAddr, isLocalAddress)
	if err != nil {
		return err
	}
	cluster := newCluster(hosts, ports, *daemon, *dataDir)
	if err := checkPorts(ctx, cluster, *balancerPort); err != nil {
		return err
	}
	balancer, err := harness.NewBalancer(*caddy, *caddyfile, filepath.Join(*dataDir, "caddy"), *balancerPort, cluster.Addresses()...)
	if err != nil {
		return err
	}
	e := &environment{cluster, balancer, out}
	err = e.start(ctx)
	if err == nil {
		e.printExamples()
		err = e.watch(ctx)
	}
	if ctx.Err() != nil {
		err = nil // errors after Ctrl-C do not matter
	}
	return errors.Join(err, e.stop())
}

// An environment is the cluster and its balancer.
type environment struct {
	cluster  *harness.Cluster
	balancer *harness.Balancer
	out      io.Writer
}

func (e *environment) start(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	fmt.Fprintln(e.out, "starting three nodes and Caddy...")
	if err := e.cluster.Start(ctx, nil); err != nil {
		return err
	}
	return e.balancer.Start(ctx)
}

// printExamples prints commands to try.
func (e *environment) printExamples() {
	first, second := e.cluster.Nodes[0], e.cluster.Nodes[1]
	fmt.Fprintf(e.out, `
Three nodes form one store, behind Caddy on %[1]s. Try:

  curl -X POST -d 'hello' http://%[1]s/greeting
  curl http://%[1]s/greeting                       # any node answers for any key:
`, e.balancer.Address())
	for _, d := range e.cluster.Nodes {
		fmt.Fprintf(e.out, "  curl http://%s/greeting\n", d.Address())
	}
	fmt.Fprintf(e.out, `  curl http://%[1]s/_nodes/greeting             # where a key is kept
  curl http://%[1]s/_cluster_status             # state of the nodes; metrics are at http://%[1]s/metrics

Kill a node and continue to read and write. The cluster keeps working with one node down:

`, first.Address())
	for i, d := range e.cluster.Nodes {
		fmt.Fprintf(e.out, "  kill -9 %-8d # %s; its log is %s\n", d.PID(), harness.NodeName(i), d.LogPath)
	}
	fmt.Fprintf(e.out, `
  curl -i http://%[1]s/greeting                    # one of the remaining nodes

See the cluster and its keys in a browser, at any node: http://%[1]s/_ui/

Ctrl-C stops everything; the data stays.

`, second.Address())
}

// watch returns when ctx ends, when Caddy exits, or when all nodes have exited.
func (e *environment) watch(ctx context.Context) error {
	exited := make(chan int)
	for i, d := range e.cluster.Nodes {
		go func() {
			select {
			case <-d.Ended():
				exited <- i
			case <-ctx.Done():
			}
		}()
	}
	for range e.cluster.Nodes {
		select {
		case <-ctx.Done():
			return nil
		case <-e.balancer.Ended():
			return fmt.Errorf("caddy has exited:\n%s", e.balancer.LogTail())
		case i := <-exited:
			e.reportExit(i)
		}
	}
	return errors.New("all nodes have exited")
}

// reportExit prints that a node has exited, and how to restart it.
func (e *environment) reportExit(i int) {
	d := e.cluster.Nodes[i]
	code, err := d.Wait(context.Background()) // does not block: the node has exited
	cause := fmt.Sprintf("with exit code %d, see %s", code, d.LogPath)
	if code < 0 && err == nil {
		cause = "by a signal"
	}
	fmt.Fprintf(e.out, "%s has exited %s. To restart it, run this in another terminal:\n\n  %s\n\n", harness.NodeName(i), cause, strings.Join(d.Args(), " "))
}

// stop stops the balancer first, so that it sends no request to a node that is gone. A second signal kills all
// processes at once.
func (e *environment) stop() error {
	defer e.cluster.Kill()
	defer e.balancer.Kill()
	ctx, release := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer release()
	fmt.Fprintln(e.out, "\nstopping; the nodes need a few seconds to drain their requests...")
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	var err error
	if e.balancer.Running() {
		err = e.balancer.Stop(ctx)
	}
	return errors.Join(err, e.cluster.Stop(ctx))
}
