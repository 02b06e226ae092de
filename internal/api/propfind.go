package api

import (
	"net/http"
	"net/url"
	"path"
	"strings"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// PROPFIND (RFC 4918, section 9.1) shows keys as files, and their prefixes up to a slash as folders. A folder exists
// while it has a key. A path that ends in a slash is a folder. Any other path is a file if its key has a value, and a
// folder otherwise.
const methodPropfind = "PROPFIND"

// findKeys allows the tokens that may read the request's key, or some key in its folder. It confines the folder's list
// to those keys.
func findKeys(x *exchange) error {
	folder := folderOf(x.key)
	token, err := x.reader(folder)
	if err != nil {
		return err
	}
	x.listing = &listRequest{query: listing.Query{Prefix: folder, Delimiter: "/", Unsettled: true}}
	x.listing.mayBeFile = folder != string(x.key) && readKey(x) == nil
	return confineQuery(&x.listing.query, token) // a prefix that covers the key also covers its folder
}

// folderOf returns the prefix of the keys in the folder at a path. That of the root is empty.
func folderOf(k key.Key) string {
	if k == "" || strings.HasSuffix(string(k), "/") {
		return string(k)
	}
	return string(k) + "/"
}

// propfind answers PROPFIND.
func (x *exchange) propfind() error {
	depth := strings.Join(x.request.Header["Depth"], ",")
	infinite := depth == "" || strings.EqualFold(depth, "infinity")
	switch {
	case !infinite && depth != "0" && depth != "1":
		return badListRequest("Depth is %.32q; it must be 0 or 1", depth)
	case x.request.URL.RawQuery != "":
		return badListRequest("PROPFIND takes no parameters: if the key contains a question mark, encode it as %%3F")
	}
	body, err := x.readShortBody(maxPropfindBytes)
	if err != nil {
		return err
	}
	m, err := newMultistatus(body)
	if err != nil {
		return badListRequest("the body is not a propfind element of WebDAV: %.200s", err.Error())
	}
	m.root, m.now = forwardedPrefix(x.request.Header), x.now()
	if x.listing.mayBeFile {
		record, err := x.readRecord()
		if err != nil {
			return err
		}
		if record.Present() {
			file := listing.Item{Summary: inventory.SummaryOf(x.key, &record)}
			return x.sendMultistatus(m.appendEnd(m.appendResource(m.appendStart(nil), &file)))
		}
	}
	if infinite { // a file has no members, so its depth does not matter (section 10.2)
		return refuse(errcode.DepthRequired, "PROPFIND of a folder needs the header Depth: 0 or Depth: 1 (propfind-finite-depth); /_keys lists to any depth; nothing was listed")
	}
	return x.sendFolder(m, depth == "1")
}

// forwardedPrefix returns the escaped path below which proxies serve the store, without a final slash. Clients skip the
// members whose paths lack it, and so take every folder for empty.
func forwardedPrefix(h http.Header) string {
	prefix := "/"
	for part := range strings.SplitSeq(strings.Join(h["X-Forwarded-Prefix"], ","), ",") {
		if decoded, err := url.PathUnescape(part); err == nil {
			part = decoded
		}
		prefix = path.Join(prefix, strings.TrimSpace(part))
	}
	return strings.TrimSuffix(string(appendEscaped(nil, key.Key(prefix[:min(len(prefix), key.Max)]))), "/")
}

// errNoSuchFolder stands in place of an empty list, with which a sync from a misspelt folder would empty its target.
var errNoSuchFolder = refuse(errcode.NotFound, "there is no such key, and no key in a folder of that name")

// sendFolder sends the status once it is known whether the folder exists, and then each page as it comes. After a later
// error the connection is cut and the XML lacks its end, so no client takes a part for the whole.
func (x *exchange) sendFolder(m *multistatus, withMembers bool) error {
	q := x.listing.query
	if len(q.Prefix) > key.Max {
		return errNoSuchFolder
	}
	if err := x.acquireList(); err != nil {
		return err
	}
	if !withMembers {
		q.Limit = 1
	}
	if narrowedTo(q) != nil {
		x.Header().Set(apitypes.ListNarrowedHeader, "by the token")
	}
	exists := q.Prefix == ""
	body := m.appendResource(m.appendStart(nil), &listing.Item{Summary: inventory.Summary{Key: key.Key(q.Prefix)}, Folder: true})
	err := x.server.config.List(x.ctx, q, func(page listing.Page) error {
		exists = exists || len(page.Items) > 0
		switch {
		case page.MayLackKeys && (withMembers || !exists):
			return &refusal{code: errcode.KeysLost, text: lostKeysWarning + "; /_keys?incomplete=true lists the keys that are known"}
		case !exists || !withMembers:
			return nil
		}
		for i := range page.Items {
			body = m.appendMember(body, q.Prefix, &page.Items[i])
		}
		if len(body) == 0 && x.listing.isSilent() {
			body = append(body, '\n')
		}
		if err := x.sendMultistatus(body); err != nil {
			return err
		}
		body = body[:0]
		return x.resumeList()
	})
	switch {
	case err != nil:
		return err
	case !exists:
		return errNoSuchFolder
	}
	return x.sendMultistatus(m.appendEnd(body))
}

func (x *exchange) sendMultistatus(part []byte) error {
	return x.sendListPart(http.StatusMultiStatus, "application/xml; charset=utf-8", part)
}
