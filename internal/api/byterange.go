package api

import (
	"math"
	"net/http"
	"strconv"
	"strings"

	"github.com/estorajed/estorajed/internal/model/register"
)

// A byteRange is the single range that a client requested (RFC 9110, section 14). It covers the offsets [first, last].
// A suffix range ("bytes=-N") covers the final N bytes instead, and stores N in byteRange.last.
type byteRange struct {
	first, last int64
	suffix      bool
}

// A section is a part of a value.
type section struct{ start, length int64 }

// rangeOf reads the Range header. As the RFC allows, it ignores a header that is malformed, lists multiple ranges, or
// uses a unit other than bytes. The client then gets the whole value with status 200. If the client sends If-Range, the
// range applies only if If-Range matches the value's strong ETag or exact Last-Modified date. Finally, Range is ignored
// for an empty value, which no range can match. A client that always sends Range would otherwise get 416 for every
// empty value.
func rangeOf(h http.Header, record *register.Record) (byteRange, bool) {
	lines := h["Range"]
	if len(lines) != 1 || record.Value.Length == 0 || !ifRangeMatches(h, record) {
		return byteRange{}, false
	}
	return parseRange(lines[0])
}

// ifRangeMatches reports whether If-Range is absent or matches the record's version.
func ifRangeMatches(h http.Header, record *register.Record) bool {
	lines := h["If-Range"]
	if len(lines) == 0 || lines[0] == entityTag(record.Version) {
		return true
	}
	date, ok := dateOf(h, "If-Range")
	modified := modTimeOf(record)
	return ok && modified.unique && modified.second.Equal(date)
}

func parseRange(text string) (r byteRange, ok bool) {
	unit, spec, ok := strings.Cut(text, "=")
	if !ok || !strings.EqualFold(unit, "bytes") {
		return byteRange{}, false
	}
	left, right, ok := strings.Cut(strings.Trim(spec, " \t"), "-")
	if !ok {
		return byteRange{}, false
	}
	if left == "" {
		last, ok := parsePosition(right)
		return byteRange{last: last, suffix: true}, ok
	}
	if r.first, ok = parsePosition(left); !ok {
		return byteRange{}, false
	}
	if right == "" {
		r.last = math.MaxInt64
		return r, true
	}
	if r.last, ok = parsePosition(right); !ok || r.last < r.first {
		return byteRange{}, false
	}
	return r, true
}

// parsePosition parses a byte position, which must consist of digits only. A number that is too large for an int64
// becomes the largest int64.
func parsePosition(digits string) (int64, bool) {
	if digits == "" || strings.Trim(digits, "0123456789") != "" {
		return 0, false
	}
	n, err := strconv.ParseInt(digits, 10, 64)
	if err != nil {
		return math.MaxInt64, true
	}
	return n, true
}

// resolve applies the range to a value of the given length, and returns the selected part. It returns false if that
// part is empty.
func (r byteRange) resolve(length int64) (section, bool) {
	if r.suffix {
		n := min(r.last, length)
		return section{length - n, n}, n > 0
	}
	if r.first >= length {
		return section{}, false
	}
	return section{r.first, min(r.last, length-1) - r.first + 1}, true
}

// contentRange formats s for Content-Range. The argument is the length of the whole value.
func (s section) contentRange(length int64) string {
	b := make([]byte, 0, 48)
	b = append(b, "bytes "...)
	b = strconv.AppendInt(b, s.start, 10)
	b = append(b, '-')
	b = strconv.AppendInt(b, s.start+s.length-1, 10)
	b = append(b, '/')
	return string(strconv.AppendInt(b, length, 10))
}
