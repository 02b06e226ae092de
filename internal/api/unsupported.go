package api

import (
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// Clients of S3, WebDAV and the like get far with plain reads and writes. This file refuses their requests that look
// like those but mean something else. Carried out, they would destroy a value, or claim what was not done.

// unsupportedHeaders says what a header asks of a write. A star in a name stands for any text.
var unsupportedHeaders = []struct{ name, asks string }{
	{"X-*-Copy-Source", "a copy"},
	{"X-Copy-From", "a copy"},
	{"X-*-Rename-Source", "a move"},
	{"X-Symlink-Target", "a link"},
	{"X-Amz-Write-Offset-Bytes", "a write of a part"},
	{"X-Update-Range", "a write of a part"},
	{"X-Object-Manifest", "an upload in parts"},
	{"Oc-Chunked", "an upload in parts"},
	{"X-Amz-Decoded-Content-Length", "a body in S3's chunks"},
	{"X-Amz-Server-Side-Encryption*", "encryption"},
	{"X-Amz-Object-Lock-*", "retention"},
	{"X-Amz-Tagging", "tags"},
	{"X-Amz-If-Match-*", "a condition of S3"},
	{"If", "a condition of WebDAV"},
}

// checkPlainWrite refuses a write or delete that means more than to store or remove one value.
func (x *exchange) checkPlainWrite() error {
	h := x.request.Header
	for name := range h {
		if (!strings.HasPrefix(name, "X-") || strings.HasPrefix(name, "X-Forwarded-")) && name != "If" && name != "Oc-Chunked" { // the usual headers skip the table
			continue
		}
		for _, u := range unsupportedHeaders {
			if matches, _ := path.Match(u.name, name); matches { // the patterns are valid
				return unsupported(fmt.Sprintf("the header %.64s asks for %s", name, u.asks))
			}
		}
		if strings.HasPrefix(name, "X-Object-Meta-") && x.request.Method == http.MethodPost && x.request.ContentLength == 0 {
			return unsupported("this request of Swift asks for a change of metadata")
		}
	}
	for _, coding := range h["Content-Encoding"] {
		if strings.Contains(strings.ToLower(coding), "aws-chunked") {
			return unsupported("Content-Encoding asks for a body in S3's chunks")
		}
	}
	if method := h.Get("X-Http-Method-Override"); method != "" && !x.isSameOperation(method) {
		return unsupported("the header X-HTTP-Method-Override asks for another method")
	}
	switch {
	case !isS3(h):
	case strings.HasPrefix(h.Get("X-Amz-Content-Sha256"), "STREAMING-"):
		return unsupported("the header X-Amz-Content-Sha256 asks for a body in S3's chunks")
	case !strings.Contains(strings.TrimSuffix(string(x.key), "/"), "/"):
		return unsupported("this S3 request asks for a bucket to be made or removed")
	}
	return nil
}

func (x *exchange) isSameOperation(method string) bool {
	method = strings.ToUpper(method)
	return method == x.request.Method || method == http.MethodPut && x.request.Method == http.MethodPost
}

// checkPlainRead refuses an S3 client's read of tags, permissions, versions or a bucket's list. Other clients' reads
// ignore the query, but this one would take the value, or a 404, for the answer.
func (x *exchange) checkPlainRead() error {
	if x.request.URL.RawQuery == "" || !isS3(x.request.Header) {
		return nil
	}
	for name := range x.request.URL.Query() {
		if name != "x-id" && name != "consistency" && !strings.HasPrefix(name, "response-") {
			return unsupported("the query of this S3 request asks for more than a value")
		}
	}
	return nil
}

// isS3 reports whether the request has the header that S3 requires of every signed request.
func isS3(h http.Header) bool { return len(h["X-Amz-Content-Sha256"]) > 0 }

func unsupported(what string) error {
	return refuse(errcode.Unsupported, "%s, which is not supported: this is no S3 or WebDAV server; nothing was done", what)
}

// webDAVAgents are parts of the User-Agent of WebDAV clients.
var webDAVAgents = []string{"rclone", "webdav", "davfs", "cadaver", "gvfs"}

// isWebDAV reports whether a client is known to see prefixes as folders.
func isWebDAV(r *http.Request) bool {
	agent := strings.ToLower(r.UserAgent())
	return len(r.Header["Depth"]) > 0 || slices.ContainsFunc(webDAVAgents, func(part string) bool { return strings.Contains(agent, part) })
}

// checkNotAFolder refuses a WebDAV client's DELETE of a folder with keys, because it would take a 204 to mean that they
// are gone. For all other clients, the path is one key, and they may repeat its delete.
func (x *exchange) checkNotAFolder() error {
	c := &x.server.config
	if !isWebDAV(x.request) || c.List == nil || len(x.key) == key.Max { // the longest key has no room for members
		return nil
	}
	members := listing.Query{Prefix: folderOf(x.key), Limit: 2, Unsettled: true} // the first may be the path's own key
	if token, err := x.token(); err != nil || confineQuery(&members, token) != nil {
		return err // a token that sees no members must not learn of them
	}
	if members.Prefix != string(x.key) {
		record, err := x.readRecord()
		if _, damaged := errors.AsType[*register.DamageError](err); damaged || err == nil && record.Present() {
			return nil // it is a file; a delete is what makes a damaged one usable again
		}
		if err != nil {
			return err
		}
	}
	err := c.List(x.ctx, members, func(page listing.Page) error {
		if !slices.ContainsFunc(page.Items, func(item listing.Item) bool { return item.Key != x.key }) {
			return nil
		}
		return refuse(errcode.Conflict,
			"this is a folder with keys, and DELETE removes only one key: delete each of them, for example with 'estorajed delete' or 'rclone delete'; nothing was changed")
	})
	if u, ok := errors.AsType[*listing.UnavailableError](err); ok && len(u.Upgrade) > 0 {
		return nil // nodes that cannot list have no clients that see folders
	}
	return err
}
