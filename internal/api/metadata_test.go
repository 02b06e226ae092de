package api

import (
	"mime"
	"net/http"
	"strings"
	"testing"
)

func TestContentTypeAndEncodingAreKept(t *testing.T) {
	s := newTestServer(t, testConfig(&memKeys{}, nil))
	for _, tc := range []struct{ sent, want string }{
		{"", octetStream},
		{"text/plain; charset=utf-8", "text/plain; charset=utf-8"},
		{"image/png", "image/png"},
		{"no type at all", "no type at all"},
		{"application/x-www-form-urlencoded", octetStream},
		{"Application/X-WWW-Form-URLEncoded ; charset=x", octetStream},
		{"application/x-www-form-urlencoded-not", "application/x-www-form-urlencoded-not"},
	} {
		h := http.Header{}
		if tc.sent != "" {
			h.Set("Content-Type", tc.sent)
		}
		callHandler(s, "PUT", "/k", h, strings.NewReader("<html>"))
		if r := callHandler(s, "GET", "/k", nil, nil); r.Header().Get("Content-Type") != tc.want {
			t.Errorf("Content-Type %q comes back as %q, want %q", tc.sent, r.Header().Get("Content-Type"), tc.want)
		}
	}
	callHandler(s, "PUT", "/k", headers("Content-Encoding", "gzip", "Content-Encoding", "br"), strings.NewReader("x"))
	if r := callHandler(s, "HEAD", "/k", nil, nil); r.Header().Get("Content-Encoding") != "gzip, br" {
		t.Errorf("Content-Encoding comes back as %q", r.Header()["Content-Encoding"])
	}
	long := headers("Content-Type", "text/"+strings.Repeat("x", maxMetadataBytes))
	if r := callHandler(s, "PUT", "/k", long, strings.NewReader("x")); r.Code != 400 {
		t.Errorf("a Content-Type of more than %d bytes = %d, want 400", maxMetadataBytes, r.Code)
	}
	if r := callHandler(s, "PUT", "/k", headers("Content-Range", "bytes 0-1/2"), strings.NewReader("xy")); r.Code != 400 {
		t.Errorf("PUT with Content-Range = %d, want 400", r.Code)
	}
}

func TestMissingContentTypeIsDerivedFromTheKey(t *testing.T) {
	keys := &memKeys{}
	s := newTestServer(t, testConfig(keys, nil))
	for _, tc := range []struct{ path, sent, want string }{
		{"/cat.png", "", "image/png"},
		{"/a/INDEX.HTML", "", "text/html; charset=utf-8"},
		{"/app.js", "application/x-www-form-urlencoded", "text/javascript; charset=utf-8"},
		{"/notes.txt", "", "text/plain; charset=utf-8"},
		{"/data.json", "", "application/json"},
		{"/old.tar.gz", "", "application/gzip"},
		{"/cat.png", "text/x-mine", "text/x-mine"},
		{"/cat.png", octetStream, octetStream},
		{"/png", "", octetStream},
		{"/x.png/y", "", octetStream},
		{"/x.", "", octetStream},
		{"/x.unknown", "", octetStream},
		{"/x." + strings.Repeat("y", 1000), "", octetStream},
		{"/%ff.%ff", "", octetStream},
	} {
		h := http.Header{}
		if tc.sent != "" {
			h.Set("Content-Type", tc.sent)
		}
		callHandler(s, "PUT", tc.path, h, strings.NewReader("<html>"))
		for _, method := range []string{"GET", "HEAD"} {
			r := callHandler(s, method, tc.path, nil, nil)
			sniff := r.Header().Get("X-Content-Type-Options") != "nosniff"
			if r.Header().Get("Content-Type") != tc.want || sniff != (tc.sent != "" && !strings.Contains(tc.sent, "form")) {
				t.Errorf("%s %.20s, sent as %q, is of type %q, sniffing %v; want %q", method, tc.path, tc.sent, r.Header().Get("Content-Type"), sniff, tc.want)
			}
		}
	}
	if e := keys.values["data.json"]; len(e.record.Metadata) != 0 {
		t.Errorf("the guessed content type was stored: %v; want no metadata", e.record.Metadata)
	}
	for ext, mediaType := range typesByExtension {
		if _, _, err := mime.ParseMediaType(mediaType); err != nil || ext != strings.ToLower(ext) || len(ext) >= maxExtensionLength {
			t.Errorf("typesByExtension has %q for %q (error %v); want a valid type and a short lower-case extension", mediaType, ext, err)
		}
	}
}

func TestGuessedCharsetYieldsToTheValue(t *testing.T) {
	c, _ := configWithTokens(t, nil, rootToken)
	c.Tokens = nil
	s := newTestServer(t, c)
	for _, tc := range []struct{ path, header, stored, value, want string }{
		{path: "/old.html", value: `<!-- <meta charset=latin1> -->café`, want: "text/html; charset=utf-8"},
		{path: "/a.html", value: `<META http-equiv="Content-Type" content="text/html; charset=ISO-8859-1">`, want: "text/html"},
		{path: "/a.html", value: `<meta charset='iso-2022-jp'>`, want: "text/html"},
		{path: "/a.html", value: `<meta charset="UTF-8">`, want: "text/html; charset=utf-8"},
		{path: "/a.html", value: "café", want: "text/html; charset=utf-8"},
		{path: "/a.html", value: "\xff\xfea\x00", want: "text/html"},
		{path: "/a.css", value: `@charset "koi8-r";`, want: "text/css"},
		{path: "/a.js", value: "// caf\xe9", want: "text/javascript"},
		{path: "/a.txt", value: "<meta charset=latin1> é \xff", want: "text/plain; charset=utf-8"},
		{path: "/a.txt", value: strings.Repeat("a", chunkBytes-3) + "😀", want: "text/plain; charset=utf-8"},
		{"/a.txt", "Content-Encoding", "gzip", "\x1f\x8b", "text/plain; charset=utf-8"},
		{"/a.txt", "Content-Type", "text/plain; charset=utf-8", "\xe9", "text/plain; charset=utf-8"},
	} {
		callHandler(s, "PUT", tc.path, headers(tc.header, tc.stored), strings.NewReader(tc.value))
		for _, method := range []string{"GET", "HEAD"} {
			if got := callHandler(s, method, tc.path, nil, nil).Header().Get("Content-Type"); got != tc.want {
				t.Errorf("%s of %.80q: got %s", method, tc, got)
			}
		}
	}
}
