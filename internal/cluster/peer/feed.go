package peer

import (
	"context"
	"errors"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
)

// Feed returns the peer's notices after a position. The peer holds the request for a moment if there are none.
func (p *Peer) Feed(ctx context.Context, at inventory.FeedPosition) (inventory.FeedPage, error) {
	answer, _, err := p.do(ctx, &wire.Envelope{Kind: wire.Kind_FEED, Feed: &wire.Feed{Id: at.Feed, Offset: at.Offset}})
	if err != nil {
		return inventory.FeedPage{}, err
	}
	page, err := decodeFeedPage(answer.GetFeed())
	if err != nil {
		return inventory.FeedPage{}, p.reportMalformed(err)
	}
	return page, nil
}

func (op *inboundOperation) feed() (*wire.Envelope, error) {
	after, w := op.peers.config.Feed, op.envelope.GetFeed()
	if after == nil {
		return nil, errors.New("this node has no feed")
	}
	return &wire.Envelope{Feed: encodeFeedPage(after(op.ctx, inventory.FeedPosition{Feed: w.GetId(), Offset: w.GetOffset()}))}, nil
}

func encodeFeedPage(page inventory.FeedPage) *wire.Feed {
	n := len(page.Notices)
	w := &wire.Feed{
		Id: page.Next.Feed, Offset: page.Next.Offset, Gap: page.Gap,
		KeyLengths: make([]uint32, n), VersionTimes: make([]uint64, n), VersionNodes: make([]uint32, n),
	}
	for i, notice := range page.Notices {
		w.Keys, w.KeyLengths[i] = append(w.Keys, notice.Key...), uint32(len(notice.Key))
		w.VersionTimes[i], w.VersionNodes[i] = uint64(notice.Version.Time), uint32(notice.Version.Node)
	}
	return w
}

func decodeFeedPage(w *wire.Feed) (inventory.FeedPage, error) {
	n := len(w.GetKeyLengths())
	if w.GetId() == 0 || n > inventory.FeedNoticesMax || len(w.VersionTimes) != n || len(w.VersionNodes) != n {
		return inventory.FeedPage{}, malformed("the feed is missing, or its columns differ in length or exceed the limit")
	}
	page := inventory.FeedPage{Next: inventory.FeedPosition{Feed: w.Id, Offset: w.Offset}, Gap: w.Gap, Notices: make([]inventory.Notice, n)}
	keys := w.Keys
	for i, length := range w.KeyLengths {
		if length < 1 || length > key.Max || int(length) > len(keys) {
			return inventory.FeedPage{}, malformed("a key of the feed has a wrong length")
		}
		page.Notices[i] = inventory.Notice{Key: key.Key(keys[:length]), Version: decodeStamp(w.VersionTimes[i], w.VersionNodes[i])}
		keys = keys[length:]
	}
	if len(keys) > 0 {
		return inventory.FeedPage{}, malformed("the feed has more keys than notices")
	}
	return page, nil
}
