package cli

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/health"
	"github.com/estorajed/estorajed/internal/overview"
	"github.com/estorajed/estorajed/internal/sleep"
)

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
		if sleep.For(ctx, pause) != nil { // wait, because request rates are computed from two samples
			return nil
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
			err = writeOverview(stdout, current, t.config.AdminPort)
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
func fetchOverview(ctx context.Context, t *target, prev *overview.Cluster) (*overview.Cluster, error) {
	own, err := t.node.Status(ctx)
	if err != nil && t.turn(ctx) {
		own, err = t.node.Status(ctx)
	}
	if err != nil {
		return nil, err
	}
	statuses, fetchedAt := make([]apitypes.Status, len(own.Members)), time.Now()
	var wg sync.WaitGroup
	for i, m := range own.Members {
		if m.Name != own.Node && m.State != health.Down {
			ask := t.member(m.Node).Status
			if t.isNodeToken && own.Tokens != "" {
				ask = func(ctx context.Context) (apitypes.Status, error) { return t.node.StatusOf(ctx, m.Name) }
			}
			wg.Go(func() { statuses[i], _ = ask(ctx) }) // on an error, that node's details are left out
		}
	}
	wg.Wait()
	o := overview.Merge(own, statuses, fetchedAt)
	if prev != nil {
		o.ComputeRates(prev)
	}
	return o, nil
}
