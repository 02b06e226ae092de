package api

import (
	"encoding/json"
	"time"

	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/listing"
)

// A listEncoding turns the items of one list into its body.
type listEncoding interface {
	contentType() string
	appendStart(b []byte) []byte
	appendItem(b []byte, item *listing.Item) []byte
	appendKeepAlive(b []byte) []byte
	appendEnd(b []byte) []byte
}

// textList has one escaped key a line.
type textList struct{}

func (textList) contentType() string         { return "text/plain; charset=utf-8" }
func (textList) appendStart(b []byte) []byte { return b }
func (textList) appendEnd(b []byte) []byte   { return b }

// appendKeepAlive adds nothing: a script would take any byte for a part of a key.
func (textList) appendKeepAlive(b []byte) []byte { return b }

func (textList) appendItem(b []byte, item *listing.Item) []byte {
	return append(appendEscaped(b, item.Key), '\n')
}

// jsonList is one JSON object. Each entry has a line of its own, so that tools for lines can read it too.
type jsonList struct {
	hasEntry bool
}

func (*jsonList) contentType() string         { return "application/json" }
func (*jsonList) appendStart(b []byte) []byte { return append(b, `{"keys":[`...) }
func (*jsonList) appendEnd(b []byte) []byte   { return append(b, "\n]}\n"...) }

func (*jsonList) appendKeepAlive(b []byte) []byte { return append(b, ' ') }

func (l *jsonList) appendItem(b []byte, item *listing.Item) []byte {
	return l.appendEntry(b, new(listEntryOf(item)))
}

func (l *jsonList) appendEntry(b []byte, entry any) []byte {
	if l.hasEntry {
		b = append(b, ',')
	}
	l.hasEntry = true
	encoded, _ := json.Marshal(entry) // strings, numbers and booleans can always be encoded
	return append(append(b, '\n'), encoded...)
}

func listEntryOf(item *listing.Item) apitypes.ListEntry {
	entry := apitypes.ListEntry{Key: string(item.Key), Path: string(appendEscaped(nil, item.Key)), Folder: item.Folder, Damaged: item.Damaged, Unsettled: item.Unsettled}
	if !item.Folder && !item.Damaged {
		entry.Size, entry.Type, entry.ETag = &item.Length, item.Type, entityTag(item.Version)
		entry.Time, entry.Expires = item.Version.Time.Wall().UTC().Format(time.RFC3339), item.Deadline.String()
	}
	return entry
}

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
