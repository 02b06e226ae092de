package client

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
)

// ErrNoVersions says that a server does not know /_versions.
var ErrNoVersions = errors.New("this server keeps no versions: upgrade that node, or that balancer's settings")

// VersionPath returns the path of a key's versions.
func VersionPath(key string) string { return "/_versions" + KeyPath(key) }

// Restore makes an earlier version the key's value. The zero Version deletes the key.
func (c Client) Restore(ctx context.Context, key string, v apitypes.Version, cond Condition) (Result, error) {
	query := url.Values{"etag": {cmp.Or(v.ETag, apitypes.FollowsNothing)}}
	if v.Permanent {
		query.Set("ttl", "never") // a node of release 0.5 would apply its rule
	}
	return c.change(ctx, Request{Method: http.MethodPost, Path: VersionPath(key), Query: query, Header: cond.header()})
}

// A Destruction says what Destroy removes.
type Destruction struct {
	ETag       string
	Current    bool // the version may be the key's present value; otherwise that stays
	OnlyMarker bool // the version's marker, and not the version
}

// Destroy removes a version for good.
func (c Client) Destroy(ctx context.Context, key string, d Destruction) (Result, error) {
	query := url.Values{"etag": {d.ETag}, "current": {"keep"}}
	if d.Current {
		query.Set("current", "true")
	}
	if d.OnlyMarker {
		query.Set("marker", "only")
	}
	return c.change(ctx, Request{Method: http.MethodDelete, Path: VersionPath(key), Query: query})
}

// A Reach says how far back a list of versions is complete.
type Reach struct {
	Now       time.Time // by the nodes' clocks; zero if the node's release does not tell it
	Since     time.Time // zero if it is unknown, or LacksRule
	LacksRule bool      // at some node, some of the keys have no rule of -keep
}

// Covers reports whether each value that was replaced after a time is listed.
func (r Reach) Covers(at time.Time) bool { return !r.Since.IsZero() && !at.Before(r.Since) }

// VersionNotes describe a list of versions as a whole.
type VersionNotes struct {
	ListNotes
	Reach
}

// Versions calls yield for each earlier version of the keys with a prefix: by key, and then oldest first. Destroyed ones
// are among them. It goes on after the last one if the list is cut.
func (p *Pool) Versions(ctx context.Context, prefix string, yield func(apitypes.Version) error) (notes VersionNotes, err error) {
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
		notes = VersionNotes{ListNotes{MayLackKeys: notes.MayLackKeys || part.MayLackKeys, Narrowed: notes.Narrowed || part.Narrowed}, part.Reach}
		return err
	})
	return notes, err
}

// A History has the versions of one key, oldest first, with the destroyed ones. The last is its present value, if it
// has one.
type History struct {
	Versions []apitypes.Version
	Reach
}

// History returns a key's history.
func (p *Pool) History(ctx context.Context, key string) (h History, err error) {
	err = p.Retry(ctx, func(c Client, _ func()) error {
		h.Versions = nil
		notes, err := c.versions(ctx, Request{Path: VersionPath(key)}, func(v apitypes.Version) error {
			h.Versions = append(h.Versions, v)
			return nil
		})
		h.Reach = notes.Reach
		return err
	})
	return h, err
}

// Now returns the time by the nodes' clocks, or by this machine's if the node's release does not tell it. The token must
// be able to list the versions of the prefix.
func (p *Pool) Now(ctx context.Context, prefix string) (now time.Time, err error) {
	err = p.Retry(ctx, func(c Client, _ func()) error {
		query := url.Values{"incomplete": {"true"}, "prefix": {prefix}, "limit": {"1"}}
		notes, err := c.versions(ctx, Request{Path: "/_versions", Query: query}, func(apitypes.Version) error { return nil })
		now = cmp.Or(notes.Now, time.Now())
		return err
	})
	return now, err
}

func (c Client) versions(ctx context.Context, r Request, yield func(apitypes.Version) error) (notes VersionNotes, err error) {
	r.Header = http.Header{apitypes.MarkersHeader: {"true"}}
	resp, err := c.Call(ctx, r)
	if StatusOf(err) == http.StatusNotFound {
		err = ErrNoVersions
	}
	if err != nil {
		return notes, err
	}
	notes.Now, _ = time.Parse(time.RFC3339, resp.Header.Get(apitypes.TimeHeader))
	notes.Since, _ = time.Parse(time.RFC3339, resp.Header.Get(apitypes.KeptSinceHeader))
	notes.LacksRule = resp.Header.Get(apitypes.KeptSinceHeader) == apitypes.KeptNever
	notes.ListNotes, err = decodeList(c, resp, "versions", func(v apitypes.Version) (err error) {
		if v.Key, err = url.PathUnescape(v.Path); err != nil || v.Key == "" {
			return c.listError(err)
		}
		if !notes.Now.IsZero() && v.Expires == "" && !v.ReplacedApproximate && !v.Damaged {
			v.Permanent = true // release 0.5 lacks the field
		}
		return yield(v)
	})
	return notes, err
}
