package api

import (
	"math"
	"mime"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// The forms of a list, as Summary.ListFormat names them.
const (
	FormatText = "text"
	FormatJSON = "json"
	FormatTar  = "tar"
)

// bufferedLimitMax is the highest limit of a list over HTTP/1.0, which is held in memory until it is complete.
const bufferedLimitMax = 10_000

// A listRequest is a valid request for /_keys, or a PROPFIND.
type listRequest struct {
	query  listing.Query
	format string
	// buffered is set for HTTP/1.0. There a streamed body ends when the connection closes, so a cut looks like the end.
	buffered bool
	// incomplete is set if the client takes a list that may lack lost keys, with a warning in place of an error.
	incomplete  bool
	lateWarning string    // the warning, if it came too late for a header
	mayBeFile   bool      // the path of a PROPFIND does not end in a slash, and the token may read its key
	listed      int64     // keys and folders in the response so far
	sentAt      time.Time // of the last bytes of the body
}

func (l *listRequest) isSilent() bool {
	return !l.sentAt.IsZero() && time.Since(l.sentAt) >= keepAliveAfter
}

func parseListRequest(r *http.Request) (*listRequest, error) {
	query, incomplete, err := parseListQuery(r.URL.RawQuery)
	if err != nil {
		return nil, err
	}
	l := &listRequest{query: query, format: listFormat(r.Header["Accept"]), buffered: usesHTTP10(r), incomplete: incomplete}
	switch {
	case l.format == FormatTar && query.Delimiter != "":
		return nil, badListRequest("an archive has no folders: leave out delimiter")
	case l.format == FormatTar && l.buffered:
		return nil, badListRequest("HTTP/1.0 cannot show that an archive was cut off: use HTTP/1.1, also in proxies")
	case l.buffered && (query.Limit == 0 || query.Limit > bufferedLimitMax):
		return nil, badListRequest("HTTP/1.0 cannot show that a list was cut off: give a limit of at most %d, or use HTTP/1.1, also in proxies", bufferedLimitMax)
	}
	return l, nil
}

// parseListQuery refuses all that it does not understand. A misspelt prefix must not list, or help to delete, every key.
func parseListQuery(raw string) (q listing.Query, incomplete bool, _ error) {
	texts := map[string]*string{"prefix": &q.Prefix, "after": &q.After, "delimiter": &q.Delimiter}
	seen := map[string]bool{}
	for pair := range strings.SplitSeq(raw, "&") {
		if pair == "" {
			continue
		}
		name, escaped, hasValue := strings.Cut(pair, "=")
		value, err := url.QueryUnescape(escaped)
		switch {
		case texts[name] == nil && name != "limit" && name != "incomplete":
			return q, false, badListRequest("the parameter %.64q is not known: use prefix, after, limit, delimiter and incomplete", name)
		case seen[name]:
			return q, false, badListRequest("%s is given twice", name)
		case !hasValue:
			return q, false, badListRequest("%s needs a value: write %[1]s=VALUE", name)
		case err != nil:
			return q, false, badListRequest("%s is malformed: %v; write %%25 for a percent sign", name, err)
		case strings.Contains(escaped, "+"): // in a path it is a plus sign, but most libraries write it for a space
			return q, false, badListRequest("the + in %s is ambiguous: write %%2B for a plus sign, or %%20 for a space", name)
		case strings.Contains(escaped, ";"): // some proxies take it for a separator
			return q, false, badListRequest("the ; in %s is ambiguous: write %%3B for a semicolon, or & between parameters", name)
		case len(value) > key.Max:
			return q, false, badListRequest("%s is %d bytes; at most %d are allowed", name, len(value), key.Max)
		case name == "limit":
			limit, err := strconv.ParseUint(value, 10, 63)
			if err != nil || limit == 0 {
				return q, false, badListRequest("limit is %.64q; it must be a whole number from 1 on, or be left out", value)
			}
			q.Limit = int(min(limit, math.MaxInt))
		case name == "incomplete":
			if incomplete = value == "true"; !incomplete && value != "false" {
				return q, false, badListRequest("incomplete is %.64q; it must be true or false", value)
			}
		default:
			*texts[name] = value
		}
		seen[name] = true
	}
	return q, incomplete, nil
}

func badListRequest(format string, args ...any) error {
	return refuse(errcode.BadRequest, format+"; nothing was listed", args...)
}

// listFormat returns the form that the Accept header prefers. Of equal weights, the first named type wins. Without an
// acceptable form it returns FormatText, as RFC 9110 allows in section 12.5.1.
func listFormat(accept []string) string {
	format, best, bestIsNamed := FormatText, 0.0, false
	for element := range strings.SplitSeq(strings.Join(accept, ","), ",") {
		mediaType, params, err := mime.ParseMediaType(element)
		weight := 1.0
		if q, ok := params["q"]; ok {
			weight, err = strconv.ParseFloat(q, 64)
		}
		offered, isNamed := formatsByType[mediaType], !strings.HasSuffix(mediaType, "/*")
		if err == nil && offered != "" && weight > 0 && (weight > best || weight == best && isNamed && !bestIsNamed) {
			format, best, bestIsNamed = offered, weight, isNamed
		}
	}
	return format
}

var formatsByType = map[string]string{
	"text/plain": FormatText, "text/*": FormatText, "*/*": FormatText,
	"application/json": FormatJSON, "application/*": FormatJSON,
	"application/x-tar": FormatTar,
}

// usesHTTP10 reports whether the response will travel over HTTP/1.0 on any hop. In Via, each proxy names the version in
// which it received the request (RFC 9110, section 7.6.3).
func usesHTTP10(r *http.Request) bool {
	for hop := range strings.SplitSeq(strings.Join(r.Header["Via"], ","), ",") {
		if strings.HasPrefix(strings.TrimPrefix(strings.TrimSpace(hop), "HTTP/"), "1.0 ") {
			return true
		}
	}
	return !r.ProtoAtLeast(1, 1)
}
