package telemetry

import (
	"math"
	"strings"
	"time"
	"unicode/utf8"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/instrumentation"
	"go.opentelemetry.io/otel/sdk/resource"
	"go.opentelemetry.io/otel/trace"
	common "go.opentelemetry.io/proto/otlp/common/v1"
	origin "go.opentelemetry.io/proto/otlp/resource/v1"
	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/encoding/protowire"
)

// This file encodes spans directly as protobuf bytes. Building a generated struct for each span and attribute, as the
// OpenTelemetry SDK does, costs five times as much. But the SDK's client accepts only those structs. So the bytes are
// attached to an outer struct as protobuf "unknown fields", which are sent unchanged.

// An exportRequest is the payload of one OTLP export call.
type exportRequest = []*otlp.ResourceSpans

// spansField is the protobuf field number of ScopeSpans.spans.
const spansField = 2

// newRequestBuilder returns a function that wraps encoded spans in an export request. All spans have the same resource
// and scope.
func newRequestBuilder(res *resource.Resource, scope instrumentation.Scope) func(spans []byte) exportRequest {
	resourceAttrs := appendAttributes(nil, 1, res.Attributes())
	return func(spans []byte) exportRequest {
		scopeSpans := &otlp.ScopeSpans{Scope: &common.InstrumentationScope{Name: scope.Name, Version: scope.Version}, SchemaUrl: scope.SchemaURL}
		scopeSpans.ProtoReflect().SetUnknown(spans)
		resourceSpans := &otlp.ResourceSpans{Resource: &origin.Resource{}, ScopeSpans: []*otlp.ScopeSpans{scopeSpans}, SchemaUrl: res.SchemaURL()}
		resourceSpans.Resource.ProtoReflect().SetUnknown(resourceAttrs)
		return exportRequest{resourceSpans}
	}
}

// The numbers below are the field numbers from opentelemetry/proto/trace/v1/trace.proto and common/v1/common.proto.
// Fields with their default value are left out.

// appendSpan appends a span that has ended.
func appendSpan(b []byte, r *record) []byte {
	b = appendContext(b, r.spanContext)
	b = appendString(b, 3, r.spanContext.TraceState().String())
	if id := r.parent.SpanID(); id.IsValid() {
		b = appendBytes(b, 4, id[:])
	}
	b = appendString(b, 5, r.name)
	b = appendVarint(b, 6, uint64(r.kind)) // trace.SpanKind uses the same numbers as OTLP
	b = appendTime(b, 7, r.start)
	b = appendTime(b, 8, r.end)
	b = appendAttributes(b, 9, r.attributes)
	b = appendVarint(b, 10, uint64(r.dropped.attributes))
	for i := range r.events {
		b = appendMessage(b, 11, func(b []byte) []byte {
			e := &r.events[i]
			b = appendTime(b, 1, e.time)
			b = appendString(b, 2, e.name)
			b = appendAttributes(b, 3, e.attributes)
			return appendVarint(b, 4, uint64(e.dropped))
		})
	}
	b = appendVarint(b, 12, uint64(r.dropped.events))
	for _, link := range r.links {
		b = appendMessage(b, 13, func(b []byte) []byte { return appendFlags(appendContext(b, link), 6, link, link) })
	}
	b = appendVarint(b, 14, uint64(r.dropped.links))
	b = appendMessage(b, 15, func(b []byte) []byte {
		if !r.failed {
			return b
		}
		return appendVarint(appendString(b, 2, r.failure), 3, uint64(otlp.Status_STATUS_CODE_ERROR))
	})
	return appendFlags(b, 16, r.spanContext, r.parent)
}

func appendContext(b []byte, c trace.SpanContext) []byte {
	traceID, spanID := c.TraceID(), c.SpanID()
	return appendBytes(appendBytes(b, 1, traceID[:]), 2, spanID[:])
}

// appendFlags appends the trace flags of c, plus a flag that says whether parent is remote. For a link, pass the linked
// span as both c and parent.
func appendFlags(b []byte, field protowire.Number, c, parent trace.SpanContext) []byte {
	flags := uint32(c.TraceFlags()) | uint32(otlp.SpanFlags_SPAN_FLAGS_CONTEXT_HAS_IS_REMOTE_MASK)
	if parent.IsRemote() {
		flags |= uint32(otlp.SpanFlags_SPAN_FLAGS_CONTEXT_IS_REMOTE_MASK)
	}
	return protowire.AppendFixed32(protowire.AppendTag(b, field, protowire.Fixed32Type), flags)
}

func appendAttributes(b []byte, field protowire.Number, attrs []attribute.KeyValue) []byte {
	for i := range attrs {
		b = appendMessage(b, field, func(b []byte) []byte {
			b = appendString(b, 1, string(attrs[i].Key))
			return appendMessage(b, 2, func(b []byte) []byte { return appendValue(b, attrs[i].Value) })
		})
	}
	return b
}

// appendValue appends an attribute value. Types other than bool, int64, float64 and string are encoded as strings.
func appendValue(b []byte, v attribute.Value) []byte {
	switch v.Type() {
	case attribute.BOOL:
		return protowire.AppendVarint(protowire.AppendTag(b, 2, protowire.VarintType), protowire.EncodeBool(v.AsBool()))
	case attribute.INT64:
		return protowire.AppendVarint(protowire.AppendTag(b, 3, protowire.VarintType), uint64(v.AsInt64()))
	case attribute.FLOAT64:
		return protowire.AppendFixed64(protowire.AppendTag(b, 4, protowire.Fixed64Type), math.Float64bits(v.AsFloat64()))
	case attribute.STRING:
		return protowire.AppendString(protowire.AppendTag(b, 1, protowire.BytesType), validUTF8(v.AsString()))
	}
	return protowire.AppendString(protowire.AppendTag(b, 1, protowire.BytesType), validUTF8(v.String()))
}

// appendMessage appends a nested protobuf message. The callback fill appends the content. One byte is reserved for the
// length prefix. If the length needs more bytes, the message is shifted to make room.
func appendMessage(b []byte, field protowire.Number, fill func([]byte) []byte) []byte {
	b = protowire.AppendTag(b, field, protowire.BytesType)
	start := len(b)
	b = fill(append(b, 0)) // most messages are shorter than 128 bytes, and their length takes one byte
	length := len(b) - start - 1
	if extra := protowire.SizeVarint(uint64(length)) - 1; extra > 0 {
		b = append(b, make([]byte, extra)...)
		copy(b[start+1+extra:], b[start+1:start+1+length])
	}
	protowire.AppendVarint(b[:start], uint64(length))
	return b
}

func appendVarint(b []byte, field protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), v)
}

func appendTime(b []byte, field protowire.Number, t time.Time) []byte {
	return protowire.AppendFixed64(protowire.AppendTag(b, field, protowire.Fixed64Type), uint64(max(t.UnixNano(), 0)))
}

func appendBytes(b []byte, field protowire.Number, v []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), v)
}

func appendString(b []byte, field protowire.Number, v string) []byte {
	if v == "" {
		return b
	}
	return protowire.AppendString(protowire.AppendTag(b, field, protowire.BytesType), validUTF8(v))
}

// validUTF8 replaces invalid UTF-8, which may come from a malformed Host header, for example. A single invalid string
// makes collectors reject the whole batch.
func validUTF8(text string) string {
	if utf8.ValidString(text) { // for ASCII, several times faster than ToValidUTF8
		return text
	}
	return strings.ToValidUTF8(text, "\uFFFD")
}
