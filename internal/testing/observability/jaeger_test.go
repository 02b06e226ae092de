//go:build system

package observability

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// A trace holds the spans that Jaeger has stored for one request.
type trace struct {
	Spans []struct {
		SpanID        string
		OperationName string
		ProcessID     string
		References    []struct{ RefType, SpanID string }
	}
	Processes map[string]struct{ ServiceName string }
}

// trace asks Jaeger for a trace.
func (r *observedRig) trace(ctx context.Context, id string) (trace, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, r.jaegerURL+"/traces/"+id, nil)
	if err != nil {
		return trace{}, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return trace{}, err
	}
	defer resp.Body.Close()
	var body struct{ Data []trace }
	if resp.StatusCode != http.StatusOK {
		return trace{}, fmt.Errorf("Jaeger returned status %d for trace %s", resp.StatusCode, id)
	}
	if err := json.NewDecoder(resp.Body).Decode(&body); err != nil {
		return trace{}, err
	}
	if len(body.Data) != 1 || len(body.Data[0].Spans) == 0 {
		return trace{}, fmt.Errorf("Jaeger has %d traces with the ID %s; want one, with at least one span", len(body.Data), id)
	}
	return body.Data[0], nil
}

// paths returns the path of each span from the root. Each element is a service and an operation, as in "caddy balance >
// estorajed PUT /{key}". If a parent is missing, the path begins with "?".
func (tr trace) paths() []string {
	parents, names := map[string]string{}, map[string]string{}
	for _, s := range tr.Spans {
		names[s.SpanID] = tr.Processes[s.ProcessID].ServiceName + " " + s.OperationName
		for _, ref := range s.References {
			if ref.RefType == "CHILD_OF" {
				parents[s.SpanID] = ref.SpanID
			}
		}
	}
	var list []string
	for id := range names {
		var path []string
		for spanID := id; spanID != "" && len(path) <= len(names); spanID = parents[spanID] {
			name, ok := names[spanID]
			if !ok {
				name = "?"
			}
			path = append(path, name)
		}
		slices.Reverse(path)
		list = append(list, strings.Join(path, " > "))
	}
	slices.Sort(list)
	return list
}
