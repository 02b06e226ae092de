package api

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"

	"github.com/estorajed/estorajed/internal/feature/cas"
	"github.com/estorajed/estorajed/internal/feature/quota"
	"github.com/estorajed/estorajed/internal/feature/tfstate"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// put answers PUT and POST, both of which write the key's value.
func (x *exchange) put() error {
	x.uploadRules = x.rules()
	if err := cmp.Or(x.checkPlainWrite(), x.checkKeepable()); err != nil {
		return err
	}
	if err := checkQuery(x.request.URL, ttlParameter, lockParameter); err != nil {
		return err
	}
	lifetime, _, err := x.lifetime()
	if err != nil {
		return err
	}
	if lifetime.ByRule && tfstate.IsLock(x.request.Header.Get("Content-Type")) {
		lifetime = register.Lifetime{}
	}
	change := register.Change{Kind: register.Data, Lifetime: lifetime, Imported: len(x.request.Header[apitypes.ImportHeader]) > 0}
	err = x.precheck(&change)
	if change.Imported && (err == nil || errors.Is(err, register.ErrFull) || errors.Is(err, register.ErrPrecondition)) {
		if err := x.acquireTransfer(x.request.ContentLength); err != nil {
			return err
		}
		current, readErr := x.findImported(&change)
		if err = cmp.Or(err, readErr); current.Present() {
			x.answerUnchanged(&current)
			return nil
		}
	}
	if err != nil {
		return err
	}
	if err := x.acquireTransfer(x.request.ContentLength); err != nil {
		return err
	}
	outcome, err := x.store(change)
	if err != nil {
		return x.rootCause(err)
	}
	x.answerWrite(outcome, lifetime)
	return nil
}

func (x *exchange) answerWrite(outcome register.Outcome, lifetime register.Lifetime) {
	x.Header()[etagHeader] = []string{entityTag(outcome.Version)}
	x.setTTLHeader(cmp.Or(lifetime.Left, lifetime.TTL))
	if outcome.Replaced {
		x.WriteHeader(http.StatusOK)
		return
	}
	x.WriteHeader(http.StatusCreated)
}

// store writes the body or, if the body is a form, the file in it.
func (x *exchange) store(change register.Change) (register.Outcome, error) {
	value, size := io.Reader(&x.body), x.request.ContentLength
	switch {
	case x.isForm():
		f, err := x.openForm()
		if err != nil {
			return register.Outcome{}, err
		}
		if change.Metadata, err = metadataOf(http.Header(f.file.Header)); err != nil {
			return register.Outcome{}, err
		}
		value, size = f, -1
	case x.mayBeLockRequest():
		body, err := x.readShortBody(tfstate.HolderBytesMax)
		if err == nil && isLockRequest(body) { // as a plain write, it would give the lock to every run
			err = x.refuseLock(x.request.Method + " does not lock or unlock here: remove lock_method and unlock_method, so that Terraform sends LOCK and UNLOCK")
		}
		if err != nil {
			return register.Outcome{}, err
		}
		value = bytes.NewReader(body)
	}
	if x.rules().KeepFor(x.key) != 0 && tfstate.IsLock((&register.Record{Metadata: change.Metadata}).MediaType()) {
		return register.Outcome{}, refuse(errcode.BadValue, "a value of this type is a lock, which -keep does not keep: send LOCK, or another type; nothing was stored")
	}
	if x.request.URL.RawQuery != "" {
		change.LockID = x.request.URL.Query().Get(lockParameter)
	}
	change.Fenced = change.LockID != "" || x.mayBeFromTerraform()
	return x.keys().Write(x.ctx, x.key, change, value, size)
}

// keys returns the Keys through which this request writes.
func (x *exchange) keys() attributedKeys { return attributedKeys{x.server.config.Keys, x} }

// attributedKeys names the client in each write, and notes the version for the audit log.
type attributedKeys struct {
	cas.Keys
	x *exchange
}

func (a attributedKeys) Write(ctx context.Context, k key.Key, change register.Change, value io.Reader, size int64) (register.Outcome, error) {
	change.Client, change.Writer = a.x, a.x.tokenName
	outcome, err := a.Keys.Write(ctx, k, change, value, size)
	if err == nil {
		a.x.written = outcome.Version
	}
	return outcome, err
}

// HungUp implements register.Client.
func (x *exchange) HungUp() bool { return x.conn.HungUp() }

// readRecord is a linearizable read of the request's key, without the value.
func (x *exchange) readRecord() (register.Record, error) {
	return cas.ReadRecord(x.ctx, x.server.config.Keys, x.key)
}

