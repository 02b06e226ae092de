package api

import (
	"cmp"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/listing"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/versions"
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
	return x.sendList(&versionList{shows: func(v versions.Version) bool {
		return slices.ContainsFunc(ranges, func(prefix string) bool { return strings.HasPrefix(string(v.Key), prefix) })
	}})
}

// sendHistory lists the versions of the request's key. They end with its present value, if it has one. That is read
// first, so each earlier value has its copy by the time of the list.
func (x *exchange) sendHistory() error {
	current, err := x.readRecord(x.key)
	if register.IsOnlyDamage(err) {
		current, err = register.Record{}, nil // the earlier versions are what the client needs
	}
	if err = cmp.Or(err, x.acquireList()); err != nil {
		return err
	}
	list := &versionList{shows: func(v versions.Version) bool {
		return v.Key == x.key && (!current.Present() || v.Stamp.Less(current.Version))
	}}
	if current.Present() {
		list.current = new(versions.Current(x.key, &current))
	}
	prefix := string(x.key.Version(""))
	x.listing = &listRequest{query: listing.Query{Prefix: prefix[:min(len(prefix), key.Max)], Hidden: true}, format: FormatJSON, buffered: usesHTTP10(x.request)}
	return x.sendList(list)
}

// versionList is laid out like jsonList.
type versionList struct {
	jsonList
	shows   func(versions.Version) bool
	current *versions.Version
}

func (*versionList) appendStart(b []byte) []byte { return append(b, `{"versions":[`...) }

func (l *versionList) appendItem(b []byte, item *listing.Item) []byte {
	v, ok := versions.Earlier(&item.Summary)
	if !ok || !l.shows(v) {
		return b
	}
	entry := versionEntryOf(&v)
	entry.ReplacedBy, entry.Deleted, entry.KeptUntil = v.ReplacedBy, v.Deleted, v.KeptUntil.String()
	if entry.Damaged, entry.Cursor = item.Damaged, string(appendEscaped(nil, key.Key(v.Cursor()))); !item.Damaged {
		entry.Replaced = register.Deadline(v.Replaced.UnixMilli()).String()
	}
	return l.appendEntry(b, &entry)
}

func (l *versionList) appendEnd(b []byte) []byte {
	if l.current != nil {
		entry := versionEntryOf(l.current)
		entry.Current = true
		b = l.appendEntry(b, &entry)
	}
	return l.jsonList.appendEnd(b)
}

func versionEntryOf(v *versions.Version) apitypes.Version {
	entry := apitypes.Version{
		Key: string(v.Key), Path: string(appendEscaped(nil, v.Key)), ETag: entityTag(v.Stamp), Size: v.Size, Type: v.Type,
		Written: register.Deadline(v.Written.UnixMilli()).String(), Lease: v.Lease, Writer: v.Writer, Follows: v.Follows,
	}
	if follows, err := register.ParseStamp(v.Follows); err == nil {
		entry.Follows = entityTag(follows)
	}
	return entry
}
