package inventory

import (
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// Limits of one FeedPage.
const (
	FeedNoticesMax = 4096
	FeedBytesMax   = 512 << 10 // of keys; the last notice may exceed it
)

// A Notice says that a replica has stored a record. The record need not be chosen, and may be an old one.
type Notice struct {
	Key     key.Key
	Version register.Stamp // zero for a tombstone
}

// A FeedPosition is a place in a node's feed, the sequence of its notices. The zero value lies in no feed.
type FeedPosition struct {
	Feed   uint64 // differs with each start of the node
	Offset uint64 // notices before this place
}

// A FeedPage holds the notices after a FeedPosition.
type FeedPage struct {
	Notices []Notice
	Next    FeedPosition
	// Gap says that the feed does not have the position. Notices is then empty, and Next is the feed's end.
	Gap bool
}
