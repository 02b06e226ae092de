package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// A fault without an effect proves nothing. So before this tool ends a fault, it checks that the fault has taken
// effect. A missing effect counts as a failure of this tool, not of the product.

const (
	effectTimeout  = 30 * time.Second // how long to wait for a fault's effect; lost packets take several probes
	clockTolerance = time.Minute      // how far a node's clock may be from the expected time
)

// checkEffect returns an error if a fault of the step has no visible effect.
func (t *targets) checkEffect(ctx context.Context, s step, f fault) error {
	ctx, cancel := context.WithTimeout(ctx, effectTimeout)
	defer cancel()
	first := t.firstNode(f)
	switch f.kind {
	case isolated, inboundCut, outboundCut, linkCut, oneWayCut, split, allIsolated:
		for _, link := range linksToCut(f, len(t.members)) {
			if s.stops(link[0]) {
				continue // it sends no packets
			}
			if err := poll.Await(ctx, func() error { return checkDropped(link[0], link[1]) }); err != nil {
				return err
			}
		}
	case distant:
		return poll.Await(ctx, func() error { return first.checkDistant(ctx) })
	case largePacketsLost:
		return poll.Await(ctx, func() error {
			return first.checkResponse(ctx, "_ready", http.StatusOK, "large packets")
		})
	case diskFull:
		return poll.Await(ctx, func() error { return first.checkResponse(ctx, "metrics", http.StatusOK, "\nestorajed_disk_full 1\n") })
	case syncFailed:
		return poll.Await(ctx, func() error { return first.checkResponse(ctx, "_ready", http.StatusServiceUnavailable, "sync") })
	case skewed, restartedWithSkew:
		return poll.Await(ctx, func() error { return first.checkClock(ctx, time.Now().Add(f.skew)) })
	case balancerKilled:
		if t.balancer.Running() {
			return errors.New("the balancer is still running")
		}
	}
	return nil
}

// droppedPacketsRE matches the count of dropped packets in the output of nft.
var droppedPacketsRE = regexp.MustCompile(`counter packets ([0-9]+)`)

// checkDropped returns nil if packets from one node to another were dropped since their link was cut.
func checkDropped(from, to int) error {
	out, err := exec.Command("nsenter", append(nsenterPrefix(to)[1:], "nft", "list", "set", "ip", "chaos", "deaf")...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("nft: %w: %s", err, out)
	}
	_, rest, found := strings.Cut(string(out), nodeIP(from)+" counter")
	match := droppedPacketsRE.FindStringSubmatch("counter" + rest)
	if !found || len(match) < 2 {
		return fmt.Errorf("node %d has no rule to drop packets from node %d: %s", to+1, from+1, out)
	}
	if n, err := strconv.Atoi(match[1]); err != nil || n == 0 {
		return fmt.Errorf("node %d has dropped no packet from node %d since the link was cut", to+1, from+1)
	}
	return nil
}

// checkResponse returns nil if the node answers a GET of path with the given status and a body that contains substr.
func (m *member) checkResponse(ctx context.Context, path string, status int, substr string) error {
	got, err := m.client.Get(ctx, path)
	if err == nil && (got.Status != status || !strings.Contains(string(got.Body), substr)) {
		err = fmt.Errorf("/%s of %s returned status %d; want status %d and a body that contains %q", path, m, got.Status, status, substr)
	}
	return err
}

// distantRE matches a round trip of 30 ms or more in a node's metrics.
var distantRE = regexp.MustCompile(`estorajed_peer_round_trip_seconds\S+ 0\.(0[3-9]|[1-9])`)

func (m *member) checkDistant(ctx context.Context) error {
	got, err := m.client.Get(ctx, "metrics")
	if err == nil && !distantRE.Match(got.Body) {
		err = fmt.Errorf("%s measures no delay", m)
	}
	return err
}

// checkClock returns nil if a node's clock is close to wantTime.
func (m *member) checkClock(ctx context.Context, wantTime time.Time) error {
	resp, err := m.client.Get(ctx, "_health")
	if err != nil {
		return err
	}
	nodeTime, err := http.ParseTime(resp.Header.Get("Date"))
	if err != nil {
		return errors.New(m.String() + " sent no valid Date header")
	}
	if off := nodeTime.Sub(wantTime); off.Abs() > clockTolerance {
		return fmt.Errorf("the clock of %s shows %v, want %v", m, nodeTime, wantTime.UTC())
	}
	return nil
}
