package overview

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// largestNamed is how many prefixes the summary names.
const largestNamed = 3

// mergeLargest gives each prefix its size on the full disk where it is largest.
func (o *Cluster) mergeLargest(statuses []apitypes.Status) {
	var all []apitypes.Folder
	for _, s := range statuses {
		all = append(all, s.Largest...)
	}
	o.Largest = apitypes.Outermost(all)
}

// fullDisks returns the summary's lines on full disks.
func (o *Cluster) fullDisks() (lines []string) {
	var nodes, sizes []string
	for _, m := range o.Members {
		switch {
		case !m.Full || m.State == health.Down:
		case m.Storage != nil && m.Storage.RefusedBytes > 0:
			nodes = append(nodes, fmt.Sprintf("%s (no space for a value of %s)", m.Name, rules.FormatBytes(m.Storage.RefusedBytes)))
		default:
			nodes = append(nodes, m.Name)
		}
	}
	if len(nodes) == 0 {
		return nil
	}
	lines = append(lines, "The disk is full on "+strings.Join(nodes, ", ")+". A write gets 507 if most of its key's nodes are full; deletes go on.")
	for _, f := range o.Largest[:min(len(o.Largest), largestNamed)] {
		name := "keys in no folder"
		if f.Path != "" {
			name = fmt.Sprintf("%q", prefixOf(f))
		}
		sizes = append(sizes, name+" "+rules.FormatBytes(f.Bytes))
	}
	if len(sizes) > 0 {
		lines = append(lines, "The largest prefixes there: "+strings.Join(sizes, ", ")+
			". Look closer with 'estorajed du', free disk space with 'estorajed delete -prefix', and set a -quota.")
	}
	if slices.ContainsFunc(o.Prefixes, func(p apitypes.Prefix) bool { return p.KeepSeconds != 0 }) {
		lines = append(lines, "Under -keep, a delete needs disk space too. 'estorajed destroy -prefix' removes earlier versions.")
	}
	return lines
}

func (a *adviser) onLargestPrefix() {
	i := slices.IndexFunc(a.Largest[:min(len(a.Largest), largestNamed)], func(f apitypes.Folder) bool { return f.Path != "" })
	if i < 0 || len(a.fullDisks()) == 0 {
		return
	}
	prefix := prefixOf(a.Largest[i])
	du := []string{"du", prefix}
	if strings.HasPrefix(prefix, "-") { // any writer can name a folder like a flag
		du = []string{"du", "--", prefix}
	}
	a.add(command(du...), "See what takes the disk space in %q.", prefix)
	a.add(command("delete", "-prefix", prefix), "Delete what is not needed, and give the prefix a -quota. A cache's quota can evict. This command counts the keys, and asks first.")
}

func prefixOf(f apitypes.Folder) string {
	if prefix, err := url.PathUnescape(f.Path); err == nil {
		return prefix
	}
	return f.Path
}
