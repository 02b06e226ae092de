package watch

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

const (
	// KeepAliveInterval is the longest time that an idle stream is silent.
	KeepAliveInterval = 15 * time.Second

	streamReadsMax = 16   // keys that one stream reads at a time
	sentMax        = 2048 // keys whose last event a stream remembers
)

// ErrLostKeys ends a stream whose list may be incomplete; see listing.Page.
var ErrLostKeys = errors.New("keys may be missing: too many of their replicas have lost files")

// An EventKind says what an Event means.
type EventKind int

// A stream begins with Reset, a Put for each key, and Synced. It may begin again at any time after that.
const (
	Reset EventKind = iota
	Put
	Delete
	Synced
)

// An Event is one message of a stream. A Put has an Item, and a Delete has only the Item's Key.
type Event struct {
	Kind EventKind
	listing.Item
}

// A stream is the state of one call of Hub.Stream.
type stream struct {
	*Hub
	query        listing.Query
	send         func([]Event) error
	subscription *subscription
	// sent has the versions that the client knows, so that the notices of a write's three replicas make one event.
	sent      map[key.Key]register.Stamp
	forgotten bool // sent was emptied, so a key that it lacks may still exist
}

// Stream sends the keys that q.Prefix and q.Within select, and then their changes. A call of send without events is a
// sign of life. Stream always ends with an error: register.ErrStopped, ErrOverload, ErrLostKeys, or one from send, ctx
// or the functions of Config.
func (h *Hub) Stream(ctx context.Context, q listing.Query, send func([]Event) error) error {
	s := &stream{Hub: h, query: q, send: send, subscription: newSubscription()}
	h.subscribePrefixes(s.subscription, q.Ranges())
	defer h.unsubscribePrefixes(s.subscription)
	h.awaitFeeds(ctx)
	keepAlive := time.NewTicker(KeepAliveInterval)
	defer keepAlive.Stop()
	err := s.list(ctx)
	for err == nil {
		select {
		case <-s.subscription.wake:
			if keys, gap := h.take(s.subscription); gap {
				err = s.list(ctx)
			} else {
				err = s.update(ctx, keys)
			}
		case <-keepAlive.C:
			err = s.emit(nil)
		case <-h.stopped:
			err = register.ErrStopped
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return err
}

// list starts the stream over. It holds no slot while it sends, so that a slow client delays no other.
func (s *stream) list(ctx context.Context) error {
	err := s.lists.acquire(ctx)
	if err != nil {
		return err
	}
	hasSlot := true
	defer func() {
		if hasSlot {
			s.lists.release()
		}
	}()
	s.take(s.subscription)
	s.sent, s.forgotten = map[key.Key]register.Stamp{}, false
	events := []Event{{Kind: Reset}}
	err = s.config.List(ctx, s.query, func(page listing.Page) error {
		if page.MayLackKeys {
			return ErrLostKeys
		}
		s.lists.release()
		hasSlot = false
		for _, item := range page.Items {
			events = append(events, Event{Put, item})
		}
		if err := s.emit(events); err != nil {
			return err
		}
		events = nil
		err := s.lists.acquire(ctx)
		hasSlot = err == nil
		return err
	})
	if err != nil {
		return err
	}
	s.lists.release()
	hasSlot = false
	return s.emit(append(events, Event{Kind: Synced}))
}

// update reads the noticed keys, and sends those that have changed.
func (s *stream) update(ctx context.Context, keys map[key.Key]noticed) error {
	maps.DeleteFunc(keys, func(k key.Key, n noticed) bool { return !n.several && s.clientKnows(k, n.version) })
	for batch := range slices.Chunk(slices.Sorted(maps.Keys(keys)), streamReadsMax) {
		events, err := s.readAll(ctx, batch)
		if err != nil {
			return err
		}
		events = slices.DeleteFunc(events, func(e Event) bool { return s.clientKnows(e.Key, e.Version) })
		if len(events) == 0 {
			continue
		}
		if err := s.emit(events); err != nil {
			return err
		}
	}
	return nil
}

func (s *stream) readAll(ctx context.Context, keys []key.Key) ([]Event, error) {
	events := make([]Event, len(keys))
	var g errgroup.Group
	for i, k := range keys {
		if err := s.reads.acquire(ctx); err != nil {
			return nil, errors.Join(err, g.Wait())
		}
		s.readCount.Add(1)
		g.Go(func() error {
			defer s.reads.release()
			rec, err := s.config.Read(ctx, k)
			events[i] = eventOf(k, &rec)
			return err
		})
	}
	return events, g.Wait()
}

func eventOf(k key.Key, rec *register.Record) Event {
	if !rec.Present() {
		return Event{Delete, listing.Item{Summary: inventory.Summary{Key: k}}}
	}
	return Event{Put, listing.Item{Summary: inventory.SummaryOf(k, rec)}}
}

// clientKnows reports whether version is certainly the state of k that the client has heard last.
func (s *stream) clientKnows(k key.Key, version register.Stamp) bool {
	sent, remembered := s.sent[k]
	return (remembered || !s.forgotten) && sent == version
}

// emit sends events, and remembers them.
func (s *stream) emit(events []Event) error {
	select {
	case <-s.stopped:
		return register.ErrStopped
	default:
	}
	for i := range events {
		if e := &events[i]; e.Kind == Put || e.Kind == Delete {
			s.eventCount.Add(1)
			s.remember(e)
		}
	}
	return s.send(events)
}

func (s *stream) remember(e *Event) {
	if len(s.sent) >= sentMax {
		clear(s.sent)
		s.forgotten = true
	}
	switch {
	case e.Damaged: // its version is unknown, and must not pass for 'absent'
		delete(s.sent, e.Key)
		s.forgotten = true
	case e.Kind == Delete && !s.forgotten:
		delete(s.sent, e.Key)
	default:
		s.sent[key.Key(strings.Clone(string(e.Key)))] = e.Version // a listed key shares its memory with its whole page
	}
}
