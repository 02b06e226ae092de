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

// A formPart is a field of a multipart form. The file name "-" stands for a text field, which has no file name.
type formPart struct{ file, mediaType, text string }

func buildForm(t testing.TB, parts ...formPart) (contentType, body string) {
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
	file, text, emptyInput := formPart{"cat.png", "image/png", "meow"}, formPart{"-", "", "x"}, formPart{"", octetStream, ""}
	for _, tc := range []struct {
		name   string
		parts  []formPart
		status int
		want   string // the stored value, or a substring of the error message
	}{
		{"one file", []formPart{file}, 201, "meow"},
		{"a long file", []formPart{{"x", "image/png", long}}, 201, long},
		{"an empty file", []formPart{{"x", "image/png", ""}}, 201, ""},
		{"a file from a pipe, without a name", []formPart{{"", "image/png", "meow"}}, 201, "meow"},
		{"one file among empty file inputs", []formPart{emptyInput, file, emptyInput}, 201, "meow"},
		{"a file that contains a closing boundary", []formPart{{"x", "image/png", "\r\n--x--\r\n"}}, 201, "\r\n--x--\r\n"},
		{"two files", []formPart{file, file}, 400, "more than one file"},
		{"a file and text", []formPart{file, text}, 400, "field \"f1\" is not a file"},
		{"text and a file", []formPart{text, file}, 400, "field \"f0\" is not a file"},
		{"text alone", []formPart{text}, 400, "is not a file"},
		{"nothing chosen", []formPart{emptyInput}, 400, "holds no file"},
		{"nothing at all", nil, 400, ""},
		{"a file that is too long", []formPart{{"x", "", strings.Repeat("x", 1<<20+1)}}, 413, "1048576 bytes"},
		{"a file at the size limit", []formPart{{"x", "image/png", strings.Repeat("x", 1<<20)}}, 201, strings.Repeat("x", 1<<20)},
	} {
		for _, chunked := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, chunked %v", tc.name, chunked), func(t *testing.T) {
				keys := &memKeys{}
				c := testConfig(keys, new(eventRecorder))
				c.MaxValueSize = 1 << 20
				addr := startServer(t, c)
				contentType, body := buildForm(t, tc.parts...)
				head := "POST /k HTTP/1.1\r\nHost: x\r\nContent-Type: " + contentType + "\r\n"
				if chunked {
					head += "Transfer-Encoding: chunked\r\n"
					body = fmt.Sprintf("%x\r\n%s\r\n0\r\n\r\n", len(body), body)
				} else {
					head += fmt.Sprintf("Content-Length: %d\r\n", len(body))
				}
				r := sendRaw(t, addr, "POST", head+"\r\n"+body)
				v, exists := keys.get("k")
				if r.StatusCode != tc.status || exists != (tc.status == 201) {
					t.Fatalf("POST = %d %s, stored %v; want %d", r.StatusCode, r.body, exists, tc.status)
				}
				if !exists {
					expectErrorBody(t, r, tc.want)
				} else if got := doRequest(t, addr, "GET", "/k", nil, ""); v != tc.want || got.Header.Get("Content-Type") != "image/png" {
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
		{"line feeds without carriage returns", "POST", "multipart/form-data; boundary=b", strings.ReplaceAll(head, "\r", "") + "\nhello\n--b-- ", "", 201, "hello"},
		{"no closing boundary", "POST", "multipart/form-data; boundary=b", head + "\r\nhello\r\n--b", "", 400, "cannot be stored"},
		{"no boundary", "POST", "multipart/form-data", head + "\r\nhello\r\n--b--", "", 400, "no boundary"},
		{"another boundary", "POST", "multipart/form-data; boundary=c", head + "\r\nhello\r\n--b--", "", 400, "cannot be stored"},
		{"oversized part headers", "POST", "multipart/form-data; boundary=b", head + "X: " + strings.Repeat("x", 3*maxFormOverhead) + "\r\n\r\nhello\r\n--b--", "", 400, "around its file"},
		{"oversized epilogue", "POST", "multipart/form-data; boundary=b", head + "\r\nhello\r\n--b--\r\n" + strings.Repeat("x", 3*maxFormOverhead), "", 400, "around its file"},
		{"no Content-Disposition", "POST", "multipart/form-data; boundary=b", "--b\r\n\r\nhello\r\n--b--", "", 400, "Content-Disposition"},
		{"a PUT", "PUT", "multipart/form-data; boundary=b", head + "\r\nhello\r\n--b--", "", 400, "curl -T FILE"},
		{"another multipart type", "POST", "multipart/mixed; boundary=b", "--b\r\n\r\nhello\r\n--b--", "", 201, "--b\r\n\r\nhello\r\n--b--"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			keys := &memKeys{}
			h := headers("Content-Type", tc.contentType)
			if tc.digest != "" {
				h.Set("Content-Digest", tc.digest)
			}
			r := doRequest(t, startServer(t, testConfig(keys, new(eventRecorder))), tc.method, "/k", h, tc.body)
			v, exists := keys.get("k")
			if r.StatusCode != tc.status || exists != (tc.status == 201) || exists && v != tc.want {
				t.Errorf("%s = %d %s, and the key holds %q; want %d", tc.method, r.StatusCode, r.body, v, tc.status)
			}
			if !exists {
				expectErrorBody(t, r, tc.want)
			}
		})
	}
}

