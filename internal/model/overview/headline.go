package overview

import (
	"fmt"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/model/health"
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
		case m.runs:
		case m.State == health.Down:
			nodes["down"] = append(nodes["down"], m.Name)
		case m.Full:
			nodes["out of disk space"] = append(nodes["out of disk space"], m.Name)
		case !m.Ready:
			nodes["not ready"] = append(nodes["not ready"], m.Name)
		}
	}
	var b strings.Builder
	b.WriteString(o.causes())
	for _, state := range []string{"down", "out of disk space", "not ready"} {
		names, doubt := nodes[state], ""
		if state == "down" && len(names) == len(o.Members)-1 { // a node that hears nobody cannot tell
			doubt = ", or " + o.Node + " is cut off"
		}
		switch {
		case len(names) > namedNodesMax:
			fmt.Fprintf(&b, "%d of %d nodes are %s%s. ", len(names), len(o.Members), state, doubt)
		case len(names) > 1:
			fmt.Fprintf(&b, "%s are %s%s. ", health.And(names), state, doubt)
		case len(names) == 1:
			fmt.Fprintf(&b, "%s is %s%s. ", names[0], state, doubt)
		}
	}
	switch {
	case o.Restoring:
		b.WriteString("No keys are served until a backup is loaded.")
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

// causes returns a sentence for each of the first half-broken nodes, each followed by a space.
func (o *Cluster) causes() string {
	var sentences []string
	for _, f := range o.Faults {
		text := f.Text
		if rest, found := strings.CutPrefix(text, "large packets "); found { // all others begin with a node's name
			text = "Large packets " + rest
		}
		sentences = append(sentences, text+". ")
	}
	for _, m := range o.Members {
		if m.FallsBehind && !o.isBlamed(m) {
			sentences = append(sentences, fmt.Sprintf("%s takes writes more slowly than they come, and lacks %d keys so far. ", m.Name, m.Missed))
		}
	}
	if more := len(sentences) - namedNodesMax; more > 1 {
		sentences = append(sentences[:namedNodesMax], fmt.Sprintf("There are %d more faults. ", more))
	}
	return strings.Join(sentences, "")
}

// isBlamed reports whether a fault explains why a node falls behind.
func (o *Cluster) isBlamed(m Member) bool {
	return slices.ContainsFunc(o.Faults, func(f health.Fault) bool { return f.Node == m.Name || f.Cuts(m.Name) })
}
