package simulation

import (
	"fmt"
	"strings"
)

// Counts holds the statistics of one or more simulation runs.
type Counts struct {
	Seeds, Events                                                       int
	Operations, Reads, Writes, Done, Absent, Refused, NoEffect, Unknown int
	// FaultlessWrites counts the writes in runs without faults. FaultlessUnknown counts how many of these writes had an
	// unknown outcome.
	FaultlessWrites, FaultlessUnknown int
	// FinalReads counts the reads made after fault injection has ended, and FinalRetries counts their retries.
	FinalReads, FinalRetries int
	// Undeterminable counts the writes whose outcome can no longer be determined by any coordinator.
	Undeterminable                                            int
	Late, Disconnected, NoNode                                int
	Assignments, Takeovers, Overdue, Optimistic               int
	Conflicts, Settles, Stale, CeilingRaises, Fetches, Staged int
	Lists, ListReads                                          int // complete lists, and the keys or folders that their rounds left undecided
	FoldedWrites, BrokenFolds                                 int // writes that shared a round; folds that failed after their accept was sent
	Moves, BulkUpdates                                        int
	Proofs, Purges, Mends                                     int
	// MajorityDamaged counts the injected corruptions that left a key without a majority of intact copies. Such a key
	// is unreadable. Overwrites counts the proposals to write over an unreadable key. Rewrites counts the unreadable
	// keys that were rewritten after fault injection ended.
	MajorityDamaged, Overwrites, Rewrites                  int
	Scrubs, Slices, Listings, Cleared, RefusedClearings    int
	Repairs, Updates, DamagedReads, Checkpoints, DiskCalls int
	faults                                                 [faultCount]int
}

func (c *Counts) addFault(f fault) { c.faults[f]++ }

// addAnswer counts an answer to a client. Reads made after the faults count as FinalReads. Other answers count as Late
// if the client has already disconnected.
func (c *Counts) addAnswer(w *world, op *clientOp) {
	if op.final {
		c.FinalReads++
		return
	}
	c.Late += boolToInt(op.disconnected)
}

// finalize adds the statistics that are known only at the end of a run.
func (c *Counts) finalize(w *world) {
	c.Seeds = 1
	for _, op := range w.history {
		if op.final || op.kind == listed {
			continue
		}
		c.Operations++
		if op.kind == read {
			c.Reads++
		} else {
			c.Writes++
			if w.profile.name == "calm" {
				c.FaultlessWrites++
				c.FaultlessUnknown += boolToInt(op.result == unknownOutcome)
			}
		}
		switch op.result {
		case done:
			c.Done++
		case absent:
			c.Absent++
		case refused:
			c.Refused++
		case noEffect:
			c.NoEffect++
		case unknownOutcome:
			if op.kind == read {
				c.NoEffect++
				continue
			}
			c.Unknown++
		}
	}
	for _, n := range w.nodes {
		c.DiskCalls += n.disk.Calls()
	}
}

// Add adds the counts of another run.
func (c *Counts) Add(o *Counts) {
	sum := c.fields()
	for i, v := range o.fields() {
		*sum[i] += *v
	}
	for i := range c.faults {
		c.faults[i] += o.faults[i]
	}
}

func (c *Counts) fields() []*int {
	return []*int{
		&c.Seeds, &c.Events, &c.Operations, &c.Reads, &c.Writes, &c.Done, &c.Absent, &c.Refused, &c.NoEffect, &c.Unknown, &c.FaultlessWrites,
		&c.FaultlessUnknown, &c.FinalReads, &c.FinalRetries, &c.Undeterminable, &c.Late, &c.Disconnected, &c.NoNode, &c.Assignments, &c.Takeovers, &c.Overdue, &c.Optimistic, &c.Conflicts,
		&c.Settles, &c.Stale, &c.CeilingRaises, &c.Fetches, &c.Staged, &c.Repairs, &c.Updates, &c.DamagedReads, &c.Checkpoints, &c.DiskCalls,
		&c.Proofs, &c.Purges, &c.Mends, &c.Scrubs, &c.Slices, &c.Listings, &c.Cleared, &c.RefusedClearings, &c.MajorityDamaged, &c.Overwrites, &c.Rewrites, &c.Moves, &c.BulkUpdates,
		&c.Lists, &c.ListReads, &c.FoldedWrites, &c.BrokenFolds,
	}
}

// String returns a human-readable summary.
func (c *Counts) String() string {
	var b strings.Builder
	percent := func(part, total int) string {
		if total == 0 {
			return "none"
		}
		return fmt.Sprintf("%.2f %%", 100*float64(part)/float64(total))
	}
	fmt.Fprintf(&b, "%d seeds, %d operations: %d reads, %d writes\n", c.Seeds, c.Operations, c.Reads, c.Writes)
	fmt.Fprintf(&b, "answers: %d done, %d nothing to delete, %d refused, %d without effect, %d unknown\n", c.Done, c.Absent, c.Refused, c.NoEffect, c.Unknown)
	fmt.Fprintf(&b, "writes with unknown outcome: %s in runs with faults, %s in runs without; %d outcomes cannot be determined (history too short, or too many copies damaged)\n",
		percent(c.Unknown-c.FaultlessUnknown, c.Writes-c.FaultlessWrites), percent(c.FaultlessUnknown, c.FaultlessWrites), c.Undeterminable)
	fmt.Fprintf(&b, "after the faults: %d reads, all answered; %d retries\n", c.FinalReads, c.FinalRetries)
	fmt.Fprintf(&b, "coordinators: %d assignments, %d of them takeovers, %d overdue, %d optimistic rounds, %d conflicts, %d settle rounds, %d epoch mismatches\n", c.Assignments, c.Takeovers, c.Overdue, c.Optimistic, c.Conflicts, c.Settles, c.Stale)
	fmt.Fprintf(&b, "replicas: %d ceilings raised, %d fetches, %d staged values, %d repairs, %d copies brought up to date, %d reads of damaged copies, %d checkpoints, %d calls to the disk\n",
		c.CeilingRaises, c.Fetches, c.Staged, c.Repairs, c.Updates, c.DamagedReads, c.Checkpoints, c.DiskCalls)
	fmt.Fprintf(&b, "folds: %d writes shared a round, %d folds failed after their accept was sent\n", c.FoldedWrites, c.BrokenFolds)
	fmt.Fprintf(&b, "lists: %d complete, %d keys or folders decided by a read\n", c.Lists, c.ListReads)
	fmt.Fprintf(&b, "ring: %d tables in which partitions moved, %d records copied in bulk\n", c.Moves, c.BulkUpdates)
	fmt.Fprintf(&b, "deleted: %d proofs of tombstones accepted, %d tombstones purged; %d damaged copies mended\n", c.Proofs, c.Purges, c.Mends)
	fmt.Fprintf(&b, "majority damage: %d corruptions left a key without a majority of intact copies, %d blind writes proposed, %d keys rewritten after the faults\n", c.MajorityDamaged, c.Overwrites, c.Rewrites)
	fmt.Fprintf(&b, "scrubs: %d passes, %d slices; suspect leaves: %d listings, %d cleared, %d attempts to clear refused\n", c.Scrubs, c.Slices, c.Listings, c.Cleared, c.RefusedClearings)
	b.WriteString("faults:")
	for f, n := range c.faults {
		if n > 0 {
			fmt.Fprintf(&b, " %d %v,", n, fault(f))
		}
	}
	fmt.Fprintf(&b, " %d clients that disconnected", c.Disconnected)
	return b.String()
}
