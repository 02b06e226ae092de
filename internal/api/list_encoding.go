package api

import (
	"encoding/json"
	"strconv"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// A listEncoding turns the items of one list into its body.
type listEncoding interface {
	contentType() string
	appendStart(b []byte) []byte
	appendItem(b []byte, item *listing.Item) []byte
	appendKeepAlive(b []byte) []byte
	// appendEnd adds the warning, unless that is empty. It reports false if the list has no place for the warning.
	appendEnd(b []byte, warning string) ([]byte, bool)
}

// textList has one escaped key a line.
type textList struct{}

func (textList) contentType() string         { return "text/plain; charset=utf-8" }
func (textList) appendStart(b []byte) []byte { return b }

// appendEnd leaves the warning to the trailer.
func (textList) appendEnd(b []byte, _ string) ([]byte, bool) { return b, true }

// appendKeepAlive adds nothing: a script would take any byte for a part of a key.
func (textList) appendKeepAlive(b []byte) []byte { return b }

func (textList) appendItem(b []byte, item *listing.Item) []byte {
	return append(appendEscaped(b, item.Key), '\n')
}

// jsonList is one JSON object. Each entry has a line of its own, so that tools for lines can read it too.
//
// Released clients refuse a second field beside "keys", but skip unknown fields of an entry. So the latest entry stays
// open, and can take a late warning.
type jsonList struct {
	hasEntry bool
}

func (*jsonList) contentType() string         { return "application/json" }
func (*jsonList) appendStart(b []byte) []byte { return append(b, `{"keys":[`...) }

func (*jsonList) appendKeepAlive(b []byte) []byte { return append(b, ' ') }

func (l *jsonList) appendItem(b []byte, item *listing.Item) []byte {
	return l.appendEntry(b, new(listEntryOf(item)))
}

func (l *jsonList) appendEntry(b []byte, entry any) []byte {
	if l.hasEntry {
		b = append(b, "},"...)
	}
	l.hasEntry = true
	encoded, _ := json.Marshal(entry) // strings, numbers and booleans can always be encoded
	return append(append(b, '\n'), encoded[:len(encoded)-1]...)
}

func (l *jsonList) appendEnd(b []byte, warning string) ([]byte, bool) {
	if !l.hasEntry {
		return append(b, "\n]}\n"...), warning == ""
	}
	if warning != "" {
		b = strconv.AppendQuote(append(b, `,"warning":`...), warning)
	}
	return append(b, "}\n]}\n"...), true
}

func listEntryOf(item *listing.Item) apitypes.ListEntry {
	entry := apitypes.ListEntry{Key: string(item.Key), Path: EscapeKey(item.Key), Folder: item.Folder, Damaged: item.Damaged, Unsettled: item.Unsettled}
	if !item.Folder && !item.Damaged {
		entry.Size, entry.Type, entry.ETag = &item.Length, item.Type, entityTag(item.Version)
		entry.Time, entry.Expires = item.Date().Format(time.RFC3339), item.Deadline.String()
	}
	return entry
}

// EscapeKey returns a key as lists and the audit log show it.
func EscapeKey(k key.Key) string { return string(appendEscaped(nil, k)) }

// appendEscaped appends k so that it works both as a path and as the value of a parameter.
func appendEscaped(b []byte, k key.Key) []byte {
	const hex = "0123456789ABCDEF"
	for _, c := range []byte(k) {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == '-', c == '.', c == '_', c == '~', c == '/':
			b = append(b, c)
		default:
			b = append(b, '%', hex[c>>4], hex[c&15])
		}
	}
	return b
}
