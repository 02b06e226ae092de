package register

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// A Date says when a record was written, in Unix milliseconds, by the median of the nodes' clocks. Zero means unknown.
//
// A version is no date. It runs seconds ahead after a restart or a takeover, and it follows the fastest clock. The
// protocol never looks at a Date. It is metadata, which every release stores and passes on unchanged.
type Date int64

// Time returns the date in UTC.
func (d Date) Time() time.Time { return Deadline(d).Time() }

// String is Deadline.String.
func (d Date) String() string { return Deadline(d).String() }

// Or returns the date, or else the time of a version. That time may be late, but is not early.
func (d Date) Or(version Stamp) Date { return cmp.Or(d, Date(version.Time>>counterBits)) }

// dateField has the date, a space, and the time of the record's operation. An earlier release copies the field into a
// renewed or restored value, so it counts only while the operations are equal. A third number is Record.EarlierDate.
const dateField = "written"

// Written returns the record's date. It is zero if a release before 0.5 has written the record.
func (r *Record) Written() Date {
	written, _ := r.dates()
	return written
}

// Date returns the time of the write, as people see it.
func (r *Record) Date() time.Time { return r.Written().Or(r.Version).Time() }

// EarlierDate returns the latest date of the key's earlier states, if that may lie in the record's own second or after
// it. Otherwise it returns zero. HTTP's dates are whole seconds, so only then does a date identify the record.
func (r *Record) EarlierDate() Date {
	written, earlier := r.dates()
	if written == 0 && len(r.History) > 0 && !r.History[0].Operation.IsZero() {
		return notBefore(written.Or(r.History[0].Version), written.Or(r.Version))
	}
	return earlier
}

func notBefore(earlier, written Date) Date {
	if earlier/1000 < written/1000 {
		return 0
	}
	return earlier
}

func (r *Record) dates() (written, earlier Date) {
	first, rest, _ := strings.Cut(r.Field(dateField), " ")
	second, third, hasEarlier := strings.Cut(rest, " ")
	if first == "" || parseHex(second) != int64(r.Operation.Time) {
		return 0, 0
	}
	if hasEarlier {
		earlier = Date(parseHex(third))
	}
	return Date(parseHex(first)), earlier
}

func parseHex(text string) int64 {
	n, _ := strconv.ParseInt(text, 16, 64)
	return max(n, 0)
}

// A Calendar tells the date. ok is false if the nodes' clocks do not decide it.
type Calendar func() (now time.Time, ok bool)

// UseCalendar lets a write date its record. It does so when it has a quorum's promises, so that no wait for a turn, a
// takeover or a retry comes between the date and the proposal.
func (o *Operation) UseCalendar(c Calendar) { o.calendar = c }

// date adds the date to a new record, which replaces prev.
func (o *Operation) date(r, prev *Record) {
	if o.calendar == nil {
		return
	}
	now, ok := o.calendar()
	if !ok {
		return
	}
	var buf [3 * 17]byte
	text := append(strconv.AppendInt(buf[:0], now.UnixMilli(), 16), ' ')
	text = strconv.AppendInt(text, int64(r.Operation.Time), 16)
	if earlier := notBefore(max(prev.Written().Or(prev.Version), prev.EarlierDate()), Date(now.UnixMilli())); earlier != 0 {
		text = strconv.AppendInt(append(text, ' '), int64(earlier), 16)
	}
	r.Metadata = WithField(r.Metadata, dateField, string(text))
}

// SetWritten gives the record another date, or none.
func (r *Record) SetWritten(d Date) {
	r.Metadata = WithField(r.Metadata, dateField, fmt.Sprintf("%x %x", int64(d), int64(r.Operation.Time)))
}

// WithField returns a copy of metadata in which a field has this value. An empty value removes the field.
func WithField(metadata []Field, name, value string) []Field {
	fields := make([]Field, 0, len(metadata)+1)
	for _, f := range metadata {
		if f.Name != name {
			fields = append(fields, f)
		}
	}
	if value == "" {
		return fields
	}
	return append(fields, Field{name, value})
}
