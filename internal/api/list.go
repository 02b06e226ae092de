package api

import (
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

const lostKeysWarning = "keys may be missing from this list: too many of their replicas have lost files"

// keepAliveAfter is how long a list may stay silent while it passes deleted keys. Clients and proxies take a much longer
// silence for a dead node.
const keepAliveAfter = 5 * time.Second

// list answers GET and HEAD of /_keys.
func (x *exchange) list() error {
	if narrowedTo(x.listing.query) != nil {
		x.Header().Set(apitypes.ListNarrowedHeader, "by the token")
	}
	switch x.listing.format {
	case FormatJSON:
		return x.sendList(&jsonList{})
	case FormatTar:
		return x.sendArchive()
	}
	return x.sendList(textList{})
}

// narrowedTo returns the prefixes to which the token confines the query, or nil if it may read all that was asked for.
func narrowedTo(q listing.Query) (prefixes []string) {
	for _, prefix := range q.Within {
		if strings.HasPrefix(q.Prefix, prefix) {
			return nil
		}
		if strings.HasPrefix(prefix, q.Prefix) {
			prefixes = append(prefixes, prefix)
		}
	}
	return prefixes
}

// sendList sends the status when the first round is decided, and then each page as it comes. After a later error,
// exchange.fail cuts the connection.
func (x *exchange) sendList(encoding listEncoding) error {
	l := x.listing
	l.query.Unsettled = true
	if x.request.Method == http.MethodHead {
		l.query.Limit, l.buffered = 1, false // enough to find the status
	}
	body := encoding.appendStart(nil)
	list := x.server.config.List
	if versions, ok := encoding.(*versionList); ok && versions.limit > 0 && x.request.Method != http.MethodHead {
		list = versions.untilFull(list)
	}
	err := list(x.ctx, l.query, func(page listing.Page) error {
		if err := x.notePage(page); err != nil {
			return err
		}
		for i := range page.Items {
			body = encoding.appendItem(body, &page.Items[i])
		}
		if l.buffered || x.request.Method == http.MethodHead {
			return nil
		}
		if len(body) == 0 && l.isSilent() {
			body = encoding.appendKeepAlive(body)
		}
		if err := x.sendListPart(http.StatusOK, encoding.contentType(), body); err != nil {
			return err
		}
		body = body[:0]
		return x.resumeList()
	})
	if err != nil {
		return err
	}
	body, ok := encoding.appendEnd(body, l.lateWarning)
	if !ok { // the client asks again, and gets the warning as a header
		return &refusal{code: errcode.KeysLost, text: lostKeysWarning}
	}
	if l.buffered {
		x.Header().Set("Content-Length", strconv.Itoa(len(body)))
	}
	return x.sendListPart(http.StatusOK, encoding.contentType(), body)
}

// notePage counts a page's items. A page that may lack lost keys ends the list with an error, unless the client has
// asked for a warning. That is a header if there is still time, and otherwise a trailer. Some proxies drop trailers,
// so the end of the body repeats it.
func (x *exchange) notePage(page listing.Page) error {
	if page.MayLackKeys && !x.listing.incomplete {
		return &refusal{code: errcode.KeysLost, text: lostKeysWarning + "; add incomplete=true to list the keys that are known"}
	}
	x.listing.listed += int64(len(page.Items))
	h := x.Header()
	switch {
	case !page.MayLackKeys || h.Get(apitypes.ListWarningHeader) != "":
	case x.status == 0:
		h.Set(apitypes.ListWarningHeader, lostKeysWarning)
	default:
		h.Set(http.TrailerPrefix+apitypes.ListWarningHeader, lostKeysWarning)
		x.listing.lateWarning = lostKeysWarning
	}
	return nil
}

// sendListPart sends the next bytes of a list at once. The first call also sends the headers.
func (x *exchange) sendListPart(status int, contentType string, part []byte) error {
	if x.status == 0 {
		h := x.Header()
		h["Content-Type"], h["X-Content-Type-Options"] = []string{contentType}, nosniff
		h["Cache-Control"], h["Vary"] = []string{"no-store"}, append(h["Vary"], "Accept")
		x.confine(contentType)
		x.WriteHeader(status)
	}
	if x.request.Method == http.MethodHead {
		return nil
	}
	began := time.Now()
	_, err := x.Write(part)
	if err == nil {
		err = x.conn.Flush()
	}
	x.body.waited += time.Since(began)
	if len(part) > 0 {
		x.listing.sentAt = time.Now()
	}
	if err != nil {
		return &clientGoneError{err}
	}
	return nil
}
