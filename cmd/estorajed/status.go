package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/estorajed/estorajed/internal/node"
)

// An overview is a cluster as one node sees it, together with what each of the other nodes says about itself.
type overview struct {
	node.Status
	Members []nodeRow `json:"members"`

	nodesByTokenDigest map[string][]string // hash of a token file ("" for no file) -> names of the nodes that use it
}

// A nodeRow is one node of an overview.
type nodeRow struct {
	node.Member
	Rate       float64 `json:"requests_per_second"`
	Missed     int     `json:"missed_keys"` // keys whose writes this node missed; the highest count that a peer reports
	CatchingUp bool    `json:"catching_up"`

	fetchedAt time.Time // when Requests was sampled
}

// status prints an overview. With -watch, it prints a new one periodically.
func (v *viewCommand) status(ctx context.Context, c client, address string, stdout io.Writer) error {
	prev, err := fetchOverview(ctx, c, address, nil)
	if err != nil {
		return err
	}
	clearScreen := v.watch && isTerminal(stdout)
	for pause := time.Second; ; pause = watchInterval {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause): // wait, because request rates are computed from two samples
		}
		current, err := fetchOverview(ctx, c, address, prev)
		if err != nil {
			return err
		}
		if clearScreen {
			fmt.Fprint(stdout, "\x1b[H\x1b[2J")
		}
		if v.json {
			err = writeJSON(stdout, current)
		} else {
			err = current.write(stdout)
		}
		if err != nil || !v.watch {
			return err
		}
		if !clearScreen && !v.json {
			fmt.Fprintln(stdout)
		}
		prev = current
	}
}

