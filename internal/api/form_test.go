package api

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"mime/multipart"
	"net/http"
	"net/textproto"
	"strings"
	"testing"
)

// A part is a field of a multipart form. The file name "-" stands for a text field, which has no file name.
type part struct{ file, mediaType, text string }

func formOf(t testing.TB, parts ...part) (contentType, body string) {
	t.Helper()
	var b bytes.Buffer
	w := multipart.NewWriter(&b)
	for i, p := range parts {
		h := textproto.MIMEHeader{"Content-Disposition": {fmt.Sprintf(`form-data; name="f%d"; filename="%s"`, i, p.file)}}
		if p.file == "-" {
			h = textproto.MIMEHeader{"Content-Disposition": {fmt.Sprintf(`form-data; name="f%d"`, i)}}
		}
		if p.mediaType != "" {
			h.Set("Content-Type", p.mediaType)
		}
		field, err := w.CreatePart(h)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(field, p.text)
	}
	w.Close()
	return w.FormDataContentType(), b.String()
}

func TestUploadFormStoresItsFile(t *testing.T) {
	long := strings.Repeat("0123456789", chunkBytes/3)
	file, text, unchosen := part{"cat.png", "image/png", "meow"}, part{"-", "", "x"}, part{"", octets, ""}
	for _, tc := range []struct {
		name   string
		parts  []part
		status int
		want   string // the stored value, or a substring of the error message
	}{
		{"one file", []part{file}, 201, "meow"},
		{"a long file", []part{{"x", "image/png", long}}, 201, long},
		{"an empty file", []part{{"x", "image/png", ""}}, 201, ""},
		{"a file from a pipe, without a name", []part{{"", "image/png", "meow"}}, 201, "meow"},
		{"one file among empty file inputs", []part{unchosen, file, unchosen}, 201, "meow"},
		{"a file that contains a closing boundary", []part{{"x", "image/png", "\r\n--x--\r\n"}}, 201, "\r\n--x--\r\n"},
		{"two files", []part{file, file}, 400, "more than one file"},
		{"a file and text", []part{file, text}, 400, "field \"f1\" is not a file"},
		{"text and a file", []part{text, file}, 400, "field \"f0\" is not a file"},
		{"text alone", []part{text}, 400, "is not a file"},
		{"nothing chosen", []part{unchosen}, 400, "holds no file"},
		{"nothing at all", nil, 400, ""},
		{"a file that is too long", []part{{"x", "", strings.Repeat("x", 1<<20+1)}}, 413, "1048576 bytes"},
		{"a file at the size limit", []part{{"x", "image/png", strings.Repeat("x", 1<<20)}}, 201, strings.Repeat("x", 1<<20)},
	} {
		for _, chunked := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, chunked %v", tc.name, chunked), func(t *testing.T) {
				keys := &memory{}
				c := testConfig(keys, newJournal())
				c.MaxValueSize = 1 << 20
				addr := start(t, c)
				contentType, body := formOf(t, tc.parts...)
				head := "POST /k HTTP/1.1\r\nHost: x\r\nContent-Type: " + contentType + "\r\n"
				if chunked {
					head += "Transfer-Encoding: chunked\r\n"
					body = fmt.Sprintf("%x\r\n%s\r\n0\r\n\r\n", len(body), body)
				} else {
					head += fmt.Sprintf("Content-Length: %d\r\n", len(body))
				}
				r := raw(t, addr, "POST", head+"\r\n"+body)
				v, there := keys.get("k")
				if r.StatusCode != tc.status || there != (tc.status == 201) {
					t.Fatalf("POST = %d %s, stored %v; want %d", r.StatusCode, r.body, there, tc.status)
				}
				if !there {
					expectProblem(t, r, tc.want)
				} else if got := do(t, addr, "GET", "/k", nil, ""); v != tc.want || got.Header.Get("Content-Type") != "image/png" {
					t.Errorf("stored %d bytes as %q, want %d as image/png", len(v), got.Header.Get("Content-Type"), len(tc.want))
				}
			})
		}
	}
}

