package cli

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/overview"
)

const watchInterval = 2 * time.Second

// status prints an overview. With -watch, it prints a new one periodically.
func status(ctx context.Context, in *invocation) error {
	t, err := findTarget(in)
	if err != nil {
		return err
	}
	o, err := fetchOverview(ctx, t, nil)
	if err != nil || sleep.For(ctx, time.Second) != nil { // wait, because request rates are computed from two samples
		return unlessInterrupted(ctx, err)
	}
	return in.show(ctx, func() (any, func(io.Writer) error, error) {
		o, err = fetchOverview(ctx, t, o)
		return o, func(w io.Writer) error { return writeOverview(w, o) }, err
	})
}

// show prints what fetch returns: as text, or with -json as JSON. With -watch, it does so periodically.
func (in *invocation) show(ctx context.Context, fetch func() (value any, asText func(io.Writer) error, err error)) error {
	stdout, watch, asJSON := in.stdout, in.args.On("watch"), in.args.On("json")
	clearScreen := watch && isTerminal(stdout)
	for {
		value, asText, err := fetch()
		if err != nil {
			return unlessInterrupted(ctx, err)
		}
		if clearScreen {
			fmt.Fprint(stdout, "\x1b[H\x1b[2J")
		}
		if asJSON {
			err = writeJSON(stdout, value)
		} else {
			err = asText(stdout)
		}
		if err != nil || !watch {
			return err
		}
		if !clearScreen && !asJSON {
			fmt.Fprintln(stdout)
		}
		if sleep.For(ctx, watchInterval) != nil {
			return nil
		}
	}
}

// fetchOverview asks a node for the cluster's status. It then asks the remaining members for their own status, skipping
// those that are down. Request rates are computed since prev, the previous overview, which may be nil.
func fetchOverview(ctx context.Context, t *target, prev *overview.Cluster) (*overview.Cluster, error) {
	own, err := t.status(ctx)
	if err != nil && t.turn(ctx) {
		own, err = t.node.Status(ctx)
	}
	if err != nil {
		return nil, err
	}
	statuses, fetchedAt := make([]apitypes.Status, len(own.Members)), time.Now()
	var wg sync.WaitGroup
	var lastDay apitypes.Timeline
	wg.Go(func() { lastDay, _ = t.node.Events(ctx, "1d") }) // an earlier release has none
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
	o := overview.Merge(own, statuses, fetchedAt, t.config.AdminPort)
	o.Recall(lastDay)
	if prev != nil {
		o.ComputeRates(prev)
	}
	return o, nil
}
