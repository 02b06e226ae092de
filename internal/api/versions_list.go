package api

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/feature/versions"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// listVersions allows the tokens that may read some key with the query's prefix, and confines the list to those keys.
// An admin sees all, because an admin may destroy all.
func listVersions(x *exchange) error {
	token, err := x.token()
	if err != nil {
		return err
	}
	if x.listing, err = parseListRequest(x.request); err != nil {
		return err
	}
	if x.listing.query.Delimiter != "" || x.listing.format == FormatTar {
		return badListRequest("versions are listed as JSON, and without a delimiter")
	}
	if x.listing.format = FormatJSON; token != nil && token.Admin {
		return nil
	}
	return confineQuery(&x.listing.query, token)
}

// versionsOfPrefix answers GET and HEAD of /_versions.
func (x *exchange) versionsOfPrefix() error {
	q := x.listing.query
	if narrowedTo(q) != nil {
		x.Header().Set(apitypes.ListNarrowedHeader, "by the token")
	}
	x.listing.query = versions.Query(q)
	ranges := q.Ranges() // a prefix with a zero byte could reach the versions of a shorter key
	return x.sendVersions(q.Prefix, true, &versionList{limit: q.Limit, shows: func(v *versions.Version) bool {
		return slices.ContainsFunc(ranges, func(prefix string) bool { return strings.HasPrefix(string(v.Key), prefix) })
	}})
}

// sendHistory lists the versions of the request's key. They end with its present value, if it has one. That is read
// first, so each earlier value has its copy by the time of the list.
func (x *exchange) sendHistory() error {
	current, err := x.readRecord()
	if register.IsOnlyDamage(err) {
		current, err = register.Record{}, nil // the earlier versions are what the client needs
	}
	if err = cmp.Or(err, x.acquireList()); err != nil {
		return err
	}
	list := &versionList{shows: func(v *versions.Version) bool {
		return v.Key == x.key && (!current.Present() || v.Stamp.Less(current.Version))
	}}
	if current.Present() {
		list.current = new(versions.Current(x.key, &current))
	}
	prefix := string(x.key.Version(""))
	x.listing = &listRequest{query: listing.Query{Prefix: prefix[:min(len(prefix), key.Max)], Hidden: true}, format: FormatJSON, buffered: usesHTTP10(x.request)}
	return x.sendVersions(string(x.key), false, list)
}

// sendVersions also tells how far back the list is complete, because a restore cannot see what is missing.
func (x *exchange) sendVersions(k string, isPrefix bool, list *versionList) error {
	now, keptSince := x.now(), apitypes.KeptNever
	if len(x.server.config.MembersBelow(release.Markers)) > 0 { // they tell no rules, and their destroys leave no marker
		keptSince = apitypes.KeptUnknown
	} else if since, ok := x.server.config.KeptSince(k, isPrefix, now); ok {
		keptSince = register.Date(since.UnixMilli()).String()
	}
	x.Header().Set(apitypes.TimeHeader, register.Date(now.UnixMilli()).String())
	x.Header().Set(apitypes.KeptSinceHeader, keptSince)
	list.showsMarkers = x.request.Header.Get(apitypes.MarkersHeader) == "true"
	return x.sendList(list)
}

// versionList is laid out like jsonList.
type versionList struct {
	jsonList
	decoder      versions.Decoder
	shows        func(*versions.Version) bool
	showsMarkers bool
	current      *versions.Version
	limit, shown int // a limit of 0 means none
}

// spareItems is how many more hidden keys a list asks for than it has room for versions. Some of them show nothing.
const spareItems = 64

// untilFull returns a list that goes on until the limit's versions are shown.
func (l *versionList) untilFull(list List) List {
	return func(ctx context.Context, q listing.Query, yield func(listing.Page) error) (err error) {
		for items := q.Limit; err == nil && items == q.Limit && l.shown < l.limit; {
			items, q.Limit = 0, min(l.limit-l.shown, math.MaxInt-spareItems)+spareItems
			err = list(ctx, q, func(page listing.Page) error {
				if items += len(page.Items); len(page.Items) > 0 {
					q.After = string(page.Items[len(page.Items)-1].Key)
				}
				return yield(page)
			})
		}
		return err
	}
}

func (*versionList) appendStart(b []byte) []byte { return append(b, `{"versions":[`...) }

func (l *versionList) appendItem(b []byte, item *listing.Item) []byte {
	return l.appendEarlier(b, l.decoder.Add(item))
}

func (l *versionList) appendEarlier(b []byte, earlier []versions.Version) []byte {
	for _, v := range earlier {
		if !l.shows(&v) || v.Destroyed && !l.showsMarkers || l.limit > 0 && l.shown == l.limit {
			continue
		}
		entry := versionEntryOf(&v)
		entry.ReplacedBy, entry.Deleted, entry.KeptUntil, entry.Destroyed = v.ReplacedBy, v.Deleted, v.KeptUntil.String(), v.Destroyed
		if entry.Damaged, entry.Cursor = v.Damaged, EscapeKey(key.Key(v.Cursor())); !v.Damaged {
			replaced := v.Replaced.Or(v.Copied)
			if v.Deleted && v.Expires != 0 { // the sweep comes a little later
				replaced = min(replaced, register.Date(v.Expires))
			}
			entry.Replaced, entry.ReplacedApproximate = replaced.String(), v.Replaced == 0
		}
		b, l.shown = l.appendEntry(b, &entry), l.shown+1
	}
	return b
}

func (l *versionList) appendEnd(b []byte, warning string) ([]byte, bool) {
	if b = l.appendEarlier(b, l.decoder.End()); l.current != nil {
		entry := versionEntryOf(l.current)
		entry.Current = true
		b = l.appendEntry(b, &entry)
	}
	return l.jsonList.appendEnd(b, warning)
}

func versionEntryOf(v *versions.Version) apitypes.Version {
	tag := func(text string) string {
		if stamp, err := register.ParseStamp(text); err == nil {
			return entityTag(stamp)
		}
		return text
	}
	return apitypes.Version{
		Key: string(v.Key), Path: EscapeKey(v.Key), ETag: entityTag(v.Stamp), Size: v.Size, Type: v.Type,
		Written: v.Written.Or(cmp.Or(v.Since, v.Stamp)).String(), WrittenApproximate: v.Written == 0, Expires: v.Expires.String(), OwnTTL: v.OwnTTL,
		Permanent: v.Permanent, Lease: v.Lease, Writer: v.Writer, Follows: tag(v.Follows), Restores: tag(v.Restores),
	}
}
