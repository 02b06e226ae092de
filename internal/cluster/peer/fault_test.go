package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/register"
)

// roundTripFault encodes and decodes err, as if it had been sent to another node.
func roundTripFault(t *testing.T, err error) error {
	t.Helper()
	b, protoErr := proto.Marshal(&wire.Envelope{Fault: encodeFault(err)})
	if protoErr != nil {
		t.Fatal(protoErr)
	}
	e := &wire.Envelope{}
	if protoErr := proto.Unmarshal(b, e); protoErr != nil {
		t.Fatal(protoErr)
	}
	return decodeFault(e.GetFault())
}

func TestErrorsKeepTheirTypesAcrossNodes(t *testing.T) {
	sentinels := []error{
		register.ErrPrecondition, register.ErrFull, register.ErrFailed, register.ErrOverload, register.ErrNoBytes, register.ErrStopped,
		context.Canceled, context.DeadlineExceeded,
	}
	for _, tc := range []struct {
		name string
		err  error
		is   []error
	}{
		{"full", register.ErrFull, []error{register.ErrFull}},
		{"failed", fmt.Errorf("put: %w", register.ErrFailed), []error{register.ErrFailed}},
		{"overload", register.ErrOverload, []error{register.ErrOverload}},
		{"stopped", register.ErrStopped, []error{register.ErrStopped}},
		{"precondition", register.ErrPrecondition, []error{register.ErrPrecondition}},
		{"no bytes", &register.NotWrittenError{Cause: register.ErrNoBytes}, []error{register.ErrNoBytes}},
		{"nothing was written", fmt.Errorf("accept at n3: %w", &register.NotWrittenError{Cause: fmt.Errorf("x: %w", register.ErrFull)}), []error{register.ErrFull}},
		{"nothing was written, with a plain cause", &register.NotWrittenError{Cause: errOther}, nil},
		{"unknown", &register.UnknownError{Cause: context.DeadlineExceeded}, []error{context.DeadlineExceeded}},
		{"quorum", &register.QuorumError{Partition: 311, Answered: 1, Replicas: 3, RetryAfter: 2 * time.Second, Cause: register.ErrFailed}, []error{register.ErrFailed}},
		{"quorum without a cause", &register.QuorumError{Partition: 3, Replicas: 3}, nil},
		{"quorum with its detail", &register.QuorumError{Answered: 1, Replicas: 3, Detail: "n2 down for 40s", Cause: register.ErrFailed}, []error{register.ErrFailed}},
		{"not ready", fmt.Errorf("get: %w", &register.NotReadyError{Why: "waiting for n2"}), nil},
		{"damage", fmt.Errorf("look: %w", &register.DamageError{Where: "p0311.g7/k", What: "a checksum is wrong"}), nil},
		{"skew", &register.SkewError{Ahead: 25 * time.Hour}, nil},
		{"canceled", context.Canceled, []error{context.Canceled}},
		{"deadline", fmt.Errorf("wait: %w", context.DeadlineExceeded), []error{context.DeadlineExceeded}},
		{"two joined errors", errors.Join(register.ErrFull, register.ErrStopped), []error{register.ErrFull, register.ErrStopped}},
		{"plain error", errOther, nil},
		{"wrapped plain error", fmt.Errorf("read: %w", errOther), nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got := roundTripFault(t, tc.err)
			if got.Error() != tc.err.Error() {
				t.Errorf("the decoded error is %q, want %q", got, tc.err)
			}
			for _, sentinel := range sentinels {
				if was, is := errors.Is(tc.err, sentinel), errors.Is(got, sentinel); was != is {
					t.Errorf("errors.Is(err, %q) was %v before encoding, but is %v after decoding", sentinel, was, is)
				}
			}
			for _, want := range tc.is {
				if !errors.Is(got, want) {
					t.Errorf("the decoded error no longer matches %q", want)
				}
			}
			checkSameError[*register.NotWrittenError](t, got, tc.err)
			checkSameError[*register.UnknownError](t, got, tc.err)
			checkSameError[*register.QuorumError](t, got, tc.err)
			checkSameError[*register.DamageError](t, got, tc.err)
			checkSameError[*register.SkewError](t, got, tc.err)
			checkSameError[*register.NotReadyError](t, got, tc.err)
		})
	}
}

// checkSameError compares the errors of type E that errors.AsType finds in got and want.
func checkSameError[E error](t *testing.T, got, want error) {
	t.Helper()
	a, isA := errors.AsType[E](got)
	b, isB := errors.AsType[E](want)
	if isA != isB {
		t.Errorf("the decoded error contains a %T: %v, want %v", b, isA, isB)
		return
	}
	if !isA {
		return
	}
	x, y := reflect.ValueOf(a).Elem(), reflect.ValueOf(b).Elem()
	for i := range x.NumField() {
		if x.Type().Field(i).Name == "Cause" {
			// The text of the whole error includes the cause, and was compared already.
			continue
		}
		if !reflect.DeepEqual(x.Field(i).Interface(), y.Field(i).Interface()) {
			t.Errorf("field %s is %v, want %v", x.Type().Field(i).Name, x.Field(i), y.Field(i))
		}
	}
}

func TestUnreachableThirdNodeIsNotUnreachablePeer(t *testing.T) {
	remoteErr := &register.QuorumError{Replicas: 3, Cause: &DownError{Node: "c", Cause: io.EOF, Unsent: true}}
	if got := roundTripFault(t, remoteErr); errors.Is(got, register.ErrUnreachable) {
		t.Errorf("%v counts as unreachable", got)
	}
	if got := roundTripFault(t, errOtherIncarnation); !errors.Is(got, register.ErrUnreachable) {
		t.Errorf("%v does not count as unreachable", got)
	}
}

func TestEncodedErrorsAreBounded(t *testing.T) {
	deep, wide := error(register.ErrFull), []error(nil)
	for range 1000 {
		deep = fmt.Errorf("x: %w", deep)
		wide = append(wide, register.ErrFull)
	}
	for name, err := range map[string]error{
		"deep": deep, "wide": errors.Join(wide...), "long": errors.New(strings.Repeat("é", 1<<20)), "not text": errors.New("\xff\xfe"),
	} {
		b, protoErr := proto.Marshal(encodeFault(err))
		if protoErr != nil || len(b) > 64<<10 {
			t.Errorf("%s: encoded as %d bytes, error %v; want at most 64 KiB", name, len(b), protoErr)
		}
		if text := roundTripFault(t, err).Error(); !utf8.ValidString(text) || text == "" {
			t.Errorf("%s: the decoded text is %q, want non-empty valid UTF-8", name, text)
		}
	}
}

func TestMalformedErrorsAreDecoded(t *testing.T) {
	nested := &wire.Fault{Code: wire.Fault_NOTHING}
	for range 100 {
		nested = &wire.Fault{Code: wire.Fault_UNKNOWN, Causes: []*wire.Fault{nested}}
	}
	for name, f := range map[string]*wire.Fault{
		"nothing without a cause": {Code: wire.Fault_NOTHING}, "unknown without a cause": {Code: wire.Fault_UNKNOWN},
		"a future code": {Code: 99, Text: "x"}, "empty": {}, "nested too deeply": nested,
	} {
		if err := decodeFault(f); err == nil {
			t.Errorf("%s: decodeFault returned nil, want an error", name)
		} else {
			_ = err.Error()
		}
	}
	if decodeFault(nil) != nil || encodeFault(nil) != nil {
		t.Error("encoding or decoding a nil error returned non-nil")
	}
}
