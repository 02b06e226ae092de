package api

import (
	"net/http"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
)

// A modTime is the time at which a value was written, truncated to whole seconds for Last-Modified.
//
// The time is the record's date, so all nodes agree on it. A date normally identifies one version. But two versions
// written within the same second share a date, and a client that sends this date may have either version. The same holds
// if the clocks were set back between them. modTime.unique is false in those cases.
type modTime struct {
	second  time.Time
	unique  bool      // all earlier versions of the key have an earlier second
	earlier time.Time // unless unique: the latest second that one of them has
}

func modTimeOf(r *register.Record) modTime {
	earlier := r.EarlierDate()
	return modTime{r.Date().Truncate(time.Second), earlier == 0, earlier.Time().Truncate(time.Second)}
}

// format formats the time for Last-Modified. A time in the future is replaced by the current time, as RFC 9110
// demands (section 8.8.2.1).
func (m modTime) format(now time.Time) string {
	if m.second.After(now) {
		m.second = now
	}
	return m.second.UTC().Format(http.TimeFormat)
}

// unchangedSince reports whether the value is known to be unchanged since the given date.
func (m modTime) unchangedSince(date time.Time) bool {
	if m.unique {
		return !m.second.After(date)
	}
	return m.earlier.Before(date)
}

// dateOf reads a header with a date in one of the three forms of RFC 9110, section 5.6.7. Anything else is ignored, as
// sections 13.1.3 and 13.1.4 demand.
func dateOf(h http.Header, name string) (date time.Time, ok bool) {
	lines := h[name]
	if len(lines) != 1 {
		return time.Time{}, false
	}
	return parseDate(lines[0], time.Now())
}

func parseDate(text string, now time.Time) (date time.Time, ok bool) {
	if date, err := time.Parse(http.TimeFormat, text); err == nil {
		return date, true
	}
	if date, err := time.Parse(time.ANSIC, text); err == nil {
		return date, true
	}
	date, err := time.Parse(rfc850, text)
	if err != nil {
		return time.Time{}, false
	}
	// A year of two digits means the latest matching year that is at most 50 years ahead.
	for date.After(now.AddDate(50, 0, 0)) {
		date = date.AddDate(-100, 0, 0)
	}
	for !date.AddDate(100, 0, 0).After(now.AddDate(50, 0, 0)) {
		date = date.AddDate(100, 0, 0)
	}
	return date, true
}

// rfc850 is the obsolete HTTP date format. Its time zone is always GMT.
const rfc850 = "Monday, 02-Jan-06 15:04:05 GMT"
