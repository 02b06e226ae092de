package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/estorajed/estorajed/internal/api/apitypes"
)

// write prints the overview for people: the verdict, a table of the nodes, etcd and the ring, and the moves.
func (o *overview) write(w io.Writer) error {
	for _, line := range o.summary() {
		fmt.Fprintln(w, printable(line))
	}
	fmt.Fprintln(w)
	if err := o.writeNodes(w); err != nil {
		return err
	}
	fmt.Fprintf(w, "\n%s\n%s\n", printable(o.etcdSummary()), o.ringSummary())
	return o.writeMoves(w)
}

// summary returns the verdict, followed by all else that needs attention.
func (o *overview) summary() []string {
	ready := 0
	for _, m := range o.Members {
		if m.Ready {
			ready++
		}
	}
	lines := []string{fmt.Sprintf("%d of %d nodes serve. %s.", ready, len(o.Members), cmp.Or(o.Verdict, o.olderVerdict()))}
	if o.Verdict != "" && o.Waiting == "" {
		if margin := o.margin(); margin != "" {
			lines = append(lines, margin)
		}
		if o.Outlook != "" {
			lines = append(lines, o.Outlook+".")
		}
		problem, label := o.Etcd.Problem, "Trouble: "
		if outage, ok := strings.CutPrefix(o.Verdict, apitypes.NotAllServed); ok { // Etcd.Problem then begins with the same text
			problem, label = strings.TrimPrefix(strings.TrimPrefix(problem, outage), "; "), "Also: "
		}
		if problem != "" {
			lines = append(lines, label+problem+".")
		}
	}
	for _, m := range o.Members {
		if m.GaveBack {
			lines = append(lines, fmt.Sprintf("%s gives its partitions back, because its disk is full: give it a larger disk or a lower -weight, and restart it.", m.Name))
		}
		if s := m.Storage; s != nil && s.Index != nil && !s.Index.Ready {
			lines = append(lines, fmt.Sprintf("%s takes no part in lists until its index of keys is built: %d %% done (%s).", m.Name, int(100*s.Index.Progress), s.Index.Reason))
		}
	}
	if o.ZoneRisk != "" {
		lines = append(lines, "Too few zones: "+o.ZoneRisk+".")
	}
	if withoutTokens := o.nodesByTokenDigest[""]; len(o.nodesByTokenDigest) > 1 && len(withoutTokens) > 0 {
		lines = append(lines, fmt.Sprintf("Clients can use %s without a token, but the other nodes require one.", strings.Join(withoutTokens, ", ")))
	} else if len(o.nodesByTokenDigest) > 1 {
		lines = append(lines, "The nodes have different token files: copy the latest file to all nodes.")
	}
	return lines
}

// olderVerdict stands in for the verdict of an older release. Such a node does not count lost or incomplete copies, so
// its word is not enough to say that all is well.
func (o *overview) olderVerdict() string {
	switch {
	case o.Waiting != "":
		return o.Waiting
	case o.Etcd.Problem != "":
		return "Trouble: " + o.Etcd.Problem
	case o.Degraded > 0:
		return fmt.Sprintf("%d of %d partitions are missing a copy", o.Degraded, o.Partitions)
	}
	return o.Node + " reports no trouble, but its release does not count lost copies: ask a newer node"
}

// margin says how many more failures the cluster survives. It returns "" during an outage.
func (o *overview) margin() string {
	switch {
	case o.Unavailable+o.ReadOnly+o.Damaged > 0:
		return ""
	case o.Survives == 1:
		return "The cluster survives the failure of 1 more node."
	case o.Survives > 1:
		return fmt.Sprintf("The cluster survives the failure of %d more nodes.", o.Survives)
	case o.Degraded == 0 && o.Replicas < 3:
		return "The cluster survives no failure of a node: that takes three copies of each key."
	}
	return "The cluster may not survive one more failure."
}

// writeNodes prints the table of the nodes. It has columns for zones and weights only if some node sets them.
func (o *overview) writeNodes(w io.Writer) error {
	zones := slices.ContainsFunc(o.Members, func(m nodeRow) bool { return m.Zone != "" })
	weights := slices.ContainsFunc(o.Members, func(m nodeRow) bool { return m.Weight != 1 && m.Weight != 0 })
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	row := func(cells, zone, weight string) {
		if zones {
			cells += "\t" + zone
		}
		if weights {
			cells += "\t" + weight
		}
		fmt.Fprintln(table, cells)
	}
	row("NODE\tSTATE\tPARTITIONS\tEXPECTED\tKEYS\tDATA\tDISK FREE\tREQUESTS/S\tTO REPAIR\tVERSION", "ZONE", "WEIGHT")
	for _, m := range o.Members {
		row(fmt.Sprintf("%s\t%s\t%d\t%s\t%s\t%s", printable(m.Name), printable(m.state()), m.Partitions, m.selfReportCells(), m.repairCell(), printable(m.Version)),
			printable(cmp.Or(m.Zone, "-")), strconv.FormatFloat(m.Weight, 'f', -1, 64))
	}
	return table.Flush()
}

