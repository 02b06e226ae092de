package observe

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"io"

	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/telemetry"
)

// Keys returns a wrapper that counts and times operations on keys. Each write also gets a span `coordinate ...`. A read
// gets no span, because that span would only duplicate the span of the HTTP request.
func (o *Observer) Keys(next api.Keys) api.Keys {
	return &keys{o, next}
}

type keys struct {
	*Observer
	next api.Keys
}

// coordinatorSpanName returns the name of an operation's span.
func coordinatorSpanName(op int) string {
	return [...]string{OpPut: "coordinate put", OpDelete: "coordinate delete"}[op]
}

func (d *keys) Write(ctx context.Context, k key.Key, change register.Change, body io.Reader, size int64) (register.Outcome, error) {
	op := OpPut
	if change.Kind == register.Tombstone {
		op = OpDelete
	}
	ctx, span := d.tracer.Start(ctx, coordinatorSpanName(op))
	if body != nil {
		body = &upload{from: body}
	}
	setCoordinator(ctx, 0)
	start := startStopwatch()
	outcome, err := d.next.Write(ctx, k, change, body, size)
	result := resultOfUpload(body, err)
	if op == OpDelete && result == ResultOK && !outcome.Replaced {
		result = ResultNotFound
	}
	d.metrics.CoordinatorDuration.At(op, Linearizable).Observe(start.elapsed().Seconds(), telemetry.TraceOf(ctx))
	d.metrics.CoordinatorOps.At(op, Linearizable, result).Inc()
	end(span, result, err, valueBytes.Int64(size))
	return outcome, err
}

func (d *keys) Read(ctx context.Context, k key.Key, eventual bool) (register.Record, io.ReadSeekCloser, error) {
	consistency := Linearizable
	if eventual {
		consistency = Eventual
	}
	if eventual && d.tracer.Keeps(ctx) {
		telemetry.SpanOf(ctx).Set(consistencyKey.String(Consistency.Values[consistency]))
	}
	setCoordinator(ctx, 0)
	start := startStopwatch()
	rec, body, err := d.next.Read(ctx, k, eventual)
	result := resultOf(err)
	if result == ResultOK && !rec.Present() {
		result = ResultNotFound
	}
	d.metrics.CoordinatorDuration.At(OpGet, consistency).Observe(start.elapsed().Seconds(), telemetry.TraceOf(ctx))
	d.metrics.CoordinatorOps.At(OpGet, consistency, result).Inc()
	return rec, body, err
}

// hashed returns the hash of k as 16 hexadecimal digits. Spans and log lines show the hash instead of the key.
func (o *Observer) hashed(k key.Key) string {
	var hash [8]byte
	binary.BigEndian.PutUint64(hash[:], o.hash(k))
	return hex.EncodeToString(hash[:])
}
