package observe

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/timing"
)

// stepsOf says where the time of a request went. The result is not empty.
func (o *Observer) stepsOf(state *requestContext, s api.Summary) (steps []apitypes.Step) {
	rest := s.Elapsed - s.Waited
	for _, e := range state.steps.Entries() {
		step := apitypes.Step{Name: e.Step.String(), Seconds: e.Took.Seconds()}
		if e.Took >= (s.Elapsed-s.Waited)/10 { // each step waits for some node, but a short wait blames nobody
			for _, node := range e.Nodes {
				step.WaitedFor = append(step.WaitedFor, o.nameOf(node))
			}
			slices.Sort(step.WaitedFor)
		}
		steps, rest = append(steps, step), rest-e.Took
	}
	if s.Waited >= timing.Resolution {
		steps = append(steps, apitypes.Step{Name: "client", Seconds: s.Waited.Seconds()})
	}
	if rest >= timing.Resolution || steps == nil {
		steps = append(steps, apitypes.Step{Name: "other", Seconds: rest.Seconds()})
	}
	slices.SortStableFunc(steps, func(a, b apitypes.Step) int { return cmp.Compare(b.Seconds, a.Seconds) })
	return steps
}

// formatSteps returns a text such as "accept 1.402s (waited for h2, h3); prepare 2ms".
func formatSteps(steps []apitypes.Step) string {
	var texts []string
	for _, s := range steps {
		text := fmt.Sprint(s.Name, " ", time.Duration(s.Seconds*float64(time.Second)).Round(timing.Resolution))
		if s.WaitedFor != nil {
			text += " (waited for " + strings.Join(s.WaitedFor, ", ") + ")"
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, "; ")
}