func TestUnusualAndBrokenForms(t *testing.T) {
	const head = "--b\r\nContent-Disposition: form-data; name=\"f\"; filename=\"x\"\r\n"
	for _, tc := range []struct {
		name, method, contentType, body, digest string
		status                                  int
		want                                    string
	}{
		{"base64", "POST", "multipart/form-data; boundary=b", head + "Content-Transfer-Encoding: base64\r\n\r\naGVs\r\nbG8=\r\n--b--", "", 201, "hello"},
		{"an unknown encoding", "POST", "multipart/form-data; boundary=b", head + "Content-Transfer-Encoding: rot13\r\n\r\nx\r\n--b--", "", 400, "rot13"},
		{"a right digest of the form", "POST", "Multipart/Form-Data;boundary=b", head + "\r\nhello\r\n--b--\r\nafter", sha256Of(head + "\r\nhello\r\n--b--\r\nafter"), 201, "hello"},
		{"a wrong digest", "POST", "multipart/form-data; boundary=b", head + "\r\nhello\r\n--b--\r\n", sha256Of("hello"), 400, "does not match"},
		{"no closing boundary", "POST", "multipart/form-data; boundary=b", head + "\r\nhello\r\n--b", "", 400, "cannot be stored"},
		{"no boundary", "POST", "multipart/form-data", head + "\r\nhello\r\n--b--", "", 400, "no boundary"},
		{"another boundary", "POST", "multipart/form-data; boundary=c", head + "\r\nhello\r\n--b--", "", 400, "cannot be stored"},
		{"oversized part headers", "POST", "multipart/form-data; boundary=b", head + "X: " + strings.Repeat("x", 3*formBytes) + "\r\n\r\nhello\r\n--b--", "", 400, "around its file"},
		{"oversized epilogue", "POST", "multipart/form-data; boundary=b", head + "\r\nhello\r\n--b--\r\n" + strings.Repeat("x", 3*formBytes), "", 400, "around its file"},
		{"no Content-Disposition", "POST", "multipart/form-data; boundary=b", "--b\r\n\r\nhello\r\n--b--", "", 400, "Content-Disposition"},
		{"a PUT", "PUT", "multipart/form-data; boundary=b", head + "\r\nhello\r\n--b--", "", 400, "curl -T FILE"},
		{"another multipart type", "POST", "multipart/mixed; boundary=b", "--b\r\n\r\nhello\r\n--b--", "", 201, "--b\r\n\r\nhello\r\n--b--"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			keys := &memory{}
			h := headers("Content-Type", tc.contentType)
			if tc.digest != "" {
				h.Set("Content-Digest", tc.digest)
			}
			r := do(t, start(t, testConfig(keys, newJournal())), tc.method, "/k", h, tc.body)
			v, there := keys.get("k")
			if r.StatusCode != tc.status || there != (tc.status == 201) || there && v != tc.want {
				t.Errorf("%s = %d %s, and the key holds %q; want %d", tc.method, r.StatusCode, r.body, v, tc.status)
			}
			if !there {
				expectProblem(t, r, tc.want)
			}
		})
	}
}

func TestFormRoundTrip(t *testing.T) {
	rng := rand.New(rand.NewPCG(13, 3))
	s := handler(t, testConfig(&memory{}, nil))
	for i := range 300 {
		value := make([]byte, rng.IntN(1+rng.IntN(3*chunkBytes)))
		for j := range value {
			value[j] = "\r\n-ab\x00"[rng.IntN(6)]
		}
		contentType, body := formOf(t, part{"x", "text/x", string(value)})
		path := fmt.Sprintf("/%d", i)
		if r := call(s, "POST", path, headers("Content-Type", contentType), strings.NewReader(body)); r.Code != 201 {
			t.Fatalf("form %d, of %d bytes: %d %s", i, len(value), r.Code, r.Body)
		}
		if r := call(s, "GET", path, nil, nil); r.Body.String() != string(value) {
			t.Fatalf("form %d: the %d bytes read back differ from the %d uploaded", i, r.Body.Len(), len(value))
		}
	}
}

func FuzzForm(f *testing.F) {
	for _, parts := range [][]part{{{"x", "image/png", "meow"}}, {{"-", "", "x"}}, {{"", "", ""}, {"x", "", "y"}}} {
		_, body := formOf(f, parts...)
		boundary, _, _ := strings.Cut(strings.TrimPrefix(body, "--"), "\r\n")
		f.Add(strings.ReplaceAll(body, boundary, "b"))
	}
	f.Fuzz(func(t *testing.T, body string) {
		keys := &memory{}
		r := call(handler(t, testConfig(keys, nil)), "POST", "/k", headers("Content-Type", "multipart/form-data; boundary=b"), strings.NewReader(body))
		value, there := keys.get("k")
		if there != (r.Code == http.StatusCreated) || r.Code >= 500 {
			t.Fatalf("%q = %d %s, stored %v", body, r.Code, r.Body, there)
		}
		if there && len(value) > 0 && !strings.Contains(strings.ToLower(body), "content-transfer-encoding") && !strings.Contains(body, value) {
			t.Fatalf("form %q does not contain the stored value %q", body, value)
		}
	})
}
