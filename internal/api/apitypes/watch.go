package apitypes

import "github.com/estorajed/estorajed/internal/api/errcode"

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
