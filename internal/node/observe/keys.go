package observe

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"io"

	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/feature/cas"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// Keys returns a wrapper that counts and times operations on keys. Each write also gets a span, `coordinate put` or
// `coordinate delete`. A read gets none, because the HTTP request's span already covers it.
func (o *Observer) Keys(next cas.Keys) cas.Keys {
	return &instrumentedKeys{o, next}
}

type instrumentedKeys struct {
	*Observer
	next cas.Keys
}

// coordinatorSpanName returns the name of an operation's span.
func coordinatorSpanName(op int) string {
	return [...]string{OpPut: "coordinate put", OpDelete: "coordinate delete"}[op]
}

func (ik *instrumentedKeys) Write(ctx context.Context, k key.Key, change register.Change, body io.Reader, size int64) (register.Outcome, error) {
	op := OpPut
	if change.Kind == register.Tombstone {
		op = OpDelete
	}
	ctx, span := ik.tracer.Start(ctx, coordinatorSpanName(op))
	if body != nil {
		body = &uploadReader{src: body}
	}
	setCoordinator(ctx, 0)
	start := startStopwatch()
	outcome, err := ik.next.Write(ctx, k, change, body, size)
	result := resultOfUpload(body, err)
	if op == OpDelete && result == ResultOK && !outcome.Replaced {
		result = ResultNotFound
	}
	ik.metrics.CoordinatorDuration.At(op, Linearizable).Observe(start.elapsed().Seconds(), traceOf(ctx))
	ik.metrics.CoordinatorOps.At(op, Linearizable, result).Inc()
	endSpan(span, result, err, valueBytesKey.Int64(size))
	return outcome, err
}

func (ik *instrumentedKeys) Read(ctx context.Context, k key.Key, eventual bool) (rec register.Record, body io.ReadSeekCloser, err error) {
	consistency := Linearizable
	if eventual {
		consistency = Eventual
	}
	trace := traceOf(ctx)
	if eventual && trace.Sampled {
		telemetry.SpanOf(ctx).Set(consistencyKey.String(Consistency.Values[consistency]))
	}
	setCoordinator(ctx, 0)
	if r := requestOf(ctx); r != nil && Routes.Values[r.route] == api.RouteWait {
		return ik.next.Read(ctx, k, eventual) // the service level is made from the metrics below, and excludes waiters
	}
	start := startStopwatch()
	rec, body, err = ik.next.Read(ctx, k, eventual)
	result := resultOfRead(&rec, err)
	ik.metrics.CoordinatorDuration.At(OpGet, consistency).Observe(start.elapsed().Seconds(), trace)
	ik.metrics.CoordinatorOps.At(OpGet, consistency, result).Inc()
	return rec, body, err
}

// HashKey returns the hash of k as 16 hexadecimal digits. Spans and log lines show the hash instead of the key.
func (o *Observer) HashKey(k key.Key) string {
	var hash [8]byte
	binary.BigEndian.PutUint64(hash[:], o.hash(k))
	return hex.EncodeToString(hash[:])
}
