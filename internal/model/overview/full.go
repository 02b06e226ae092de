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

// largestNamed is how many prefixes a finding names.
const largestNamed = 3

// mergeLargest gives each prefix its size on the full disk where it is largest.
func (o *Cluster) mergeLargest(statuses []apitypes.Status) {
	var all []apitypes.Folder
	for _, s := range statuses {
		all = append(all, s.Largest...)
	}
	o.Largest = apitypes.Outermost(all)
}

func (j *judge) fullDisks() {
	full := j.members(isFull)
	if len(full) == 0 {
		return
	}
	text := j.areIn(namesOf(full), "out of disk space")
	var refused int64
	for _, m := range full {
		if m.Storage != nil && m.Storage.RefusedBytes > 0 && (refused == 0 || m.Storage.RefusedBytes < refused) {
			refused = m.Storage.RefusedBytes
		}
	}
	if refused > 0 {
		text += " (no space for a value of " + rules.FormatBytes(refused) + ")"
	}
	steps := []apitypes.Advice{j.usualStep(namesOf(full))}
	if slices.ContainsFunc(j.Prefixes, func(p apitypes.Prefix) bool { return p.KeepSeconds != 0 }) {
		steps = append(steps, step("", "Under -keep, a delete needs disk space too. 'estorajed destroy -prefix' removes earlier versions."))
	}
	j.find(namesOf(full), text, steps...)
}

func isFull(m Member) bool { return m.Full && m.State != health.Down }

func (j *judge) largestPrefixes() {
	largest := j.Largest[:min(len(j.Largest), largestNamed)]
	if len(largest) == 0 || len(j.members(isFull)) == 0 {
		return
	}
	var sizes []string
	var steps []apitypes.Advice
	for _, f := range largest {
		prefix, name := prefixOf(f), "keys in no folder"
		if prefix != "" {
			name = fmt.Sprintf("%q", prefix)
		}
		if sizes = append(sizes, name+" "+rules.FormatBytes(f.Bytes)); prefix != "" && steps == nil {
			steps = []apitypes.Advice{
				step(duCommand(prefix), "See what takes the disk space in %q.", prefix),
				step(command("delete", "-prefix", prefix), "Delete what is not needed, and give the prefix a -quota. A cache's quota can evict. This command counts the keys, and asks first."),
			}
		}
	}
	j.find(nil, "the largest prefixes on full disks are "+strings.Join(sizes, ", "), steps...)
}

func duCommand(prefix string) string {
	if strings.HasPrefix(prefix, "-") { // any writer can name a folder like a flag
		return command("du", "--", prefix)
	}
	return command("du", prefix)
}

func prefixOf(f apitypes.Folder) string {
	if prefix, err := url.PathUnescape(f.Path); err == nil {
		return prefix
	}
	return f.Path
}
