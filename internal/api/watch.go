package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/feature/watch"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

var eventNames = [...]string{
	watch.Reset: apitypes.EventReset, watch.Put: apitypes.EventPut, watch.Delete: apitypes.EventDelete, watch.Synced: apitypes.EventSynced,
}

// errHeadAnswered ends the stream of a HEAD request once its status is known.
var errHeadAnswered = errors.New("the headers are sent")

// parseWatchQuery takes a prefix, by the rules of lists, and refuses all else.
func parseWatchQuery(raw string) (listing.Query, error) {
	for pair := range strings.SplitSeq(raw, "&") {
		if name, _, _ := strings.Cut(pair, "="); pair != "" && name != "prefix" {
			return listing.Query{}, refuse(errcode.BadRequest, "the parameter %.64q is not known: /_watch takes only prefix; nothing was done", name)
		}
	}
	q, _, err := parseListQuery(raw)
	return q, err
}

// watch answers GET and HEAD of /_watch with server-sent events. The status waits for the first of them, so an early
// failure is an ordinary error response. A later one is the stream's last event.
func (x *exchange) watch() error {
	if err := x.requireLevel(release.Expiry, RouteWatch); err != nil {
		return err
	}
	// The stream's reads run in parallel and for days, so they stay out of the request's trace.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer context.AfterFunc(x.ctx, cancel)()
	began := time.Now()
	err := x.server.config.Watcher.Stream(ctx, *x.watched, x.sendEvents)
	x.body.waited = time.Since(began)
	_, isGone := errors.AsType[*clientGoneError](err)
	switch {
	case errors.Is(err, errHeadAnswered):
		return nil
	case x.status == 0 || isGone:
		return err
	case x.revocation() != nil:
		err = x.revocation()
	case x.ctx.Err() != nil:
		return nil // the usual end of a stream
	}
	resp := responseFor(err)
	if errors.Is(err, register.ErrStopped) {
		resp.text = "this node is shutting down; connect again"
	} else {
		x.status = resp.status()
	}
	if resp.report {
		x.server.config.Events.failed(x.ctx, err)
	}
	body := errcode.Body{Error: resp.text, Code: cmp.Or(resp.code, errcode.Unavailable), TraceID: x.server.traceID(x.ctx)}
	_, _ = x.Write(appendEvent(nil, apitypes.EventError, apitypes.WatchError{Body: body, Status: resp.status()}))
	return nil
}

// sendEvents sends events at once, or a comment if there are none. The token or the members may have changed.
func (x *exchange) sendEvents(events []watch.Event) error {
	if err := cmp.Or(x.recheckReader(x.watched.Prefix, x.grantsWatched), x.requireLevel(release.Expiry, RouteWatch)); err != nil {
		return err
	}
	if x.status == 0 {
		h := x.Header()
		h["Content-Type"], h["X-Content-Type-Options"], h["Cache-Control"] = []string{apitypes.EventStreamType}, nosniff, []string{"no-store"}
		x.confine(apitypes.EventStreamType)
		h.Set("X-Accel-Buffering", "no") // nginx would hold the events back
		if narrowedTo(*x.watched) != nil {
			h.Set(apitypes.ListNarrowedHeader, "by the token")
		}
		x.WriteHeader(http.StatusOK)
	}
	if x.request.Method == http.MethodHead {
		return errHeadAnswered
	}
	var b []byte
	for i := range events {
		var data any = struct{}{} // browsers drop an event without data
		switch e := &events[i]; e.Kind {
		case watch.Put:
			data = listEntryOf(&e.Item)
		case watch.Delete:
			data = apitypes.ListEntry{Key: string(e.Key), Path: EscapeKey(e.Key)}
		}
		b = appendEvent(b, eventNames[events[i].Kind], data)
	}
	if len(events) == 0 {
		b = []byte(":\n\n")
	}
	_, err := x.Write(b)
	if err == nil {
		err = x.conn.Flush()
	}
	if err != nil {
		return &clientGoneError{err}
	}
	return nil
}

// grantsWatched returns an error unless the token selects the same keys as at the stream's start.
func (x *exchange) grantsWatched(t *token.Token) error {
	now := listing.Query{Prefix: x.watched.Prefix}
	if err := confineQuery(&now, t); err != nil {
		return err
	}
	if !slices.Equal(now.Ranges(), x.watched.Ranges()) {
		return refuse(errcode.Unavailable, "the prefixes of the token %s have changed; connect again", t.Name)
	}
	return nil
}

// appendEvent appends one server-sent event. JSON has no line breaks, so a key cannot forge an event.
func appendEvent(b []byte, name string, data any) []byte {
	encoded, _ := json.Marshal(data) // strings, numbers and booleans can always be encoded
	return fmt.Appendf(b, "event: %s\ndata: %s\n\n", name, encoded)
}
