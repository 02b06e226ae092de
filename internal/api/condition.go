package api

import (
	"net/http"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/register"
)

// condition holds a request's precondition headers (RFC 9110, section 13.1). If-Unmodified-Since is ignored if If-Match
// is present. If-Modified-Since is ignored if If-None-Match is present.
type condition struct {
	register.Condition
	unmodifiedSince time.Time // If-Unmodified-Since; zero if not sent
	modifiedSince   time.Time // If-Modified-Since; zero if not sent; writes ignore it
}

func conditionOf(h http.Header) (c condition, err error) {
	if c.IfMatch, err = parseTags(h, "If-Match", false); err != nil {
		return condition{}, err
	}
	if c.IfNoneMatch, err = parseTags(h, "If-None-Match", true); err != nil {
		return condition{}, err
	}
	if !c.IfMatch.Sent {
		c.unmodifiedSince, _ = dateOf(h, "If-Unmodified-Since")
	}
	if !c.IfNoneMatch.Sent {
		c.modifiedSince, _ = dateOf(h, "If-Modified-Since")
	}
	return c, nil
}

// writeConditionOf is conditionOf for writes. It also refuses If-None-Match with a quoted star ("*"). Under the RFC, a
// quoted star is an ordinary entity tag. No value has that tag, so the condition would always hold. A client that meant
// "create only" could then overwrite an existing value.
func writeConditionOf(h http.Header) (condition, error) {
	const name = "If-None-Match"
	if lines := h[name]; len(lines) == 1 && strings.Trim(lines[0], " \t") == `"*"` {
		return condition{}, refuse(errcode.BadRequest, `%s: "*" in quotes matches nothing: write * without quotes; nothing was changed`, name)
	}
	return conditionOf(h)
}

// readStatus checks a read's conditions in the order given by RFC 9110, section 13.2.2. It returns the status to send
// instead of the value, or 0 to send the value.
func (c *condition) readStatus(current *register.Record) int {
	switch {
	case !(register.Condition{IfMatch: c.IfMatch}).Holds(current), !c.unmodifiedSince.IsZero() && !modTimeOf(current).unchangedSince(c.unmodifiedSince):
		return http.StatusPreconditionFailed
	case !c.Holds(current), !c.modifiedSince.IsZero() && modTimeOf(current).unchangedSince(c.modifiedSince):
		return http.StatusNotModified
	}
	return 0
}

// appliesToWrites reports whether c contains a precondition that applies to writes.
func (c *condition) appliesToWrites() bool {
	return c.IfMatch.Sent || c.IfNoneMatch.Sent || !c.unmodifiedSince.IsZero()
}

// checkWrite checks a write's preconditions against the key's current record. It returns the condition that the write
// itself must check again, atomically. That second check compares only versions, not dates, so checkWrite turns
// If-Unmodified-Since into an If-Match for the current version.
func (c *condition) checkWrite(current *register.Record) (register.Condition, error) {
	if !c.Holds(current) {
		return c.Condition, register.ErrPrecondition
	}
	pinned := c.Condition
	switch {
	case c.unmodifiedSince.IsZero():
	case !current.Present(): // a missing key has no date to compare, so require that the key is still missing
		pinned.IfNoneMatch = register.Tags{Sent: true, Any: true}
	case !modTimeOf(current).unchangedSince(c.unmodifiedSince):
		return c.Condition, register.ErrPrecondition
	default:
		pinned.IfMatch = register.Tags{Sent: true, Versions: []register.Stamp{current.Version}}
	}
	return pinned, nil
}

// parseTags parses the named header, whose value is either `*` or a list of entity tags. If allowWeak is true, a weak
// tag (`W/"..."`) compares like a strong one; otherwise a weak tag matches nothing. Our own tags are strong, but a
// proxy marks them as weak when it compresses a response. Clients then send the weak form back.
func parseTags(h http.Header, name string, allowWeak bool) (register.Tags, error) {
	lines := h[name]
	if len(lines) == 0 {
		return register.Tags{}, nil
	}
	list := strings.Trim(strings.Join(lines, ","), " \t")
	tags := register.Tags{Sent: true}
	if list == "*" {
		tags.Any = true
		return tags, nil
	}
	count := 0
	for rest := trimSeparators(list); rest != ""; rest = trimSeparators(rest) {
		tag, after, ok := cutTag(rest)
		if !ok {
			return register.Tags{}, badTags(name)
		}
		count++
		if version, valid := tag.version(); valid && (allowWeak || !tag.weak) {
			tags.Versions = append(tags.Versions, version)
		}
		rest = after
	}
	// An empty list probably comes from an unset script variable. Refuse it, because an empty If-None-Match would let
	// every write through.
	if count == 0 {
		return register.Tags{}, badTags(name)
	}
	return tags, nil
}

func badTags(name string) error {
	return refuse(errcode.BadRequest,
		`%s is malformed: give * or a list of entity tags in double quotes, as in the ETag response header; nothing was changed`, name)
}

// trimSeparators drops white space and the commas between elements. The RFC allows any number of commas.
func trimSeparators(list string) string { return strings.TrimLeft(list, " \t,") }

// A tag is one entity tag, without its quotes.
type tag struct {
	weak bool
	text string
}

// cutTag takes an entity tag off the front of list. After the tag, the list must end or continue with a comma.
func cutTag(list string) (t tag, rest string, ok bool) {
	rest, t.weak = strings.CutPrefix(list, "W/")
	if rest, ok = strings.CutPrefix(rest, `"`); !ok {
		return tag{}, "", false
	}
	if t.text, rest, ok = strings.Cut(rest, `"`); !ok {
		return tag{}, "", false
	}
	for i := range len(t.text) {
		if c := t.text[i]; c <= ' ' || c == 0x7f {
			return tag{}, "", false
		}
	}
	rest = strings.TrimLeft(rest, " \t")
	return t, rest, rest == "" || rest[0] == ','
}

// version returns the version that the tag names. The tag must be spelled exactly as in this server's ETag header; any
// other tag matches nothing.
func (t tag) version() (register.Stamp, bool) {
	version, err := register.ParseStamp(t.text)
	return version, err == nil && version.String() == t.text
}

// entityTag formats a version for ETag.
func entityTag(version register.Stamp) string { return `"` + version.String() + `"` }
