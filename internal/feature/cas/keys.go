package cas

import (
	"context"
	"io"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// Keys carries out operations on keys. Its methods may run concurrently.
type Keys interface {
	// Write applies change to k if the change's condition holds. It returns once the change is durable. body is nil for
	// a tombstone. size is the body's length in bytes, or -1 if unknown. Write reads body to its end, and does not use
	// it after returning. A returned error is either defined in register/errors.go, or is an error from body.Read,
	// possibly wrapped. After an error from body.Read, nothing is stored.
	Write(ctx context.Context, k key.Key, change register.Change, body io.Reader, size int64) (register.Outcome, error)
	// Read returns the key's record. If the record holds a value, body reads that value from its start. The caller must
	// close body. With eventual=true, the read is eventually consistent and needs only one replica's copy. Reading from
	// body yields only verified data. Damaged data is reported as a *register.DamageError.
	Read(ctx context.Context, k key.Key, eventual bool) (rec register.Record, body io.ReadSeekCloser, err error)
}

// ReadRecord is a linearizable read without the value.
func ReadRecord(ctx context.Context, keys Keys, k key.Key) (register.Record, error) {
	rec, body, err := keys.Read(ctx, k, false)
	if body != nil {
		body.Close()
	}
	return rec, err
}

// AtEnd returns a body that calls last before it returns its final bytes. So last runs after a slow upload, but before
// the write can take effect. An error from last fails the write. size is -1 if it is unknown.
func AtEnd(body io.Reader, size int64, last func() error) io.Reader {
	return &endingBody{body: body, left: size, last: last}
}

type endingBody struct {
	body io.Reader
	left int64
	last func() error // nil once it was called
	err  error        // what last has returned
}

func (b *endingBody) Read(p []byte) (int, error) {
	n, err := b.body.Read(p)
	if b.left -= int64(n); b.last != nil && (err == io.EOF || err == nil && b.left == 0) {
		b.err, b.last = b.last(), nil
	}
	if b.err != nil {
		return 0, b.err // io.ReadFull would drop an error that comes together with the last bytes
	}
	return n, err
}
