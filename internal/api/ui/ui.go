// Package ui holds the page that shows a cluster in a browser, and serves its files.
//
// The files in static/ are served as they are: there is no build step. They hold no data, so they need no token. The
// page gets all that it shows from the public API.
package ui

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"embed"
	"fmt"
	"net/http"
	"path"
	"time"
)

// Path is where every node serves the page.
const Path = "/_ui/"

//go:embed static
var static embed.FS

// A browser enforces both policies. Stored values share the page's origin, so 'self' alone would let them run as
// scripts. The second policy therefore confines scripts and styles to Path, which holds no keys. It names no host,
// because a proxy may rewrite the Host header, and a policy cannot hold an IPv6 address.
const (
	originPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' blob: data:; connect-src 'self'; " +
		"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"
	pathPolicy = "script-src *:*" + Path + "; style-src *:*" + Path
)

// mediaTypes maps a file's extension to its type. Package mime is not used, because it reads the machine's tables.
var mediaTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".svg":  "image/svg+xml",
}

// Serve answers with the named file, or with the page itself if name is empty. If there is no such file, it writes
// nothing and returns false.
func Serve(w http.ResponseWriter, r *http.Request, name string) (found bool) {
	name = cmp.Or(name, "index.html")
	content, err := static.ReadFile("static/" + name)
	mediaType := mediaTypes[path.Ext(name)]
	if err != nil || mediaType == "" {
		return false
	}
	sum := sha256.Sum256(content)
	h := w.Header()
	h.Set("Content-Type", mediaType)
	h.Set("Etag", fmt.Sprintf(`"%x"`, sum[:12]))
	h.Set("Cache-Control", "no-cache") // an upgrade must not mix old files with new ones
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h["Content-Security-Policy"] = []string{originPolicy, pathPolicy}
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content))
	return true
}
