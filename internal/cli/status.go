package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/api/apitypes"
)

// An overview is a cluster as one node sees it, together with what each of the other nodes says about itself.
type overview struct {
	apitypes.Status
	Members []nodeRow `json:"members"`

	nodesByTokenDigest map[string][]string // hash of a token file ("" for no file) -> names of the nodes that use it
}

// A nodeRow is one node of an overview.
type nodeRow struct {
	apitypes.Member
	Rate       float64 `json:"requests_per_second"`
	Missed     int     `json:"missed_keys"` // keys whose writes this node missed; the highest count that a peer reports
	CatchingUp bool    `json:"catching_up"`

	fetchedAt time.Time // when Requests was sampled
}

const watchInterval = 2 * time.Second

// status prints an overview. With -watch, it prints a new one periodically.
func status(ctx context.Context, in *invocation) error {
	stdout, watch, asJSON := in.stdout, in.args.On("watch"), in.args.On("json")
	t, err := findTarget(in)
	if err != nil {
		return err
	}
	prev, err := fetchOverview(ctx, t, nil)
	if err != nil {
		return unlessInterrupted(ctx, err)
	}
	clearScreen := watch && isTerminal(stdout)
	for pause := time.Second; ; pause = watchInterval {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause): // wait, because request rates are computed from two samples
		}
		current, err := fetchOverview(ctx, t, prev)
		if err != nil {
			return unlessInterrupted(ctx, err)
		}
		if clearScreen {
			fmt.Fprint(stdout, "\x1b[H\x1b[2J")
		}
		if asJSON {
			err = writeJSON(stdout, current)
		} else {
			err = current.write(stdout)
		}
		if err != nil || !watch {
			return err
		}
		if !clearScreen && !asJSON {
			fmt.Fprintln(stdout)
		}
		prev = current
	}
}

// fetchOverview asks a node for the cluster's status. It then asks the remaining members for their own status, skipping
// those that are down. Request rates are computed since prev, the previous overview, which may be nil.
func fetchOverview(ctx context.Context, t *target, prev *overview) (*overview, error) {
	own, err := t.node.Status(ctx)
	if err != nil {
		return nil, err
	}
	o := &overview{Status: own}
	statuses := make([]apitypes.Status, len(o.Status.Members))
	var wg sync.WaitGroup
	for i, m := range o.Status.Members {
		o.Members = append(o.Members, nodeRow{Member: m, fetchedAt: time.Now()})
		switch {
		case m.Name == o.Node:
			statuses[i] = o.Status
		case m.State != "down":
			member := t.member(m.Node)
			wg.Go(func() { statuses[i], _ = member.Status(ctx) }) // on an error, that node's details are left out
		}
	}
	wg.Wait()
	for i := range o.Members {
		o.Members[i].addSelfReport(statuses[i])
	}
	slices.SortFunc(o.Members, func(a, b nodeRow) int { return strings.Compare(a.Name, b.Name) })
	o.nodesByTokenDigest = map[string][]string{}
	haveConnectedDecider := false
	for _, status := range statuses {
		if status.Node != "" {
			o.nodesByTokenDigest[status.Tokens] = append(o.nodesByTokenDigest[status.Tokens], status.Node)
		}
		// The decider is the node that schedules partition moves. Only the decider knows what blocks a move. A node
		// that is cut off from etcd may wrongly claim to be the decider, so prefer a node that is connected to etcd.
		// A decider of an older release does not count the copies that are being filled.
		older := status.Verdict == "" && o.Verdict != ""
		if !haveConnectedDecider && !older && status.Rebalance != nil && status.Node == status.Rebalance.Decider {
			o.Rebalance, o.Moves = status.Rebalance, status.Moves
			if status.Verdict == o.Verdict { // so that the forecasts in both lines agree
				o.Outlook = status.Outlook
			}
			haveConnectedDecider = status.Etcd.Connected
		}
		if status.Repair == nil {
			continue
		}
		for j := range o.Members {
			for _, p := range status.Repair.Peers {
				if p.Name == o.Members[j].Name {
					o.Members[j].Missed = max(o.Members[j].Missed, p.OwedKeys)
				}
			}
		}
	}
	if prev != nil {
		o.computeRates(prev)
	}
	return o, nil
}

// addSelfReport fills in the fields that only the node itself knows, using the status that it returned.
func (r *nodeRow) addSelfReport(status apitypes.Status) {
	for _, self := range status.Members {
		if self.Name == r.Name && status.Node == r.Name {
			r.Storage, r.Expected, r.Requests = self.Storage, self.Expected, self.Requests
			r.CatchingUp = status.Repair != nil && status.Repair.CatchingUp
		}
	}
}

// computeRates computes each node's requests per second since the earlier overview.
func (o *overview) computeRates(prev *overview) {
	for i := range o.Members {
		m := &o.Members[i]
		for _, old := range prev.Members {
			if old.Name == m.Name && old.Start == m.Start && old.Requests <= m.Requests {
				m.Rate = float64(m.Requests-old.Requests) / m.fetchedAt.Sub(old.fetchedAt).Seconds()
			}
		}
	}
}
