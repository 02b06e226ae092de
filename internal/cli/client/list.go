package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
)

// A ListQuery selects keys. The zero value selects all.
type ListQuery struct {
	Prefix, After, Delimiter string
	Limit                    int // of one request; 0 for none
}

// ListNotes say why a list may not have all keys.
type ListNotes struct {
	MayLackKeys bool // see apitypes.ListWarningHeader
	Narrowed    bool // see apitypes.ListNarrowedHeader
}

// List calls yield for each key or folder, in order. The entry's Key holds the exact bytes. An error of yield ends the
// list and is returned unchanged.
func (c Client) List(ctx context.Context, q ListQuery, yield func(apitypes.ListEntry) error) (notes ListNotes, err error) {
	resp, err := c.OpenList(ctx, q, "application/json")
	if err != nil {
		return notes, err
	}
	return decodeList(c, resp, "keys", func(e apitypes.ListEntry) (err error) {
		if e.Key, err = url.PathUnescape(e.Path); err != nil || e.Key == "" {
			return c.listError(err)
		}
		return yield(e)
	})
}

// decodeList yields the elements of the response's one field, and closes its body.
func decodeList[T interface{ Warns() bool }](c Client, resp *http.Response, field string, yield func(T) error) (notes ListNotes, err error) {
	defer resp.Body.Close()
	notes.MayLackKeys = resp.Header.Get(apitypes.ListWarningHeader) != ""
	notes.Narrowed = resp.Header.Get(apitypes.ListNarrowedHeader) != ""
	d := json.NewDecoder(resp.Body)
	if err := c.expect(d, json.Delim('{'), field, json.Delim('[')); err != nil {
		return notes, err
	}
	for d.More() {
		var e T
		if err := d.Decode(&e); err != nil {
			return notes, c.listError(err)
		}
		notes.MayLackKeys = notes.MayLackKeys || e.Warns()
		if err := yield(e); err != nil {
			return notes, err
		}
	}
	if err := c.expect(d, json.Delim(']'), json.Delim('}')); err != nil {
		return notes, err
	}
	_, err = io.Copy(io.Discard, io.LimitReader(resp.Body, maxErrorSize)) // the trailer follows the body
	notes.MayLackKeys = notes.MayLackKeys || resp.Trailer.Get(apitypes.ListWarningHeader) != ""
	return notes, err
}

// OpenList asks for a list in the form of the given media type. The caller must close the response's body.
func (c Client) OpenList(ctx context.Context, q ListQuery, mediaType string) (*http.Response, error) {
	query := url.Values{"incomplete": {"true"}} // the callers report the warning
	for name, value := range map[string]string{"prefix": q.Prefix, "after": q.After, "delimiter": q.Delimiter} {
		if value != "" {
			query.Set(name, value)
		}
	}
	if q.Limit > 0 {
		query.Set("limit", fmt.Sprint(q.Limit))
	}
	resp, err := c.Call(ctx, Request{Path: "/_keys", Query: query, Header: http.Header{"Accept": {mediaType}}})
	if refusal, ok := errors.AsType[*StatusError](err); ok && refusal.Code == errcode.NoEndpoint {
		refusal.Message = fmt.Sprintf("the server on %s cannot list keys: upgrade that node, or that balancer's Caddyfile", c.address)
	}
	if err != nil {
		return nil, err
	}
	if !strings.HasPrefix(resp.Header.Get("Content-Type"), mediaType) {
		resp.Body.Close()
		return nil, &ProtocolError{c.address, resp.StatusCode}
	}
	return resp, nil
}

func (c Client) expect(d *json.Decoder, tokens ...json.Token) error {
	for _, want := range tokens {
		if got, err := d.Token(); err != nil || got != want {
			return c.listError(err)
		}
	}
	return nil
}

// listError gives its type to an error from decoding a list. A proxy may end a cut response as if it were whole.
func (c Client) listError(err error) error {
	if _, lost := errors.AsType[*ConnectionError](err); lost {
		return err
	}
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return c.CutShort(io.ErrUnexpectedEOF)
	}
	return &ProtocolError{c.address, http.StatusOK}
}

// CutShort returns the error for a response whose content shows that it did not arrive whole.
func (c Client) CutShort(cause error) error {
	return &ConnectionError{Address: c.address, Err: cause, inBody: true}
}

// List is like Client.List, but goes on after the last entry if the list is cut.
func (p *Pool) List(ctx context.Context, q ListQuery, yield func(apitypes.ListEntry) error) (notes ListNotes, err error) {
	err = p.Retry(ctx, func(c Client, progressed func()) error {
		part, err := c.List(ctx, q, func(e apitypes.ListEntry) error {
			q.After = e.Key
			progressed()
			return yield(e)
		})
		notes = ListNotes{MayLackKeys: notes.MayLackKeys || part.MayLackKeys, Narrowed: notes.Narrowed || part.Narrowed}
		return err
	})
	return notes, err
}
