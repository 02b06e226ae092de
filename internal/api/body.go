package api

import (
	"cmp"
	"errors"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/estorajed/estorajed/internal/model/errcode"
)

const bodyDrainTimeout = 10 * time.Second // time limit for draining a body that is no longer needed

// body wraps a request body that is streamed to the store. Its Read method returns the final bytes only after verifying
// the client's checksums, such as Content-Digest. A checksum mismatch is therefore reported even if the caller stops
// after Content-Length bytes, without reading to io.EOF.
type body struct {
	source    io.Reader     // nil if the request has no body
	exchange  *exchange     // set together with source
	trailer   *http.Header  // the request's trailer; net/http fills it in at the end of the body
	waited    time.Duration // time spent waiting for the client, including while sending the response
	size      int64         // declared length, or -1 if unknown
	bytesRead int64         // bytes read so far
	digests   digests       // the client's checksums, verified at the end of the body
	err       error         // sticky error that every later Read returns; io.EOF after a complete body
}

// open sets up b to read the request's body. A body of undeclared length is limited to maxBytes.
func (b *body) open(x *exchange, maxBytes int64) {
	w, r := x.ResponseWriter, x.request
	b.source = r.Body
	b.size = r.ContentLength
	b.trailer = &r.Trailer
	if b.size < 0 {
		b.source = http.MaxBytesReader(w, r.Body, maxBytes)
	}
	b.exchange = x
	b.setDrainDeadline()
}

// setDrainDeadline sets a deadline for discarding the rest of a body that is no longer needed. net/http drains such a
// body before it sends the response.
func (b *body) setDrainDeadline() {
	if b.source == nil || b.err == io.EOF {
		return
	}
	timeout := bodyDrainTimeout
	if errors.Is(b.err, os.ErrDeadlineExceeded) {
		timeout = 0 // a read has already timed out, so do not wait again
	}
	b.exchange.conn.LimitDrain(timeout)
}

func (b *body) Read(p []byte) (int, error) {
	if b.source == nil && b.err == nil {
		b.err = b.verify()
	}
	if b.err != nil {
		return 0, b.err
	}
	n, err := b.receive(p)
	b.bytesRead += int64(n)
	b.digests.write(p[:n])
	if err == nil && b.bytesRead != b.size {
		return n, nil
	}
	if err == nil && b.digests.trailerAnnounced {
		_, err = b.receive(make([]byte, 1)) // over HTTP/2, net/http fills in the trailer only when a read returns io.EOF
	}
	if err != nil && !errors.Is(err, io.EOF) {
		b.err = &bodyError{err}
		return 0, b.err // io.ReadFull would drop an error that comes together with the last bytes
	}
	if b.err = b.verify(); b.err != io.EOF {
		return 0, b.err
	}
	return n, err
}

// readShortBody returns the whole body of a request that carries no value.
func (x *exchange) readShortBody(limit int64) (body []byte, err error) {
	if x.request.ContentLength <= limit {
		body, err = io.ReadAll(io.LimitReader(&x.body, limit+1))
	}
	if x.request.ContentLength > limit || int64(len(body)) > limit {
		return nil, refuse(errcode.TooLarge, "the body of %s may have at most %d bytes; nothing was done", x.request.Method, limit)
	}
	return body, err
}

// receive reads from the client, and records how long that took.
func (b *body) receive(p []byte) (int, error) {
	began := time.Now()
	n, err := b.exchange.conn.ReadBody(b.source, p)
	b.waited += time.Since(began)
	return n, err
}

// verify returns io.EOF if the body matches the checksums that the client sent, and the client may still send it.
func (b *body) verify() error {
	var trailer http.Header
	if b.trailer != nil {
		trailer = *b.trailer
	}
	if err := b.digests.verify(trailer); err != nil {
		return err
	}
	if x := b.exchange; x != nil && x.grantedAt != x.server.revocations.changes.Load() {
		return cmp.Or(x.route.grant(x.twin()), x.checkUploadRules(), io.EOF)
	}
	return io.EOF
}

// readErr returns the error from reading or verifying the body, or nil.
func (b *body) readErr() error {
	if b.err == io.EOF {
		return nil
	}
	return b.err
}
