package client

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
)

// An Event is one event of /_watch. For a put or a delete, the entry's Key holds the exact bytes.
type Event struct {
	Name string // such as apitypes.EventPut
	apitypes.ListEntry
}

// Watch calls yield for each event of one stream. A stream has no regular end, so Watch always returns an error. An
// error of yield is returned unchanged, and the stream's own last event becomes a *StatusError.
func (c Client) Watch(ctx context.Context, prefix string, yield func(Event) error) error {
	resp, err := c.Call(ctx, Request{Path: "/_watch", Query: url.Values{"prefix": {prefix}}})
	if refusal, ok := errors.AsType[*StatusError](err); ok && refusal.Code == errcode.NoEndpoint {
		refusal.Message = fmt.Sprintf("the server on %s cannot watch keys: upgrade that node, or that balancer's Caddyfile", c.address)
	}
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if !strings.HasPrefix(resp.Header.Get("Content-Type"), apitypes.EventStreamType) {
		return &ProtocolError{c.address, resp.StatusCode}
	}
	return c.readEvents(resp.Body, yield)
}

// readEvents reads server-sent events. Only an empty line completes one, so a cut stream yields no partial event.
func (c Client) readEvents(body io.Reader, yield func(Event) error) error {
	var name, data string
	lines := bufio.NewScanner(body)
	for lines.Scan() {
		switch field, value, _ := strings.Cut(lines.Text(), ":"); {
		case field == "event":
			name = strings.TrimPrefix(value, " ")
		case field == "data":
			data = value
		case lines.Text() == "":
			if err := c.dispatch(name, data, yield); err != nil {
				return err
			}
			name, data = "", ""
		}
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return &ProtocolError{c.address, http.StatusOK}
	}
	if err := lines.Err(); err != nil {
		return err
	}
	return c.CutShort(io.ErrUnexpectedEOF)
}

// dispatch passes one event on. It skips comments, and the events of later releases.
func (c Client) dispatch(name, data string, yield func(Event) error) error {
	e := Event{Name: name}
	switch name {
	case apitypes.EventReset, apitypes.EventSynced:
		return yield(e)
	case apitypes.EventPut, apitypes.EventDelete:
		err := json.Unmarshal([]byte(data), &e.ListEntry)
		if err == nil {
			e.Key, err = url.PathUnescape(e.Path)
		}
		if err == nil && e.Key != "" {
			return yield(e)
		}
	case apitypes.EventError:
		var end apitypes.WatchError
		if json.Unmarshal([]byte(data), &end) == nil && end.Error != "" {
			return &StatusError{Address: c.address, Status: end.Status, Code: end.Code, Message: end.Error}
		}
	default:
		return nil
	}
	return &ProtocolError{c.address, http.StatusOK}
}

// Watch joins one stream after the other into one, until ctx ends or the pool gives up. It yields a put for each key,
// synced once, and then each change. To hide resets and repeats, it keeps each key's ETag in memory.
func (p *Pool) Watch(ctx context.Context, prefix string, yield func(Event) error) error {
	m := mirror{tags: map[string]string{}, yield: yield}
	return p.Retry(ctx, func(c Client, progressed func()) error {
		return c.Watch(ctx, prefix, func(e Event) error {
			if e.Name == apitypes.EventSynced { // streams that all fail before it must not be repeated for ever
				progressed()
			}
			return m.apply(e)
		})
	})
}

// A mirror holds the keys that events have shown, and yields only what changes them.
type mirror struct {
	yield       func(Event) error
	tags        map[string]string // by path
	unconfirmed map[string]string // the part of tags that has had no put since the last reset
	synced      bool
}

func (m *mirror) apply(e Event) error {
	tag, exists := m.tags[e.Path]
	delete(m.unconfirmed, e.Path)
	switch {
	case e.Name == apitypes.EventReset:
		m.unconfirmed = maps.Clone(m.tags)
	case e.Name == apitypes.EventSynced:
		return m.finishReset()
	case e.Name == apitypes.EventPut && (!exists || tag != e.ETag):
		m.tags[e.Path] = e.ETag
		return m.yield(e)
	case e.Name == apitypes.EventDelete && exists:
		delete(m.tags, e.Path)
		return m.yield(e)
	}
	return nil
}

// finishReset deletes the keys that the new list lacks.
func (m *mirror) finishReset() error {
	for _, path := range slices.Sorted(maps.Keys(m.unconfirmed)) {
		key, _ := url.PathUnescape(path) // dispatch has checked it
		if err := m.apply(Event{apitypes.EventDelete, apitypes.ListEntry{Key: key, Path: path}}); err != nil {
			return err
		}
	}
	m.unconfirmed = nil
	if m.synced {
		return nil
	}
	m.synced = true
	return m.yield(Event{Name: apitypes.EventSynced})
}
