package apitypes

import "github.com/estorajed/estorajed/internal/model/errcode"

// A ListEntry is one element of "keys" in the JSON form of /_keys. A folder has only Key, Path and Folder. A damaged key
// has only Key, Path and Damaged.
type ListEntry struct {
	Key     string `json:"key"`  // for people; bytes that are not UTF-8 appear as U+FFFD
	Path    string `json:"path"` // the exact key, percent-encoded as in the plain list
	Folder  bool   `json:"folder,omitempty"`
	Size    *int64 `json:"size,omitempty"`
	Type    string `json:"content_type,omitempty"` // as stored; empty if the writer gave none
	ETag    string `json:"etag,omitempty"`
	Time    string `json:"written,omitempty"` // RFC 3339, by the nodes' clocks
	Expires string `json:"expires,omitempty"` // the deadline, RFC 3339; empty if the value never expires
	Damaged bool   `json:"damaged,omitempty"` // no intact copy is known

	Unsettled bool `json:"unsettled,omitempty"` // the newest of copies that differ, which full disks keep from being made equal

	LateWarning
}

// A LateWarning is part of each entry of a list. Only the last entry may have one; see ListWarningHeader.
type LateWarning struct {
	Warning string `json:"warning,omitempty"`
}

// Warns reports whether the list may lack keys.
func (w LateWarning) Warns() bool { return w.Warning != "" }

// ListWarningHeader is set on a list with incomplete=true if every replica of some keys has lost files. If that is
// found only after the headers were sent, it is a trailer, and the LateWarning of the last entry.
const ListWarningHeader = "Estorajed-Warning"

// ListNarrowedHeader is set on a list whose token may read only some of the keys with the prefix.
const ListNarrowedHeader = "Estorajed-Narrowed"

// EventStreamType is the media type of /_watch.
const EventStreamType = "text/event-stream"

// The names of the events of /_watch.
const (
	EventReset  = "reset"  // a put for each existing key follows
	EventSynced = "synced" // keys without a put since the reset do not exist
	EventPut    = "put"    // its data is a ListEntry
	EventDelete = "delete" // its data is a ListEntry with only Key and Path
	EventError  = "error"  // the last event; its data is a WatchError
)

// A WatchError says why a stream has ended.
type WatchError struct {
	errcode.Body
	Status int `json:"status"` // the HTTP status that a new request would have got for this error
}
