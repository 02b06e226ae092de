package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/errcode"
)

// A ConnectionError means that no complete response arrived.
type ConnectionError struct {
	Address string
	Err     error

	timeout time.Duration
	inBody  bool
}

func (e *ConnectionError) Error() string {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](e.Err)
	_, plain := errors.AsType[tls.RecordHeaderError](e.Err)
	switch {
	case e.inBody:
		return fmt.Sprintf("the response from %s was cut short: %v", e.Address, e.Err)
	case untrusted:
		return fmt.Sprintf("the server on %s is not trusted: %v", e.Address, e.Err)
	case plain:
		return fmt.Sprintf("the server on %s does not speak TLS: write http:// instead of https://, and give no certificates", e.Address)
	case errors.Is(e.Err, context.DeadlineExceeded) && e.timeout > 0:
		return fmt.Sprintf("no answer from %s within %v", e.Address, e.timeout)
	}
	return fmt.Sprintf("no node answers on %s: %v", e.Address, e.Err)
}

func (e *ConnectionError) Unwrap() error { return e.Err }

// NotSent reports whether the request certainly did not reach the server. Otherwise it may have taken effect.
func (e *ConnectionError) NotSent() bool {
	op, _ := errors.AsType[*net.OpError](e.Err)
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](e.Err)
	_, plain := errors.AsType[tls.RecordHeaderError](e.Err)
	return op != nil && op.Op == "dial" || untrusted || plain || e.Err == errRestarted
}

// A StatusError is a response whose status is not 2xx.
type StatusError struct {
	Address string
	Status  int
	Code    errcode.Code // empty if the body has none, and olderCode knows none
	Message string       // the server's explanation; empty if the body is not an error of estorajed
}

const maxErrorSize = 64 << 10 // bytes that are read of an error's body

// plainTextRefusal matches what Caddy and nginx answer to plain text at a port with TLS.
var plainTextRefusal = regexp.MustCompile(`HTTP request (was sent )?to (an )?HTTPS`)

func newStatusError(address string, resp *http.Response) *StatusError {
	var body errcode.Body
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorSize))
	_ = json.Unmarshal(text, &body) // the status stands without a message, too
	if resp.StatusCode == http.StatusBadRequest && body.Code == "" && plainTextRefusal.Match(text) {
		body = errcode.Body{Error: "this port speaks TLS: write https:// instead of http://", Code: errcode.TLSRequired}
	}
	return &StatusError{Address: address, Status: resp.StatusCode, Code: cmp.Or(body.Code, olderCode(resp.StatusCode, body.Error)), Message: body.Error}
}

// olderCode recognizes the errors of the releases up to 0.3, which send no code. It knows only those that a command
// treats specially.
func olderCode(status int, text string) errcode.Code {
	switch {
	case status == http.StatusBadRequest && strings.HasPrefix(text, "this port speaks TLS"):
		return errcode.TLSRequired
	case status == http.StatusBadRequest && strings.HasSuffix(text, "nothing was stored"):
		return errcode.BadValue
	case status == http.StatusBadRequest && strings.HasPrefix(text, "?ttl="):
		return errcode.Unsupported
	case status == http.StatusForbidden && strings.HasPrefix(text, "the token "):
		return errcode.TokenDenied
	case status == http.StatusNotFound && text != "":
		return errcode.NoEndpoint
	case status == http.StatusServiceUnavailable && strings.Contains(text, "without a condition makes the key usable"):
		return errcode.Damaged
	}
	return ""
}

func (e *StatusError) Error() string {
	if e.Message == "" {
		return (&ProtocolError{e.Address, e.Status}).Error()
	}
	return e.Message
}

// StatusOf returns the status of the *StatusError in err, or 0 if there is none.
func StatusOf(err error) int {
	if e, ok := errors.AsType[*StatusError](err); ok {
		return e.Status
	}
	return 0
}

// CodeOf returns the code of the *StatusError in err, or "" if there is none.
func CodeOf(err error) errcode.Code {
	if e, ok := errors.AsType[*StatusError](err); ok {
		return e.Code
	}
	return ""
}

// A ProtocolError is a successful response whose body is not what a node would send.
type ProtocolError struct {
	Address string
	Status  int
}

func (e *ProtocolError) Error() string {
	return fmt.Sprintf("the server on %s is not estorajed (%d %s)", e.Address, e.Status, http.StatusText(e.Status))
}
