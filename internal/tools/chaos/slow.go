package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/wan"
)

// slowDown starts a fault that leaves its nodes up, but half broken.
func (t *targets) slowDown(ctx context.Context, f fault) error {
	ns := networkNamespace(f.nodes[0])
	switch f.kind {
	case distant:
		return t.delayPackets(f.nodes[0], 40*time.Millisecond)
	case slowLink:
		const limit = " root tbf rate 16mbit burst 32kb latency 100ms"
		t.undo = append(t.undo, func() error { return runLines("tc qdisc del dev "+ns+" root", "tc -n "+ns+" qdisc del dev eth0 root") })
		return runLines("tc qdisc add dev "+ns+limit, "tc -n "+ns+" qdisc add dev eth0"+limit)
	case largePacketsLost:
		var err error
		for i := range t.members { // a virtual link carries many packets as one, which the firewall would take for a large one
			limit := "ip -n " + networkNamespace(i) + " link set eth0 gso_max_segs "
			t.undo = append(t.undo, func() error { return runLines(limit + "65535") })
			err = errors.Join(err, runLines(limit+"1"))
		}
		for _, link := range linksToCut(fault{kind: isolated, nodes: f.nodes}, len(t.members)) {
			t.undo = append(t.undo, func() error { return runNft(link[1], "flush set ip chaos narrow") })
			err = errors.Join(err, runNft(link[1], "add element ip chaos narrow { "+nodeIP(link[0])+" }"))
		}
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, effectTimeout)
	defer cancel()
	return t.forEachNode(f, func(m *member) error {
		tracer, err := harness.DelaySyncs(ctx, m.PID(), map[faultKind]time.Duration{slowDisk: 2 * time.Second, slowDisks: 800 * time.Millisecond}[f.kind])
		if tracer != nil {
			t.undo = append(t.undo, func() error { tracer.Detach(); return nil })
		}
		return err
	})
}

// speedUp undoes slowDown.
func (t *targets) speedUp() (err error) {
	for _, undo := range slices.Backward(t.undo) {
		err = errors.Join(err, undo())
	}
	t.undo = nil
	return err
}

// delayPackets routes what node i sends to other nodes through this process, and from there to the bridge.
func (t *targets) delayPackets(i int, delay time.Duration) error {
	var devices [2]*os.File
	for n, name := range []string{"detour", "delayed"} {
		device, err := wan.OpenTUN(name)
		if err != nil {
			return err
		}
		devices[n], t.undo = device, append(t.undo, device.Close) // its routes go with the device
	}
	go wan.Carry(devices[0], func(byte) (wan.Link, io.Writer) { return wan.Link{Delay: delay}, devices[1] })
	ns := networkNamespace(i)
	lines := []string{"ip link set delayed up", "ip link set detour netns " + ns, "ip -n " + ns + " link set detour up"}
	for other := range t.members {
		if other != i {
			lines = append(lines, fmt.Sprintf("ip -n %s route add %s dev detour src %s", ns, nodeIP(other), nodeIP(i)))
		}
	}
	return errors.Join(os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0), runLines(lines...))
}

// runLines runs commands whose arguments have no spaces.
func runLines(lines ...string) error {
	for _, line := range lines {
		if err := runCommand(strings.Fields(line)...); err != nil {
			return err
		}
	}
	return nil
}