// fetchOverview asks a node for the cluster's status. It then asks the remaining members for their own status, skipping
// those that are down. Request rates are computed since prev, the previous overview, which may be nil.
func fetchOverview(ctx context.Context, c client, address string, prev *overview) (*overview, error) {
	o := &overview{}
	if err := c.get(ctx, address, "/_cluster_status", &o.Status); err != nil {
		return nil, err
	}
	statuses := make([]node.Status, len(o.Status.Members))
	var wg sync.WaitGroup
	for i, m := range o.Status.Members {
		o.Members = append(o.Members, nodeRow{Member: m, fetchedAt: time.Now()})
		switch {
		case m.Name == o.Node:
			statuses[i] = o.Status
		case m.State != "down":
			wg.Go(func() { _ = c.forNode(m.Node).get(ctx, m.Address, "/_cluster_status", &statuses[i]) }) // on an error, that node's details are left out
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
		if !haveConnectedDecider && status.Rebalance != nil && status.Node == status.Rebalance.Decider {
			o.Rebalance, o.Moves = status.Rebalance, status.Moves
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
func (r *nodeRow) addSelfReport(status node.Status) {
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

// write prints the overview in human-readable form: first a summary, then a table of the nodes.
func (o *overview) write(w io.Writer) error {
	ready := 0
	for _, m := range o.Members {
		if m.Ready {
			ready++
		}
	}
	fmt.Fprintf(w, "%d of %d nodes serve. %s\n", ready, len(o.Members), o.healthSummary())
	if withoutTokens := o.nodesByTokenDigest[""]; len(o.nodesByTokenDigest) > 1 && len(withoutTokens) > 0 {
		fmt.Fprintf(w, "Clients can use %s without a token, but the other nodes require one.\n", printable(strings.Join(withoutTokens, ", ")))
	} else if len(o.nodesByTokenDigest) > 1 {
		fmt.Fprintln(w, "The nodes have different token files: copy the latest file to all nodes.")
	}
	fmt.Fprintln(w)
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "NODE\tSTATE\tPARTITIONS\tEXPECTED\tKEYS\tDATA\tDISK FREE\tREQUESTS/S\tTO REPAIR\tVERSION")
	for _, m := range o.Members {
		fmt.Fprintf(table, "%s\t%s\t%d\t%s\t%s\t%s\n", printable(m.Name), printable(m.state()), m.Partitions, m.selfReportCells(), m.repairCell(), printable(m.Version))
	}
	if err := table.Flush(); err != nil {
		return err
	}
	_, err := fmt.Fprintf(w, "\n%s\n%s", o.etcdSummary(), o.rebalanceSummary())
	return err
}

const maxMovesShown = 5

// rebalanceSummary describes the progress of rebalancing.
func (o *overview) rebalanceSummary() string {
	r := o.Rebalance
	if r == nil || r.Left == 0 && r.Hold == "" && r.WaitReason == "" {
		return ""
	}
	var b strings.Builder
	fmt.Fprintf(&b, "Moves: %d of %d partitions have arrived", r.Done, r.Done+r.Left)
	if r.ExpectedSeconds > 0 && r.Hold == "" {
		fmt.Fprintf(&b, ", about %v to go", time.Duration(r.ExpectedSeconds*float64(time.Second)))
	}
	if r.WaitReason != "" {
		fmt.Fprintf(&b, "; %s", printable(r.WaitReason))
	}
	b.WriteString(".\n")
	for i, m := range o.Moves {
		if i == maxMovesShown {
			fmt.Fprintf(&b, "  and %d more: see -json\n", len(o.Moves)-i)
			break
		}
		fmt.Fprintf(&b, "  %s\n", printable(m))
	}
	return b.String()
}

// healthSummary returns a one-line summary of the cluster's health.
func (o *overview) healthSummary() string {
	switch {
	case o.Waiting != "":
		return printable(o.Waiting)
	case o.Etcd.Problem != "":
		return "Trouble: " + printable(o.Etcd.Problem) + "."
	case o.Degraded > 0:
		return fmt.Sprintf("All keys can be served; %d of %d partitions are missing a copy.", o.Degraded, o.Partitions)
	}
	return "All keys can be served."
}

func (r *nodeRow) state() string {
	switch {
	case r.State == "down":
		text := fmt.Sprintf("down for %v", time.Duration(r.DownSeconds*float64(time.Second)).Round(time.Second))
		return text + r.drainSuffix()
	case !r.Ready:
		return cmp.Or(r.State, "not ready") + ", not ready"
	}
	return r.State + r.drainSuffix()
}

// drainSuffix returns a suffix for the STATE column if the node is draining, drained or being removed.
func (r *nodeRow) drainSuffix() string {
	switch {
	case r.Leaving:
		return ", being removed"
	case r.Drained && r.Partitions == 0:
		return ", drained"
	case r.Drained:
		return ", draining"
	}
	return ""
}

// selfReportCells returns the table cells for the data that only the node itself can report.
func (r *nodeRow) selfReportCells() string {
	if r.Storage == nil {
		return strings.Join([]string{"-", "-", "-", "-", "-"}, "\t")
	}
	free := 0.0
	if r.Storage.SizeBytes > 0 {
		free = 100 * float64(r.Storage.FreeBytes) / float64(r.Storage.SizeBytes)
	}
	return fmt.Sprintf("%.0f\t%d\t%s\t%.0f %%\t%.0f", r.Expected, r.Storage.Keys, formatBytes(r.Storage.Bytes), free, r.Rate)
}

func (r *nodeRow) repairCell() string {
	switch {
	case r.Missed > 0:
		return fmt.Sprintf("%d keys", r.Missed)
	case r.CatchingUp:
		return "catching up"
	}
	return "-"
}

func (o *overview) etcdSummary() string {
	healthy, leader, names := 0, "nobody", []string(nil)
	for _, v := range o.Etcd.Voters {
		names = append(names, v.Name)
		if v.Healthy {
			healthy++
		}
		if v.Leader {
			leader = v.Name
		}
	}
	copies := fmt.Sprintf("%d copies", o.Replicas)
	if o.Replicas == 1 {
		copies = "one copy"
	}
	return fmt.Sprintf("etcd: %d of %d voters are healthy (%s), %s leads. Ring: epoch %d, %d partitions, %s of each key.",
		healthy, len(o.Etcd.Voters), printable(strings.Join(names, ", ")), printable(leader), o.Epoch, o.Partitions, copies)
}

// formatBytes formats a size in human-readable form.
func formatBytes(n int64) string {
	size, unit := float64(n), 0
	for units := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB"}; ; unit++ {
		if size < 1024 || unit == len(units)-1 {
			return strings.TrimSuffix(fmt.Sprintf("%.1f", size), ".0") + " " + units[unit]
		}
		size /= 1024
	}
}
