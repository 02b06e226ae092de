package ui

import (
	"io/fs"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
)

func serve(name string, header http.Header) (*httptest.ResponseRecorder, bool) {
	w, r := httptest.NewRecorder(), httptest.NewRequest("GET", Path, nil)
	r.Header = header
	return w, Serve(w, r, name)
}

func TestEveryFileIsServedWithItsTypeAndPolicies(t *testing.T) {
	err := fs.WalkDir(static, "static", func(file string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		name := strings.TrimPrefix(file, "static/")
		content, err := static.ReadFile(file)
		w, found := serve(name, nil)
		h := w.Header()
		if !found || w.Code != 200 || w.Body.String() != string(content) {
			t.Errorf("%s = %d, found: %v; want its content, and its extension in mediaTypes", name, w.Code, found)
		}
		if !slices.Equal(h.Values("Content-Security-Policy"), []string{originPolicy, pathPolicy}) || h.Get("X-Content-Type-Options") != "nosniff" || h.Get("Cache-Control") != "no-cache" {
			t.Errorf("%s has the headers %v", name, h)
		}
		if again, _ := serve(name, http.Header{"If-None-Match": {h.Get("Etag")}}); again.Code != 304 {
			t.Errorf("%s with its ETag = %d, want 304", name, again.Code)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestOtherNamesAreNotFound(t *testing.T) {
	for _, name := range []string{"none.js", ".", "..", "../ui.go", "../static/index.html", "/index.html", "index.html/", "index.html\x00"} {
		if w, found := serve(name, nil); found || len(w.Header()) > 0 {
			t.Errorf("%q: found: %v, headers %v", name, found, w.Header())
		}
	}
}
