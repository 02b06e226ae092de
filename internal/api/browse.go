package api

import (
	"bytes"
	"net/http"
	"path"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/estorajed/estorajed/internal/api/ui"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// A browser sees a public folder as a web server would show it. A key at the same path always comes first. All links are
// relative, so they also work below a proxy's path.

const (
	indexName      = "index.html"
	folderPageSize = 500 // entries
	// javaAccept begins the default Accept of Java's HttpURLConnection. Such a program would take a list for a key's value.
	javaAccept = "text/html, image/gif, image/jpeg,"
)

// readKeyOrFolder is readKey. It also allows a browser at the path of a public folder, with or without the slash.
func readKeyOrFolder(x *exchange) error {
	folder := folderOf(x.key)
	wantsPage := x.isOnSite || opensPage(x.request) && !strings.HasPrefix(x.request.Header.Get("Accept"), javaAccept)
	x.browses = wantsPage && len(folder) <= key.Max && x.isPublic(folder)
	if !x.browses {
		return readKey(x)
	}
	_, err := x.reader(folder)
	return err
}

// browse answers a browser at the path of a public folder.
func (x *exchange) browse() error {
	x.Header().Add("Vary", "Accept")
	if readKey(x) != nil || x.isOnSite && !x.isPublic(string(x.key)) { // the key is private, so the answer must not depend on whether it exists
		return x.redirectToFolder()
	}
	if found, err := x.readIfPresent(x.server.config.OnServed); found || err != nil {
		return err
	}
	folder := folderOf(x.key)
	rule, _ := x.rules().Public.For(key.Key(folder))
	if !strings.HasSuffix(x.request.URL.EscapedPath(), "/") {
		if folder == string(x.key) { // its slash is escaped, so relative links would lead astray
			return x.answerAbsent()
		}
		// Some programs name HTML too. For them, a list that fails must not turn a miss into an error.
		if first, _ := x.listFolder(folder, "", 1); len(first.Items) == 0 && rule.Prefix != folder {
			return x.answerAbsent()
		}
		return x.redirectToFolder()
	}
	if len(folder+indexName) <= key.Max {
		x.key += indexName
		if found, err := x.readIfPresent(x.server.config.OnServed); found || err != nil {
			return err
		}
	}
	return x.sendFolderPage(folder, rule.Prefix == folder)
}

func (x *exchange) redirectToFolder() error {
	escaped := x.request.URL.EscapedPath()
	location := "./" + escaped[strings.LastIndex(escaped, "/")+1:] + "/"
	if query := x.request.URL.RawQuery; query != "" {
		location += "?" + query
	}
	x.Header().Set("Location", location)
	x.Header()["Cache-Control"] = noCache
	x.WriteHeader(http.StatusFound)
	return nil
}

func (x *exchange) listFolder(folder, after string, limit int) (all listing.Page, err error) {
	if err := x.acquireList(); err != nil {
		return all, err
	}
	q := listing.Query{Prefix: folder, After: after, Delimiter: "/", Limit: limit, Unsettled: true}
	err = x.server.config.List(x.ctx, q, func(page listing.Page) error {
		all.Items, all.MayLackKeys = append(all.Items, page.Items...), all.MayLackKeys || page.MayLackKeys
		return nil
	})
	return all, err
}

// sendFolderPage sends one page of a folder's list. A folder without keys exists only if a rule names it.
func (x *exchange) sendFolderPage(folder string, hasRule bool) error {
	after := x.request.URL.Query().Get("after")
	if len(folder+after) > key.Max {
		return badListRequest("after is longer than any name in this folder")
	}
	list, err := x.listFolder(folder, folder+after, folderPageSize+1)
	if err != nil {
		return err
	}
	parent, _ := path.Split(folder[:len(folder)-1])
	page := ui.Folder{Name: visible(folder), HasParent: parent != "" && x.isPublic(parent), IsLater: after != "", MayLackKeys: list.MayLackKeys}
	for i, item := range list.Items {
		if i == folderPageSize {
			page.Next = "?after=" + EscapeKey(list.Items[i-1].Key[len(folder):])
			break
		}
		page.Entries = append(page.Entries, folderEntry(item.Key[len(folder):], &item))
	}
	var body bytes.Buffer
	if err := page.Write(&body); err != nil {
		return err
	}
	h, status := x.Header(), http.StatusOK
	if len(page.Entries) == 0 && !hasRule && after == "" {
		status = http.StatusNotFound
	}
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Content-Security-Policy", ui.FolderPolicy)
	h["X-Content-Type-Options"], h["Cache-Control"] = nosniff, noCache
	h.Set("Content-Length", strconv.Itoa(body.Len()))
	if x.WriteHeader(status); x.request.Method == http.MethodHead {
		return nil
	}
	if _, err := x.Write(body.Bytes()); err != nil {
		return &clientGoneError{err}
	}
	return nil
}

func folderEntry(name key.Key, item *listing.Item) ui.Entry {
	e := ui.Entry{Name: visible(string(name))}
	if segment := strings.TrimSuffix(string(name), "/"); segment != "." && segment != ".." { // a browser would resolve those
		e.Link = "./" + EscapeKey(name)
	}
	if item.Damaged {
		e.Size = "damaged"
	} else if !item.Folder {
		e.Size, e.Written = rules.FormatBytes(item.Length), item.Date().UTC().Format("2006-01-02 15:04 UTC")
	}
	return e
}

// visible quotes a name with bytes that cannot be seen, or that reorder text. They could make it look like another.
func visible(name string) string {
	if !utf8.ValidString(name) || strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsGraphic(r) }) {
		return strconv.Quote(name)
	}
	return name
}
