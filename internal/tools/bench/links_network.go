package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/estorajed/estorajed/internal/testing/wan"
)

// A layout places nodes at three sites in turn. The client stands at the first site.
type layout struct {
	name      string
	nodes     int
	near, far wan.Link // between the first two sites, and to the third
}

func layouts() []layout {
	zone, region := wan.Link{Delay: time.Millisecond, Rate: 1e9}, wan.Link{Delay: 20 * time.Millisecond, Rate: 1e9}
	return []layout{
		{"zones, 2 ms apart", 3, zone, zone},
		{"the third node 40 ms away", 3, zone, region},
		{"the third node at 50 Mbit/s", 3, zone, wan.Link{Delay: zone.Delay, Rate: 50e6}},
		{"three sites, 40 ms apart", 3, region, region},
		{"six nodes at three sites, 40 ms apart", 6, region, region},
	}
}

// Hosts are numbered by the last byte of their address. Node i is host i+1.
const (
	clientHost = 100
	sinkPort   = 7000
)

func siteOf(host byte) int        { return int(host-1) % 3 }
func linkAddress(host int) string { return "10.61.0." + strconv.Itoa(host) }

func (l layout) link(a, b byte) wan.Link {
	switch {
	case siteOf(a) == siteOf(b):
		return wan.Link{}
	case siteOf(a) == 2 || siteOf(b) == 2:
		return l.far
	}
	return l.near
}

// A network has a namespace for each node of a layout. This process is the client, and carries all packets.
type network struct {
	devices [256]*os.File
	sinks   []*exec.Cmd // each holds a namespace
}

// serveSink implements 'bench sink'. It discards uploads, and so shows what plain TCP can do.
func serveSink([]string) error {
	return http.ListenAndServe(fmt.Sprint(":", sinkPort), http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) }))
}

// build sets the network up. The caller closes it, also after an error.
func (n *network) build(ctx context.Context, l layout, self string) error {
	if err := n.addHost(ctx, clientHost, os.Getpid()); err != nil {
		return err
	}
	for i := range l.nodes {
		sink := exec.Command(self, "sink")
		sink.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
		if err := sink.Start(); err != nil {
			return err
		}
		n.sinks = append(n.sinks, sink)
		if err := n.addHost(ctx, i+1, sink.Process.Pid); err != nil {
			return err
		}
	}
	for from, device := range n.devices {
		if device != nil {
			go wan.Carry(device, func(to byte) (wan.Link, io.Writer) {
				if n.devices[to] == nil {
					return wan.Link{}, nil
				}
				return l.link(byte(from), to), n.devices[to]
			})
		}
	}
	return nil
}

// addHost gives the namespace of a process its device. Jumbo frames keep this process from being the bottleneck.
func (n *network) addHost(ctx context.Context, host, pid int) (err error) {
	name := fmt.Sprint("host", host)
	if n.devices[host], err = wan.OpenTUN(name); err != nil {
		return err
	}
	const script = `ip link set "$1" netns "$2" && printf '%s\n' 'link set lo up' "address add $3/24 dev $1" "link set $1 up mtu 9000 txqueuelen 5000" | nsenter -n -t "$2" ip -batch -`
	if out, err := exec.CommandContext(ctx, "sh", "-c", script, "sh", name, strconv.Itoa(pid), linkAddress(host)).CombinedOutput(); err != nil {
		return fmt.Errorf("set up %s: %w: %s", name, err, out)
	}
	return nil
}

// enter returns the command prefix that runs a program on node i.
func (n *network) enter(i int) []string {
	return []string{"nsenter", "--net=" + filepath.Join("/proc", strconv.Itoa(n.sinks[i].Process.Pid), "ns/net")}
}

func (n *network) close() (err error) {
	for _, sink := range n.sinks {
		err = errors.Join(err, sink.Process.Kill())
		_ = sink.Wait() // always fails for a killed process
	}
	for _, device := range n.devices {
		if device != nil {
			err = errors.Join(err, device.Close())
		}
	}
	return err
}
