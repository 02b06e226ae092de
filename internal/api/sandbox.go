package api

import (
	"net/http"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/register"
)

// A browser adds its user's login to each request: a remembered password, or a client certificate. So whoever may write
// one key must not get a script to run in the node's origin. A node that asks for no login serves values as they are.

// Header values that all responses share. Nothing may change them.
var (
	sandboxPolicy = []string{"sandbox"} // no scripts, no forms, and an origin of its own
	sameOrigin    = []string{"same-origin"}
	// A public page's links must work. A stored page in a new tab gets a sandbox of its own.
	// allow-same-origin would load its fonts. But a password manager would then fill the web UI's token into the page's
	// fields, where a style sheet can probe it.
	publicPolicy = []string{"sandbox allow-downloads allow-popups allow-popups-to-escape-sandbox allow-top-navigation-by-user-activation"}
)

// scriptDestinations are the values of Sec-Fetch-Dest with which a browser runs the response.
var scriptDestinations = []string{"script", "worker", "sharedworker", "serviceworker", "audioworklet", "paintworklet", "xslt"}

var pageTypes = []string{"text/html", "application/xhtml+xml"}

const subtypeCharacters = "abcdefghijklmnopqrstuvwxyz0123456789.+-_"

func (s *Server) needsLogin() bool { return s.config.Tokens.Required() || s.config.ClientCertificates }

// checkOwnForm refuses a form of this origin that is sent with the viewer's login. Only a stored document can hold such a
// form, and a PDF has no sandbox that would stop it.
func (x *exchange) checkOwnForm() error {
	h := x.request.Header
	if x.request.Method != http.MethodPost || !x.server.needsLogin() || h["Origin"] == nil && h["Sec-Fetch-Site"] == nil {
		return nil
	}
	if scheme, _, _ := strings.Cut(h.Get("Authorization"), " "); strings.EqualFold(scheme, "Bearer") || !strings.Contains(h.Get("Accept"), "text/html") {
		return nil // a script has sent it
	}
	return refuse(errcode.Forbidden, "this node needs a login, so it takes a browser's form only from an origin that -allow-origin names; nothing was done")
}

// confineValue refuses to serve a value as a script of this origin, and confines it otherwise. The sandbox applies only
// to documents. It would not stop a service worker, which sees all requests of its origin with their tokens.
func (x *exchange) confineValue(record *register.Record) error {
	if !x.server.needsLogin() {
		return nil
	}
	h := x.request.Header
	mayRun := x.server.allowsOrigin(x.request) || x.isOnSite && h.Get("Sec-Fetch-Site") == "same-origin"
	if len(h["Service-Worker"]) > 0 || slices.Contains(scriptDestinations, h.Get("Sec-Fetch-Dest")) && !mayRun {
		return refuse(errcode.Forbidden, "this node needs a login, so it serves no stored value as a script or a worker; nothing was done")
	}
	mediaType := record.MediaType()
	if mediaType == "" {
		mediaType = guessContentType(x.key)
	}
	x.confine(mediaType)
	if h := x.Header(); h["Content-Security-Policy"] != nil && slices.Contains(pageTypes, baseMediaType(mediaType)) && x.isPublic(string(x.key)) {
		h["Content-Security-Policy"] = publicPolicy
	}
	return nil
}

// confine sets the headers that keep content of the given type from using its viewer's login.
func (x *exchange) confine(mediaType string) {
	if !x.server.needsLogin() {
		return
	}
	h := x.Header()
	h["X-Content-Type-Options"] = nosniff // the exceptions below rely on the declared type
	kind, subtype, _ := strings.Cut(baseMediaType(mediaType), "/")
	// Browsers guess if a type is malformed. Of a list of types, they take the last.
	if strings.Count(mediaType, "/") > 1 || subtype == "" || strings.Trim(subtype, subtypeCharacters) != "" {
		kind, subtype = "", ""
	}
	// Browsers show PDFs and media in viewers of their own, which a sandbox breaks. Any type with +xml may be a document.
	hasViewer := kind == "application" && subtype == "pdf" || (kind == "audio" || kind == "video") && !strings.Contains(subtype, "+")
	if !hasViewer && !x.isOnSite {
		h["Content-Security-Policy"] = sandboxPolicy
	}
	// A sandboxed page is foreign to its own pictures and styles, so those stay open to embedding. All else is closed.
	// Otherwise a foreign page could run a stored script with the viewer's login, and read the data in it.
	if !slices.Contains([]string{"image", "audio", "video"}, kind) && (kind != "text" || subtype != "css") {
		h["Cross-Origin-Resource-Policy"] = sameOrigin
	}
}
