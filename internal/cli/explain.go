package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
)

// explain prints the nodes that are replicas of a key, and the state of each node's copy.
func explain(ctx context.Context, in *invocation) error {
	key, stdout := in.words[0], in.stdout
	t, err := findTarget(in)
	if err != nil {
		return err
	}
	placement, err := t.node.Locate(ctx, key, true)
	if err != nil {
		return unlessInterrupted(ctx, err)
	}
	if in.args.On("json") {
		return writeJSON(stdout, placement)
	}
	fmt.Fprintf(stdout, "%s belongs to partition %d, according to the ring at epoch %d.\n\n", printable(key), placement.Partition, placement.Epoch)
	table := tabwriter.NewWriter(stdout, 0, 0, 2, ' ', 0)
	expires := slices.ContainsFunc(placement.Copies, func(c apitypes.Copy) bool { return c.Expires != "" })
	times := "WRITTEN"
	if expires {
		times += "\tEXPIRES"
	}
	fmt.Fprintf(table, "NODE\tCOPY\tBYTES\tTYPE\t%s\tETAG\n", times)
	for _, c := range placement.Copies {
		size := "-"
		if c.State == "value" {
			size = fmt.Sprint(c.Bytes)
		}
		if times = cmp.Or(c.Time, "-"); expires {
			times += "\t" + showTime(c.Expires)
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\n", printable(c.Node), c.State, size,
			printable(cmp.Or(c.Type, "-")), times, printable(cmp.Or(c.ETag, c.Reason, "-")))
	}
	if err := table.Flush(); err != nil {
		return err
	}
	fmt.Fprintf(stdout, "\n%s%s%s\n", summarizeCopies(placement.Copies), deadlineNote(placement.Copies), keyHint(key, placement.Copies))
	return nil
}

// deadlineNote says if a copy is past its deadline. Otherwise it returns "".
func deadlineNote(copies []apitypes.Copy) string {
	for _, c := range copies {
		if t, err := time.Parse(time.RFC3339, c.Expires); err == nil && t.Before(time.Now()) {
			return " By this machine's clock a deadline has passed: the next read or the sweep deletes that value."
		}
	}
	return ""
}

// keyHint suggests the right key if the user seems to have typed a URL or a URL path instead of a key. It does so only
// if every replica reports the key as absent. Otherwise it returns "".
func keyHint(key string, copies []apitypes.Copy) string {
	if slices.ContainsFunc(copies, func(c apitypes.Copy) bool { return c.State != "none" }) {
		return ""
	}
	k := key
	if _, rest, found := strings.Cut(k, "://"); found {
		_, k, _ = strings.Cut(rest, "/")
	}
	if k = strings.TrimPrefix(k, "/"); k == key || k == "" {
		return ""
	}
	return fmt.Sprintf(" Give the key without the server address or a leading slash: try estorajed explain %s", printable(k))
}

// summarizeCopies says whether a key's copies agree, and whether clients can read the key.
func summarizeCopies(copies []apitypes.Copy) string {
	states := map[[2]string]int{}
	known := 0
	for _, c := range copies {
		if c.State == "unknown" || c.State == "damaged" {
			continue
		}
		known++
		states[[2]string{c.State, c.ETag}]++
	}
	switch {
	case known <= len(copies)/2:
		return "No majority of the copies is available: the key cannot be served, except for eventual reads."
	case len(states) > 1:
		return "The copies differ: a write is under way, or a node missed a write and is being repaired. Reads return the newest version that a majority has."
	case states[[2]string{"none", ""}] == len(copies):
		return "No node has this key."
	case states[[2]string{"none", ""}] > 0:
		return "No node that answers has this key."
	case known < len(copies):
		return fmt.Sprintf("%d of %d copies are available and identical. The key is served.", known, len(copies))
	}
	return "All copies are the same."
}
