//go:build system

package observability

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/model"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// exportTimeout is how long it may take until Jaeger shows a finished span.
const exportTimeout = 30 * time.Second

// checkTrace writes through the balancer until a write is both forwarded and traced. All spans of that write must form
// one trace. A replica forwards only writes of a contended key, so the test writes one key back to back to create
// contention.
func (r *observedRig) checkTrace(t *testing.T) {
	var id string
	poll.UntilContext(t, exportTimeout, func(ctx context.Context) error {
		for id == "" {
			resp, err := sendRequest(ctx, r.balancer.Address(), request{method: http.MethodPut, path: "/traced", size: 10}, 0)
			if err != nil {
				return fmt.Errorf("no write was both forwarded and traced: %w", err)
			}
			fields := strings.Split(resp.Header.Get("Traceresponse"), "-")
			if resp.Header.Get("Estorajed-Hops") == "1" && len(fields) == 4 && fields[3] == "01" {
				id = fields[1]
			}
		}
		return nil
	})
	const forwarded = "caddy balance > estorajed PUT /{key} > estorajed coordinate put > estorajed peer carry > estorajed peer carry > "
	const synced = "estorajed store put > estorajed journal sync"
	poll.UntilContext(t, exportTimeout, func(ctx context.Context) error {
		tr, err := r.trace(ctx, id)
		if err != nil {
			return err
		}
		paths := tr.paths()
		var errs []error
		for _, want := range []string{forwarded + synced, forwarded + "estorajed peer ask accept > estorajed peer ask accept > " + synced} {
			if !slices.Contains(paths, want) {
				errs = append(errs, fmt.Errorf("the span path %s is missing", want))
			}
		}
		for _, path := range paths {
			if !strings.HasPrefix(path, "caddy balance") {
				errs = append(errs, fmt.Errorf("the span path %s does not start at the balancer", path))
			}
		}
		if len(errs) > 0 {
			return fmt.Errorf("trace %s: %w; its span paths are:\n%s", id, errors.Join(errs...), strings.Join(paths, "\n"))
		}
		return nil
	})
}

// checkExemplar checks that an exemplar leads to a trace in Jaeger. Like Grafana, it uses the label trace_id.
func (r *observedRig) checkExemplar(t *testing.T) {
	const expr = "estorajed_http_request_duration_seconds_bucket"
	poll.UntilContext(t, exportTimeout, func(ctx context.Context) error {
		found, err := r.promAPI.QueryExemplars(ctx, expr, r.began, time.Now())
		if err != nil {
			return err
		}
		lastErr := fmt.Errorf("Prometheus has no exemplars of %s", expr)
		for _, series := range found {
			for _, exemplar := range series.Exemplars {
				id := string(exemplar.Labels[model.LabelName("trace_id")])
				if _, lastErr = r.trace(ctx, id); lastErr == nil {
					return nil
				}
			}
		}
		return lastErr
	})
}
