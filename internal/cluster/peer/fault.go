package peer

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/register"
)

// A fault is an error encoded for the wire. The errors listed in sentinels and encodePart survive encoding, so
// errors.Is and errors.As also match them on the receiving node. Other errors are sent as text only, because they could
// mislead the receiving node. Suppose that node A calls B, and B fails because it cannot reach C. If B's error still
// matched register.ErrUnreachable, A would wrongly conclude that its request never reached B.

// errOtherIncarnation is returned if an operation is addressed to an earlier run (incarnation) of the server's process.
// It matches register.ErrUnreachable on both client and server.
var errOtherIncarnation error = &notStartedError{errors.New("the target node has been restarted")}

// sentinels lists the sentinel errors that survive encoding, each with its wire code.
var sentinels = [...]struct {
	code wire.Fault_Code
	err  error
}{
	{wire.Fault_PRECONDITION, register.ErrPrecondition},
	{wire.Fault_FULL, register.ErrFull},
	{wire.Fault_FAILED, register.ErrFailed},
	{wire.Fault_OVERLOAD, register.ErrOverload},
	{wire.Fault_NO_BYTES, register.ErrNoBytes},
	{wire.Fault_STOPPED, register.ErrStopped},
	{wire.Fault_CANCELED, context.Canceled},
	{wire.Fault_DEADLINE, context.DeadlineExceeded},
	{wire.Fault_OTHER_LIFE, errOtherIncarnation},
	{wire.Fault_BUILDING, inventory.ErrIndexBuilding},
}

// encodeFault encodes an error. It returns nil if err is nil.
func encodeFault(err error) *wire.Fault {
	if err == nil {
		return nil
	}
	parts := faultPartsMax
	return encodePart(err, faultDepthMax, &parts)
}

// encodePart encodes err and the errors that it wraps, within two limits. The depth argument limits the nesting, and
// *parts is the number of errors that may still be encoded.
func encodePart(err error, depth int, parts *int) *wire.Fault {
	*parts--
	for _, s := range sentinels {
		if err == s.err {
			return &wire.Fault{Code: s.code}
		}
	}
	f := &wire.Fault{}
	var causes []error
	// Unlike errors.As, the type switch ignores wrapped errors. Each wrapped error is encoded as a separate part.
	switch e := err.(type) {
	case *register.NotWrittenError:
		f.Code, causes = wire.Fault_NOTHING, []error{e.Cause}
	case *register.UnknownError:
		f.Code, causes = wire.Fault_UNKNOWN, []error{e.Cause}
	case *register.QuorumError:
		f.Code, f.Text, causes = wire.Fault_QUORUM, truncateText(e.Detail), []error{e.Cause}
		f.Partition, f.Answered, f.Replicas, f.Nanoseconds = int64(e.Partition), int64(e.Answered), int64(e.Replicas), int64(e.RetryAfter)
	case *register.DamageError:
		f.Code, f.Where, f.Text = wire.Fault_DAMAGE, truncateText(e.Where), truncateText(e.What)
	case *register.NotReadyError:
		f.Code, f.Text = wire.Fault_NOT_READY, truncateText(e.Why)
	case *register.SkewError:
		f.Code, f.Nanoseconds = wire.Fault_SKEW, int64(e.Ahead)
	case interface{ Unwrap() error }:
		f.Text, causes = truncateText(err.Error()), []error{e.Unwrap()}
	case interface{ Unwrap() []error }:
		f.Text, causes = truncateText(err.Error()), e.Unwrap()
	default:
		f.Text = truncateText(err.Error())
	}
	for _, cause := range causes {
		if cause == nil {
			continue
		}
		if depth <= 1 || *parts <= 0 {
			break
		}
		f.Causes = append(f.Causes, encodePart(cause, depth-1, parts))
	}
	if f.Code == wire.Fault_TEXT && !hasCode(f.Causes) {
		f.Causes = nil
	}
	return f
}

// hasCode reports whether any cause, or an error that it wraps, has an error code. If none has, the causes can be left
// out: the outermost error's text already includes theirs.
func hasCode(causes []*wire.Fault) bool {
	for _, c := range causes {
		if c.GetCode() != wire.Fault_TEXT || len(c.GetCauses()) > 0 {
			return true
		}
	}
	return false
}

// truncateText returns s truncated to faultTextMax bytes. It replaces invalid UTF-8, which protobuf would reject.
func truncateText(s string) string {
	return strings.ToValidUTF8(s[:min(len(s), faultTextMax)], "?")
}

// decodeFault reverses encodeFault. It must cope with any input, as another node may send anything.
func decodeFault(f *wire.Fault) error {
	if f == nil {
		return nil
	}
	return decodePart(f, faultDepthMax)
}

var errNoCause = errors.New("the cause is not known")

func decodePart(f *wire.Fault, depth int) error {
	for _, s := range sentinels {
		if f.GetCode() == s.code {
			return s.err
		}
	}
	var causes []error
	if depth > 1 {
		for _, c := range f.GetCauses()[:min(len(f.GetCauses()), faultPartsMax)] {
			causes = append(causes, decodePart(c, depth-1))
		}
	}
	cause := errNoCause
	if len(causes) > 0 {
		cause = causes[0]
	}
	switch f.GetCode() {
	case wire.Fault_NOTHING:
		return &register.NotWrittenError{Cause: cause}
	case wire.Fault_UNKNOWN:
		return &register.UnknownError{Cause: cause}
	case wire.Fault_QUORUM:
		e := &register.QuorumError{
			Partition: int(f.GetPartition()), Answered: int(f.GetAnswered()), Replicas: int(f.GetReplicas()),
			Detail: f.GetText(), RetryAfter: time.Duration(f.GetNanoseconds()),
		}
		if len(causes) > 0 {
			e.Cause = cause
		}
		return e
	case wire.Fault_DAMAGE:
		return &register.DamageError{Where: f.GetWhere(), What: f.GetText()}
	case wire.Fault_NOT_READY:
		return &register.NotReadyError{Why: f.GetText()}
	case wire.Fault_SKEW:
		return &register.SkewError{Ahead: time.Duration(f.GetNanoseconds())}
	}
	return &remoteError{f.GetText(), causes}
}

// A remoteError is an error from another node that matches none of the known types and sentinels.
type remoteError struct {
	text   string
	causes []error
}

func (e *remoteError) Error() string   { return e.text }
func (e *remoteError) Unwrap() []error { return e.causes }

// A DownError says that a node did not answer because it was down, or went down during the request. If the request
// certainly never left this process, the error also matches register.ErrUnreachable.
type DownError struct {
	Node   string    // its name
	Since  time.Time // when the link to the node was lost; if there never was one, when dialing began
	Cause  error
	Unsent bool // the request certainly never left this process
}

func (e *DownError) Error() string {
	return fmt.Sprintf("%v has been down for %v: %v", e.Node, time.Since(e.Since).Round(time.Millisecond), e.Cause)
}

func (e *DownError) Unwrap() error { return e.Cause }

// Is makes e match register.ErrUnreachable if the request was not sent.
func (e *DownError) Is(target error) bool { return e.Unsent && target == register.ErrUnreachable }

// A notStartedError wraps the error of an operation that is guaranteed not to have started at the other node.
type notStartedError struct {
	cause error
}

func (e *notStartedError) Error() string        { return e.cause.Error() + "; nothing was begun" }
func (e *notStartedError) Unwrap() error        { return e.cause }
func (e *notStartedError) Is(target error) bool { return target == register.ErrUnreachable }
