package register

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A Deadline is the time at which a value expires, in Unix milliseconds. Zero means never.
//
// The protocol never looks at it. It is metadata, which every release stores and passes on unchanged.
type Deadline int64

// Time returns the deadline in UTC.
func (d Deadline) Time() time.Time { return time.UnixMilli(int64(d)).UTC() }

// String returns the deadline in the format of RFC 3339, with milliseconds. It returns "" for zero.
func (d Deadline) String() string {
	if d == 0 {
		return ""
	}
	return d.Time().Format("2006-01-02T15:04:05.000Z07:00")
}

// A Lifetime says when a value expires. The zero Lifetime means never.
type Lifetime struct {
	TTL    time.Duration
	Renew  bool // a read in the second half of the TTL starts it anew
	ByRule bool // a rule for its prefix gave it, not the client; only such a value may be evicted
	// Left, if set, is what remains of the TTL. The value is written again, but keeps its deadline.
	Left time.Duration
}

// The metadata fields of a value that expires. Their numbers are milliseconds.
const (
	deadlineField = "expires"
	renewField    = "renew"
	// ruleField has the deadline that a rule gave, a space, and the rule's TTL. An earlier release keeps this field when
	// a client sets another deadline, so it counts only while the deadlines are equal.
	ruleField = "rule"
)

// Deadline returns when the record's value expires.
func (r *Record) Deadline() Deadline { return Deadline(r.number(deadlineField)) }

// RuleLifetime returns the lifetime that a rule gave the value. It is zero if the value has no deadline, or its own.
func (r *Record) RuleLifetime() Lifetime {
	if ttl := r.number(renewField); ttl != 0 { // only rules renew
		return Lifetime{TTL: time.Duration(ttl) * time.Millisecond, Renew: true, ByRule: true}
	}
	deadline, text, found := strings.Cut(r.Field(ruleField), " ")
	if !found || deadline != r.Field(deadlineField) {
		return Lifetime{}
	}
	ttl, _ := strconv.ParseInt(text, 10, 64)
	return Lifetime{TTL: time.Duration(ttl) * time.Millisecond, ByRule: true}
}

func (r *Record) number(name string) int64 {
	for _, f := range r.Metadata {
		if f.Name == name {
			if n, err := strconv.ParseInt(f.Value, 10, 64); err == nil && n > 0 {
				return n
			}
		}
	}
	return 0
}

// Begin returns a copy of a value's metadata in which the lifetime begins at now. The TTL must not be zero.
func (l Lifetime) Begin(metadata []Field, now time.Time) []Field {
	// Round up, so that no value ends early.
	deadline := strconv.FormatInt(now.Add(cmp.Or(l.Left, l.TTL)+time.Millisecond-1).UnixMilli(), 10)
	fields := append(WithoutDeadline(metadata), Field{deadlineField, deadline})
	switch {
	case l.Renew:
		fields = append(fields, Field{renewField, strconv.FormatInt(l.TTL.Milliseconds(), 10)})
	case l.ByRule:
		fields = append(fields, Field{ruleField, deadline + " " + strconv.FormatInt(l.TTL.Milliseconds(), 10)})
	}
	return fields
}

// WithoutDeadline returns a copy of a value's metadata in which the value never expires.
func WithoutDeadline(metadata []Field) []Field {
	return slices.DeleteFunc(slices.Clone(metadata), func(f Field) bool { return f.Name == deadlineField || f.Name == renewField || f.Name == ruleField })
}
