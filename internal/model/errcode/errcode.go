// Package errcode has the codes of all JSON errors. Programs decide by the code, so the text of an error may change.
// The codes are public names: none may change its meaning. The manual's errors.md prints the table.
package errcode

import "fmt"

// A Code says why a request has failed.
type Code string

// The codes, in the order of their statuses.
var (
	BadKey             = define("bad_key", 400, "the key is empty, too long or reserved")
	BadValue           = define("bad_value", 400, "the body, its digest or its metadata cannot be stored")
	BadRequest         = define("bad_request", 400, "a parameter or a header is wrong")
	Unsupported        = define("unsupported", 400, "the request is one of S3 or WebDAV")
	TLSRequired        = define("tls_required", 400, "this port speaks TLS")
	Unauthorized       = define("unauthorized", 401, "the token is missing or unknown")
	TokenDenied        = define("token_denied", 403, "the token lacks the scope or the prefix")
	Forbidden          = define("forbidden", 403, "a browser may not do this, or may not use this host name")
	LocalOnly          = define("local_only", 403, "only a program on a node's machine may give this command")
	DepthRequired      = define("depth_required", 403, "a `PROPFIND` asks for every depth")
	NotFound           = define("not_found", 404, "there is no such key, version or folder")
	NoEndpoint         = define("no_endpoint", 404, "there is no such endpoint or command here")
	MethodNotAllowed   = define("method_not_allowed", 405, "`Allow` has the methods of this path")
	ClientStalled      = define("client_stalled", 408, "the header or the body came too slowly")
	Conflict           = define("conflict", 409, "the key's present state does not allow this")
	CommandFailed      = define("command_failed", 409, "a command for the cluster was refused, or etcd did not confirm it")
	LockLost           = define("lock_lost", 409, "a Terraform state comes from a run that does not hold its lock")
	LengthRequired     = define("length_required", 411, "an HTTP/1.0 write has no `Content-Length`")
	PreconditionFailed = define("precondition_failed", 412, "the condition does not hold")
	TooLarge           = define("too_large", 413, "the value is longer than `-max-value-size`, or another body is over its limit, which the message names")
	QuotaExceeded      = define("quota_exceeded", 413, "the value does not fit into the quota of its prefix")
	BadRange           = define("bad_range", 416, "the value has no byte in this range")
	Locked             = define("locked", 423, "somebody else holds the lock")
	Overloaded         = define("overloaded", 429, "too many requests, connections or deletes; or other writes of the key, or a change of its rules, came first")
	Internal           = define("internal", 500, "a bug or an error of the system; the log has the cause under the trace id")
	UpgradeRequired    = define("upgrade_required", 501, "the request needs all nodes upgraded")
	NotReady           = define("not_ready", 503, "the node is starting or unfit, or `/_ready` says no; ask another")
	ShuttingDown       = define("shutting_down", 503, "the node is stopping; ask another")
	DiskFailed         = define("disk_failed", 503, "the node's disk has failed; until a restart it serves no write, and no key that it was writing")
	NoQuorum           = define("no_quorum", 503, "too few replicas of the key, or of a listed partition, can be reached")
	Damaged            = define("damaged", 503, "too many copies of the key are damaged; a write or delete without a condition mends it")
	KeysLost           = define("keys_lost", 503, "a list would lack keys that were lost; `incomplete=true` lists the others")
	Unavailable        = define("unavailable", 503, "another passing cause, or the balancer reaches no node; try again")
	OutcomeUnknown     = define("outcome_unknown", 504, "the write may have been applied, or may still land; a balancer may send 502")
	DiskFull           = define("disk_full", 507, "the disk is full; reads go on, and so do deletes that are not under `-keep`")
)

// An Error is a refusal that the client gets with this code and text.
type Error struct {
	Code Code
	Text string
}

func (e *Error) Error() string { return e.Text }

// Errorf returns an *Error.
func Errorf(code Code, format string, args ...any) error {
	return &Error{code, fmt.Sprintf(format, args...)}
}

// A Row describes one code.
type Row struct {
	Code    Code
	Status  int // of the HTTP response
	Meaning string
}

// Table has all codes. It is constant after the package's initialization.
var Table []Row

func define(code Code, status int, meaning string) Code {
	Table = append(Table, Row{code, status, meaning})
	return code
}

// Status returns the HTTP status that goes with c, or 0 if c is not in the table.
func (c Code) Status() int {
	for _, row := range Table {
		if row.Code == c {
			return row.Status
		}
	}
	return 0
}

// A Body is the JSON of an error.
type Body struct {
	Error   string `json:"error"`
	Code    Code   `json:"code"` // missing before release 0.4
	TraceID string `json:"trace_id"`
}