func TestTruncatedFormStoresNothing(t *testing.T) {
	keys := &memKeys{}
	s := newTestServer(t, testConfig(keys, nil))
	contentType, body := buildForm(t, formPart{"a", "text/x", "one"}, formPart{"b", "text/x", "two"})
	for n := range len(body) {
		r := callHandler(s, "POST", "/k", headers("Content-Type", contentType), strings.NewReader(body[:n]))
		if _, stored := keys.get("k"); stored || r.Code != http.StatusBadRequest {
			t.Fatalf("POST of %q = %d, stored %v; want 400", body[:n], r.Code, stored)
		}
	}
}

func TestFormRoundTrip(t *testing.T) {
	rng := rand.New(rand.NewPCG(13, 3))
	s := newTestServer(t, testConfig(&memKeys{}, nil))
	for i := range 300 {
		value := make([]byte, rng.IntN(1+rng.IntN(3*chunkBytes)))
		for j := range value {
			value[j] = "\r\n-ab\x00"[rng.IntN(6)]
		}
		contentType, body := buildForm(t, formPart{"x", "text/x", string(value)})
		path := fmt.Sprintf("/%d", i)
		if r := callHandler(s, "POST", path, headers("Content-Type", contentType), strings.NewReader(body)); r.Code != 201 {
			t.Fatalf("form %d, of %d bytes: %d %s", i, len(value), r.Code, r.Body)
		}
		if r := callHandler(s, "GET", path, nil, nil); r.Body.String() != string(value) {
			t.Fatalf("form %d: the %d bytes read back differ from the %d uploaded", i, r.Body.Len(), len(value))
		}
	}
}

func FuzzForm(f *testing.F) {
	for _, parts := range [][]formPart{{{"x", "image/png", "meow"}}, {{"-", "", "x"}}, {{"", "", ""}, {"x", "", "y"}}} {
		_, body := buildForm(f, parts...)
		boundary, _, _ := strings.Cut(strings.TrimPrefix(body, "--"), "\r\n")
		f.Add(strings.ReplaceAll(body, boundary, "b"))
	}
	f.Fuzz(func(t *testing.T, body string) {
		keys := &memKeys{}
		r := callHandler(newTestServer(t, testConfig(keys, nil)), "POST", "/k", headers("Content-Type", "multipart/form-data; boundary=b"), strings.NewReader(body))
		value, exists := keys.get("k")
		if exists != (r.Code == http.StatusCreated) || r.Code >= 500 {
			t.Fatalf("%q = %d %s, stored %v", body, r.Code, r.Body, exists)
		}
		if exists && len(value) > 0 && !strings.Contains(strings.ToLower(body), "content-transfer-encoding") && !strings.Contains(body, value) {
			t.Fatalf("form %q does not contain the stored value %q", body, value)
		}
	})
}
