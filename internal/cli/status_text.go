package cli

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/overview"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// writeOverview prints the overview for people: the verdict, the findings, a table of the nodes, etcd and the ring, and
// the moves.
func writeOverview(w io.Writer, o *overview.Cluster) error {
	for _, line := range o.Lead() {
		fmt.Fprintln(w, printable(line))
	}
	if o.PastTrouble != "" {
		fmt.Fprintf(w, "The last day had trouble: %s. See 'estorajed events -since 1d'.\n", printable(o.PastTrouble))
	}
	writeFindings(w, o)
	fmt.Fprintln(w)
	if err := writeNodes(w, o); err != nil {
		return err
	}
	fmt.Fprintf(w, "\n%s\n%s\n", printable(o.EtcdSummary()), o.RingSummary())
	if backup := o.BackupSummary(); backup != "" {
		fmt.Fprintln(w, printable(backup))
	}
	return cmp.Or(writePrefixes(w, o.Prefixes), writeMoves(w, o))
}

func writeFindings(w io.Writer, o *overview.Cluster) {
	labels := map[string]string{apitypes.SeverityNotice: "Note", apitypes.SeverityWarning: "Warning", apitypes.SeverityOutage: "Outage"}
	if len(o.Findings) > 0 {
		fmt.Fprintln(w)
	}
	for _, f := range overview.Distinct(o.Findings) {
		remark := f.Code
		if age := o.Age(f); age > 0 {
			remark += ", for " + age.String()
		}
		fmt.Fprintf(w, "%s: %s. [%s]\n", labels[f.Severity], printable(f.Text), remark)
		for _, step := range f.Steps() {
			fmt.Fprintln(w, "  "+printable(step.Text))
			if step.Command != "" {
				fmt.Fprintln(w, "    "+printable(step.Command))
			}
		}
	}
}

// writePrefixes prints the table of the rules, with what each prefix uses.
func writePrefixes(w io.Writer, prefixes []apitypes.Prefix) error {
	if len(prefixes) == 0 {
		return nil
	}
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\n"+prefixColumns)
	for _, p := range prefixes {
		fmt.Fprintln(table, prefixCells(p))
	}
	return table.Flush()
}

const prefixColumns = "PREFIX\tKEYS\tSIZE\tQUOTA\tHITS"

func prefixCells(p apitypes.Prefix) string {
	size, quota, hits := "-\t-", "-", "-"
	if p.Counted {
		size = fmt.Sprintf("%d\t%s", p.Keys, rules.FormatBytes(p.Bytes))
	}
	if p.Quota != 0 {
		quota = fmt.Sprintf("%.0f %% of %s", 100*float64(p.QuotaUsed)/float64(p.Quota), rules.FormatQuota(p.Quota))
	}
	if p.Evict {
		quota += ", evicts"
	}
	if reads := p.Hits + p.Misses; reads > 0 {
		hits = fmt.Sprintf("%.0f %%", 100*float64(p.Hits)/float64(reads))
	}
	return fmt.Sprintf("%s\t%s\t%s\t%s", printable(cmp.Or(p.Path, "(other keys)")), size, quota, hits)
}

// writeNodes prints the table of the nodes. It has columns for zones and weights only if some node sets them.
func writeNodes(w io.Writer, o *overview.Cluster) error {
	zones := slices.ContainsFunc(o.Members, func(m overview.Member) bool { return m.Zone != "" })
	weights := slices.ContainsFunc(o.Members, func(m overview.Member) bool { return m.Weight != 1 && m.Weight != 0 })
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
	row("NODE\tSTATE\tPARTITIONS\tEXPECTED\tKEYS\tDATA\tDISK FREE\tREQUESTS/S\tERRORS/S\tP99\tTO REPAIR\tUP\tVERSION", "ZONE", "WEIGHT")
	for _, m := range o.Members {
		row(fmt.Sprintf("%s\t%s\t%d\t%s\t%s\t%s\t%s", printable(m.Name), printable(m.StateText()), m.Partitions, selfReportCells(m), repairCell(m), upCell(m), printable(m.VersionText())),
			printable(cmp.Or(m.Zone, "-")), strconv.FormatFloat(m.Weight, 'f', -1, 64))
	}
	return table.Flush()
}

// selfReportCells returns the table cells for the data that only the node itself can report.
func selfReportCells(r overview.Member) string {
	if r.Storage == nil {
		return strings.Join([]string{"-", "-", "-", "-", "-", "-", "-"}, "\t")
	}
	free := 0.0
	if r.Storage.SizeBytes > 0 {
		free = 100 * float64(r.Storage.FreeBytes) / float64(r.Storage.SizeBytes)
	}
	errors, p99 := "-", "-"
	if r.Traffic != nil {
		errors = fmt.Sprintf("%.0f", math.Ceil(r.ErrorRate))
	}
	if r.P99 > 0 {
		p99 = fmt.Sprintf("%.0f ms", math.Ceil(1000*r.P99))
	}
	return fmt.Sprintf("%.0f\t%d\t%s\t%.0f %%\t%.0f\t%s\t%s", r.Expected, r.Storage.Keys, rules.FormatBytes(r.Storage.Bytes), free, r.Rate, errors, p99)
}

// upCell leaves it to the state to say how long a node has been down.
func upCell(r overview.Member) string {
	if r.UpSeconds == 0 {
		return "-"
	}
	return rules.FormatAge(roundSeconds(r.UpSeconds))
}

func repairCell(r overview.Member) string {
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

const (
	maxTransfersShown = 8
	progressBarWidth  = 30 // in characters
)

// writeMoves prints one progress bar for all moves, and a line for each pair of nodes.
func writeMoves(w io.Writer, o *overview.Cluster) error {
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
