package client

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"

	"github.com/estorajed/estorajed/internal/api/apitypes"
)

// ErrNoVersions says that a server does not know /_versions.
var ErrNoVersions = errors.New("this server keeps no versions: upgrade that node, or that balancer's settings")

// VersionPath returns the path of a key's versions.
func VersionPath(key string) string { return "/_versions" + KeyPath(key) }

// Versions calls yield for each earlier version of the keys with a prefix: by key, and then oldest first. It goes on
// after the last one if the list is cut.
func (p *Pool) Versions(ctx context.Context, prefix string, yield func(apitypes.Version) error) (notes ListNotes, err error) {
	query := url.Values{"incomplete": {"true"}, "prefix": {prefix}}
	err = p.Retry(ctx, func(c Client, progressed func()) error {
		part, err := c.versions(ctx, Request{Path: "/_versions", Query: query}, func(v apitypes.Version) error {
			cursor, err := url.PathUnescape(v.Cursor)
			if err != nil || !strings.HasPrefix(v.Key, prefix) { // a proxy may have dropped the query
				return c.listError(err)
			}
			query.Set("after", cursor)
			progressed()
			return yield(v)
		})
		notes = ListNotes{MayLackKeys: notes.MayLackKeys || part.MayLackKeys, Narrowed: notes.Narrowed || part.Narrowed}
		return err
	})
	return notes, err
}

// History returns the versions of one key, oldest first. The last is its present value, if it has one.
func (p *Pool) History(ctx context.Context, key string) (history []apitypes.Version, err error) {
	err = p.Retry(ctx, func(c Client, _ func()) error {
		history = nil
		_, err := c.versions(ctx, Request{Path: VersionPath(key)}, func(v apitypes.Version) error {
			history = append(history, v)
			return nil
		})
		return err
	})
	return history, err
}

func (c Client) versions(ctx context.Context, r Request, yield func(apitypes.Version) error) (ListNotes, error) {
	resp, err := c.Call(ctx, r)
	if StatusOf(err) == http.StatusNotFound {
		err = ErrNoVersions
	}
	if err != nil {
		return ListNotes{}, err
	}
	return decodeList(c, resp, "versions", func(v apitypes.Version) (err error) {
		if v.Key, err = url.PathUnescape(v.Path); err != nil || v.Key == "" {
			return c.listError(err)
		}
		return yield(v)
	})
}