// precheck runs all checks that do not need the body. It also fills in the change's metadata and condition.
func (x *exchange) precheck(change *register.Change) error {
	h, limit := x.request.Header, x.server.config.MaxValueSize
	if err := x.checkLength(); err != nil {
		return err
	}
	if x.request.Method == http.MethodPut && baseMediaType(h.Get("Content-Type")) == formType {
		return refuse(errcode.BadValue,
			"PUT stores the body as it is, but this body is a multipart form: send the file itself (curl -T FILE), or send the form by POST; nothing was stored")
	}
	if len(h["Content-Range"]) > 0 {
		return refuse(errcode.BadValue,
			"Content-Range is not supported for writes: send the whole value; nothing was stored")
	}
	if x.request.ContentLength > limit && !x.isForm() || x.request.ContentLength > limit+maxFormOverhead {
		x.discardRefusedBody()
		return tooLarge(limit)
	}
	condition, err := writeConditionOf(h)
	if err != nil {
		return err
	}
	if change.Metadata, err = metadataOf(h); err != nil {
		return err
	}
	if x.body.digests, err = digestsOf(x.request); err != nil {
		return err
	}
	// The client's checksums are normally verified when the body is read. An empty body might not get read, so verify
	// them here.
	if x.request.ContentLength == 0 {
		if _, err := io.Copy(io.Discard, &x.body); err != nil {
			return err
		}
	}
	if err := x.server.config.Writable(x.request.ContentLength); err != nil {
		return err
	}
	change.Condition, err = x.precheckCondition(&condition)
	return err
}

// checkLength rejects an HTTP/1.0 write that has no Content-Length. HTTP/1.0 has no chunked encoding, so net/http would
// treat the body as empty, even though the client may still be sending it. HTTP/1.1 is unambiguous: a request with
// neither Content-Length nor chunked encoding has no body.
func (x *exchange) checkLength() error {
	if _, sent := x.request.Header["Content-Length"]; sent || x.request.ProtoAtLeast(1, 1) {
		return nil
	}
	x.conn.LingerOnClose()
	return &refusal{
		code: errcode.LengthRequired, header: map[string]string{"Connection": "close"},
		text: "an HTTP/1.0 write needs a Content-Length, so that the server knows where the body ends; nothing was stored",
	}
}

// precheckCondition returns the condition that Keys.Write must check. In two cases, it first checks c against the key's
// current record, so that the client may get 412 early:
//   - The request has If-Unmodified-Since. Keys.Write compares only versions, so the date must be checked here.
//   - The body may be long, or the client awaits 100 Continue. Failing early saves the client the upload.
func (x *exchange) precheckCondition(c *condition) (register.Condition, error) {
	size := x.request.ContentLength
	short := size == 0 || 0 < size && size <= register.InlineMax && x.request.Header.Get("Expect") == ""
	if !c.appliesToWrites() || short && c.unmodifiedSince.IsZero() {
		return c.Condition, nil
	}
	record, err := x.readRecord()
	if err != nil {
		return register.Condition{}, err
	}
	return c.checkWrite(&record)
}

// rootCause returns the error to report for a failed write. An UnknownError is always returned unchanged, because the
// write may have been applied. In other cases an error from the request body is preferred, because err is only a
// consequence of it.
func (x *exchange) rootCause(err error) error {
	if _, unknown := errors.AsType[*register.UnknownError](err); unknown {
		return err
	}
	if bodyErr := x.body.readErr(); bodyErr != nil {
		return bodyErr
	}
	if lost, ok := errors.AsType[*tfstate.LostError](err); ok {
		return x.refuseSave(lost)
	}
	if _, exceeded := errors.AsType[*quota.ExceededError](err); exceeded && x.request.ContentLength >= 0 {
		x.discardRefusedBody()
	}
	return err
}

// delete answers DELETE.
func (x *exchange) delete() error {
	if err := cmp.Or(x.checkPlainWrite(), x.checkKeepable()); err != nil {
		return err
	}
	if err := checkQuery(x.request.URL); err != nil {
		return err
	}
	condition, err := writeConditionOf(x.request.Header)
	if err != nil {
		return err
	}
	if x.mayBeLockRequest() {
		body, err := x.readShortBody(tfstate.HolderBytesMax)
		if err != nil {
			return err
		}
		if isLockRequest(body) { // as a plain delete, it would free any holder's lock
			return x.unlockAs(body)
		}
	}
	if errors.Is(x.server.config.Writable(0), register.ErrPurgesBehind) {
		return register.ErrPurgesBehind // or one client's deletes would keep all writers out
	}
	if !condition.appliesToWrites() { // a condition is about one key
		if err := x.checkNotAFolder(); err != nil {
			return err
		}
	}
	change := register.Change{Kind: register.Tombstone}
	if change.Condition, err = x.precheckCondition(&condition); err != nil {
		return err
	}
	if _, err := x.keys().Write(x.ctx, x.key, change, nil, 0); err != nil {
		return err
	}
	x.WriteHeader(http.StatusNoContent)
	return nil
}