func (r *nodeRow) state() string {
	switch {
	case r.State == "down":
		return fmt.Sprintf("down for %v", roundSeconds(r.DownSeconds)) + r.drainSuffix()
	case !r.Ready:
		return cmp.Or(r.State, "not ready") + ", not ready"
	case r.Full:
		return r.State + ", disk full" + r.drainSuffix()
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
	case r.Incomplete > 0:
		return countOf(r.Incomplete, "partition")
	case r.Missed > 0:
		return countOf(r.Missed, "key")
	case r.CatchingUp:
		return "catching up"
	}
	return "-"
}

func (o *overview) etcdSummary() string {
	var healthy, unhealthy []string
	leader := "nobody"
	for _, v := range o.Etcd.Voters {
		switch {
		case v.Healthy:
			healthy = append(healthy, v.Name)
		case v.Former:
			unhealthy = append(unhealthy, "the former "+v.Name)
		default:
			unhealthy = append(unhealthy, v.Name)
		}
		if v.Leader {
			leader = v.Name
		}
	}
	if len(o.Etcd.Alarms) > 0 {
		return fmt.Sprintf("etcd: alarm %s. It has %d voters, %s leads.", strings.Join(o.Etcd.Alarms, ", "), len(o.Etcd.Voters), leader)
	}
	text := fmt.Sprintf("etcd: %d of %d voters are healthy", len(healthy), len(o.Etcd.Voters))
	if len(healthy) > 0 {
		text += " (" + strings.Join(healthy, ", ") + ")"
	}
	text += ", " + leader + " leads."
	if len(unhealthy) > 0 {
		text += " Not healthy: " + strings.Join(unhealthy, ", ") + "."
	}
	return text
}

func (o *overview) ringSummary() string {
	copies := fmt.Sprintf("%d copies", o.Replicas)
	if o.Replicas == 1 {
		copies = "one copy"
	}
	text := fmt.Sprintf("Ring: epoch %d, %d partitions, %s of each key", o.Epoch, o.Partitions, copies)
	if o.Replicas < o.WantedReplicas {
		text += fmt.Sprintf(" (-replicas is %d)", o.WantedReplicas)
	}
	return text + "."
}

const (
	maxTransfersShown = 8
	progressBarWidth  = 30 // in characters
)

// writeMoves prints one progress bar for all moves, and a line for each pair of nodes.
func (o *overview) writeMoves(w io.Writer) error {
	r := o.Rebalance
	if r == nil || r.Left == 0 && r.Hold == "" && r.WaitReason == "" {
		return nil
	}
	if r.Left == 0 {
		_, err := fmt.Fprintf(w, "\nMoves: none are left; %s.\n", printable(cmp.Or(r.WaitReason, "new ones are "+r.Hold+" until 'estorajed resume'")))
		return err
	}
	filled := min(max(progressBarWidth*r.Done/max(r.Done+r.Left, 1), 0), progressBarWidth)
	fmt.Fprintf(w, "\nMoves: [%s%s] %d of %d partitions have arrived", strings.Repeat("#", filled), strings.Repeat("-", progressBarWidth-filled), r.Done, r.Done+r.Left)
	if r.ExpectedSeconds > 0 && r.Hold == "" {
		fmt.Fprintf(w, ", about %v to go", roundSeconds(r.ExpectedSeconds))
	}
	if r.WaitReason != "" {
		fmt.Fprintf(w, "; %s", printable(r.WaitReason))
	}
	fmt.Fprintln(w, ".")
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, t := range r.Transfers[:min(len(r.Transfers), maxTransfersShown)] {
		reason := "because " + t.Reason
		if t.WaitReason != "" {
			reason += "; " + t.WaitReason
		}
		fmt.Fprintf(table, "  %s\t%s\t%s\n", printable(route(t)), countOf(t.Partitions, "partition"), printable(reason))
	}
	if more := len(r.Transfers) - maxTransfersShown; more > 0 {
		fmt.Fprintf(table, "  and %s of nodes: see -json\n", countOf(more, "more pair"))
	}
	return table.Flush()
}

func route(t apitypes.Transfer) string {
	switch {
	case t.From == "":
		return "to " + t.To
	case t.To == "":
		return "from " + t.From
	}
	return "from " + t.From + " to " + t.To
}

func countOf[N int | int64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

func roundSeconds(seconds float64) time.Duration {
	return time.Duration(seconds * float64(time.Second)).Round(time.Second)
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
