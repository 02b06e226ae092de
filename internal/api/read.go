package api

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// get answers GET and HEAD.
func (x *exchange) get() error {
	if x.browses {
		return x.browse()
	}
	return x.read(x.server.config.OnServed)
}

// read answers with the key's state. If the key has a value, read calls served, unless that is nil.
func (x *exchange) read(served func(key.Key, *register.Record)) error {
	if found, err := x.readIfPresent(served); found || err != nil {
		return err
	}
	return x.answerAbsent()
}

// readIfPresent is read, but sends nothing if the key has no value.
func (x *exchange) readIfPresent(served func(key.Key, *register.Record)) (found bool, _ error) {
	if err := x.checkPlainRead(); err != nil {
		return false, err
	}
	eventual, err := consistencyOf(x.request.URL)
	if err != nil {
		return false, err
	}
	condition, err := conditionOf(x.request.Header)
	if err != nil {
		return false, err
	}
	record, value, err := x.server.config.Keys.Read(x.ctx, x.key, eventual)
	if value != nil {
		defer value.Close()
	}
	if err != nil || !record.Present() {
		return false, err
	}
	if served != nil {
		served(x.key, &record)
	}
	return true, x.answerRead(&condition, &record, value)
}

// answerAbsent sends a 404 without a body, so a script that captures curl's output gets an empty string.
func (x *exchange) answerAbsent() error {
	if !x.browses && x.isPublic(folderOf(x.key)) { // a browser may get a folder here
		x.Header().Add("Vary", "Accept")
	}
	x.Header()["Content-Length"] = zeroLength
	x.Header()["Cache-Control"] = noCache
	x.WriteHeader(http.StatusNotFound)
	return nil
}

// answerRead sends the response for the result of a read.
func (x *exchange) answerRead(condition *condition, record *register.Record, value io.ReadSeeker) error {
	if !record.Present() { // conditions do not apply to a missing value (RFC 9110, section 13.2.1)
		return x.answerAbsent()
	}
	if err := x.confineValue(record); err != nil { // also for a 304, which updates the headers of a cached value
		return err
	}
	x.setTTL(record)
	switch condition.readStatus(record) {
	case http.StatusPreconditionFailed:
		return register.ErrPrecondition
	case http.StatusNotModified:
		x.Header()[etagHeader], x.Header()["Cache-Control"] = []string{entityTag(record.Version)}, noCache
		x.WriteHeader(http.StatusNotModified)
		return nil
	}
	if value == nil {
		return errors.New("the key exists, but Keys.Read returned no reader for its value")
	}
	return x.sendValue(record, value)
}

// etagHeader is spelled as in the RFC, because client scripts expect that spelling. Use the constant as a map key
// directly, because the methods of http.Header would change it to "Etag".
const etagHeader = "ETag"

// Header values that are always the same. All responses share them, so nothing may change them.
var (
	zeroLength        = []string{"0"}
	acceptRangesBytes = []string{"bytes"}
	nosniff           = []string{"nosniff"}
	// Without Cache-Control: no-cache, caches would use Last-Modified to guess how long the response stays fresh.
	noCache = []string{"no-cache"}
)

// sendValue sends the value, or the part that the client asked for.
func (x *exchange) sendValue(record *register.Record, value io.ReadSeeker) error {
	length := record.Value.Length
	part, status := section{0, length}, http.StatusOK
	if requested, ok := rangeOf(x.request.Header, record); ok && x.request.Method == http.MethodGet {
		if part, ok = requested.resolve(length); !ok {
			return rangeNotSatisfiable(length)
		}
		status = http.StatusPartialContent
		x.Header()["Content-Range"] = []string{part.contentRange(length)}
	}
	x.setValueHeaders(record, part.length)
	if err := x.addDigest(value, length); err != nil {
		return err
	}
	checksCharset := part.start == 0 && x.guessesCharset(record)
	if x.request.Method == http.MethodHead {
		if checksCharset { // if the value cannot be read, the guess stands
			_ = x.readChunks(value, min(length, chunkBytes), "", func(chunk []byte, _ int64) error { x.correctCharset(chunk); return nil })
		}
		x.WriteHeader(status)
		return nil
	}
	if err := x.acquireTransfer(part.length); err != nil {
		return err
	}
	if part.start > 0 {
		if _, err := value.Seek(part.start, io.SeekStart); err != nil {
			return fmt.Errorf("seek to byte %d of the value: %w", part.start, err)
		}
	}
	return x.stream(status, value, part.length, checksCharset)
}

// addDigest sets Repr-Digest to the digest of the whole value, if the client asked for it. With HEAD, a client can thus
// check a value without downloading it. Computing the digest costs an extra read of the value.
func (x *exchange) addDigest(value io.ReadSeeker, length int64) error {
	algorithm := preferredAlgorithm(x.request.Header)
	if algorithm == "" {
		return nil
	}
	if err := x.acquireTransfer(length); err != nil {
		return err
	}
	sum := newHash(algorithm)
	err := x.readChunks(value, length, "to compute its digest", func(chunk []byte, _ int64) error {
		sum.Write(chunk)
		return x.ctx.Err()
	})
	if err != nil {
		return err
	}
	if _, err := value.Seek(0, io.SeekStart); err != nil {
		return fmt.Errorf("seek back to the value's first byte: %w", err)
	}
	x.Header()["Repr-Digest"] = []string{algorithm + "=:" + base64.StdEncoding.EncodeToString(sum.Sum(nil)) + ":"}
	return nil
}

func rangeNotSatisfiable(length int64) error {
	total := strconv.FormatInt(length, 10)
	return &refusal{
		code:   errcode.BadRange,
		header: map[string]string{"Content-Range": "bytes */" + total},
		text:   "the range lies outside the value, which is " + total + " bytes long",
	}
}

// stream sends length bytes of value. It reads the first chunk before sending the status. If that read fails, the
// client can still get an error response. On a later error the connection is cut, and the client notices the missing
// bytes.
func (x *exchange) stream(status int, value io.Reader, length int64, checksCharset bool) error {
	if length == 0 {
		x.WriteHeader(status)
		return nil
	}
	return x.readChunks(value, length, "to send it", func(chunk []byte, bytesRead int64) error {
		if x.status == 0 {
			if checksCharset {
				x.correctCharset(chunk)
			}
			x.WriteHeader(status)
		}
		began := time.Now()
		_, err := x.Write(chunk)
		if err == nil && bytesRead == length && bytesRead > chunkBytes {
			// Without Flush, net/http would send the last buffered bytes after the handler has returned. An error at
			// that point could not be reported.
			err = http.NewResponseController(x.ResponseWriter).Flush()
		}
		x.body.waited += time.Since(began)
		if err != nil {
			return &clientGoneError{err}
		}
		return nil
	})
}

// readChunks reads length bytes of a value through one buffer. It calls the given function for each chunk, with the
// number of bytes read so far. The purpose string appears in error messages, to say why the value was being read.
func (x *exchange) readChunks(value io.Reader, length int64, purpose string, fn func(chunk []byte, bytesRead int64) error) error {
	buffer := x.server.buffers.Get().(*[chunkBytes]byte)
	defer x.server.buffers.Put(buffer)
	for bytesRead := int64(0); bytesRead < length; {
		chunk := buffer[:min(chunkBytes, length-bytesRead)]
		if _, err := io.ReadFull(value, chunk); err != nil {
			return fmt.Errorf("read the value %s, at byte %d of %d: %w", purpose, bytesRead, length, err)
		}
		bytesRead += int64(len(chunk))
		if err := fn(chunk, bytesRead); err != nil {
			return err
		}
	}
	return nil
}
