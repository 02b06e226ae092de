package observe

import (
	"context"
	"errors"
	"net/http"

	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

const peerScanSpanName = "peer scan"

// Listing returns c with its scans and reads instrumented. self is this node.
func (o *Observer) Listing(self ring.NodeID, c listing.Config) listing.Config {
	scan, read := c.Scan, c.Read
	c.Scan = func(ctx context.Context, node ring.NodeID, epoch uint64, r inventory.ScanRequest) (inventory.ScanAnswer, error) {
		name, options := peerScanSpanName, clientSpanOptions
		if node == self {
			name, options = "store scan", telemetry.SpanOptions{}
		}
		ctx, span := o.tracer.StartWithOptions(ctx, name, options)
		start := startStopwatch()
		a, err := scan(ctx, node, epoch, r)
		result := scanResult(epoch, &a, err)
		o.metrics.ListScans.At(result).Inc()
		if result == ScanOK {
			o.metrics.ListScanDuration.At().Observe(start.elapsed().Seconds(), traceOf(ctx))
		}
		if span.Recording() {
			span.Set(nodeKey.String(o.nameOf(node)))
		}
		endScanSpan(span, result, &a, err)
		return a, err
	}
	c.Read = func(ctx context.Context, k key.Key) (register.Record, error) {
		o.metrics.ListReads.At().Inc()
		ctx, span := o.tracer.Start(ctx, "list read")
		rec, err := read(ctx, k)
		if span.Recording() {
			endSpan(span, resultOfRead(&rec, err), err, keyHashKey.String(o.HashKey(k)))
		}
		return rec, err
	}
	return c
}

func (a *instrumentedLocal) Scan(ctx context.Context, epoch uint64, r inventory.ScanRequest) (inventory.ScanAnswer, error) {
	ctx, span := a.o.tracer.StartWithOptions(ctx, peerScanSpanName, serverSpanOptions)
	answer, err := a.Local.Scan(ctx, epoch, r)
	endScanSpan(span, scanResult(epoch, &answer, err), &answer, err)
	return answer, err
}

func scanResult(epoch uint64, a *inventory.ScanAnswer, err error) int {
	switch {
	case err == nil && a.Epoch == epoch:
		return ScanOK
	case err == nil:
		return ScanStale
	case errors.Is(err, inventory.ErrIndexBuilding):
		return ScanBuilding
	case errors.Is(err, inventory.ErrScanUnsupported):
		return ScanUnsupported
	case errors.Is(err, context.Canceled):
		return ScanAbandoned
	}
	return ScanFailed
}

func endScanSpan(span telemetry.Span, result int, a *inventory.ScanAnswer, err error) {
	if !span.Recording() {
		return
	}
	span.Set(listKeysKey.Int(len(a.Entries)))
	if result != ScanOK {
		span.Set(resultKey.String(ScanResults.Values[result]))
	}
	if result == ScanFailed {
		span.Fail(ScanResults.Values[result], err)
	}
	span.End()
}

// listFinished counts a list or an export. If the response was cut off, its status is that of the cause.
func (ro *requestObserver) listFinished(state *requestContext, s api.Summary, t telemetry.Trace) {
	m, format, result := ro.metrics, ListFormats.Index(s.ListFormat), ListFailed
	switch {
	case s.Status == http.StatusOK:
		result = ListOK
		m.ListDuration.At(format).Observe(s.Elapsed.Seconds(), t)
	case s.Status == http.StatusServiceUnavailable:
		result = ListUnavailable
	case s.Status == http.StatusTooManyRequests:
		result = ListOverload
	case s.Status < http.StatusInternalServerError:
		result = ListClient
	}
	m.Lists.At(format, result).Inc()
	m.ListKeys.At(format).Add(float64(s.Listed))
	m.ListBytes.At(format).Add(float64(s.BytesOut))
	if state.span.Recording() {
		state.span.Set(listFormatKey.String(s.ListFormat), listKeysKey.Int64(s.Listed))
	}
}
