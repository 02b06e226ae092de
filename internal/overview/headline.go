package overview

import (
	"fmt"
	"strings"

	"github.com/estorajed/estorajed/internal/health"
)

const namedNodesMax = 3 // in a headline; more are only counted

// headline says in a few words which nodes are in trouble, and what clients notice. Summary has the details.
func (o *Cluster) headline() string {
	if o.Waiting != "" || o.Verdict == "" {
		return o.Node + " does not serve yet."
	}
	nodes := map[string][]string{}
	for _, m := range o.Members {
		switch {
		case m.State == health.Down:
			nodes["down"] = append(nodes["down"], m.Name)
		case m.Full:
			nodes["out of disk space"] = append(nodes["out of disk space"], m.Name)
		case !m.Ready:
			nodes["not ready"] = append(nodes["not ready"], m.Name)
		}
	}
	var b strings.Builder
	for _, state := range []string{"down", "out of disk space", "not ready"} {
		switch names, last := nodes[state], len(nodes[state])-1; {
		case len(names) > namedNodesMax:
			fmt.Fprintf(&b, "%d of %d nodes are %s. ", len(names), len(o.Members), state)
		case len(names) > 1:
			fmt.Fprintf(&b, "%s and %s are %s. ", strings.Join(names[:last], ", "), names[last], state)
		case len(names) == 1:
			fmt.Fprintf(&b, "%s is %s. ", names[0], state)
		}
	}
	switch {
	case o.Unavailable > 0 && o.Unavailable == o.Partitions:
		b.WriteString("No keys are served.")
	case o.Unavailable > 0:
		b.WriteString("Some keys are not served.")
	case o.Damaged > 0:
		b.WriteString("Some keys are damaged.")
	case o.ReadOnly > 0:
		b.WriteString("Some or all writes fail, but all keys can be read.")
	case o.Degraded > 0 && b.Len() == 0:
		b.WriteString("All keys are served, but some lack a copy.")
	default:
		b.WriteString("All keys are served.")
	}
	return b.String()
}
