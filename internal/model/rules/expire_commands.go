package rules

import (
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/model/key"
)

// ExpireCommands returns the commands that apply the rules of -expire that differ between two tables.
func ExpireCommands(before, after *Table) string {
	var prefixes []string
	for _, r := range slices.Concat(before.Expire, after.Expire) {
		old, _ := before.Expire.For(key.Key(r.Prefix))
		now, _ := after.Expire.For(key.Key(r.Prefix))
		if old.Value != now.Value {
			prefixes = append(prefixes, r.Prefix)
		}
	}
	slices.Sort(prefixes)
	var commands []string
	for i, prefix := range prefixes {
		switch {
		case slices.ContainsFunc(prefixes[:i], func(shorter string) bool { return strings.HasPrefix(prefix, shorter) }):
		case prefix == "":
			commands = append(commands, "estorajed expire -all")
		default:
			commands = append(commands, "estorajed expire -prefix '"+strings.ReplaceAll(prefix, "'", `'\''`)+"'")
		}
	}
	return strings.Join(commands, "; ")
}
