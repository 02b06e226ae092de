package api

import (
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"
)

func sha256Of(text string) string {
	sum := sha256.Sum256([]byte(text))
	return "sha-256=:" + base64.StdEncoding.EncodeToString(sum[:]) + ":"
}

func sha512Of(text string) string {
	sum := sha512.Sum512([]byte(text))
	return "sha-512=:" + base64.StdEncoding.EncodeToString(sum[:]) + ":"
}

func TestContentDigestIsChecked(t *testing.T) {
	long := strings.Repeat("long", chunkBytes)
	for _, tc := range []struct {
		name, body, digest string
		status             int
		wantText           string
	}{
		{"sha-256", "v", sha256Of("v"), 201, ""},
		{"sha-512", "v", sha512Of("v"), 201, ""},
		{"long", long, sha256Of(long), 201, ""},
		{"empty", "", sha256Of(""), 201, ""},
		{"both", "v", sha256Of("v") + ", " + sha512Of("v"), 201, ""},
		{"known and unknown algorithm", "v", "md5=:AAAA:, " + sha256Of("v"), 201, ""},
		{"wrong digest", "v", sha256Of("w"), 400, "does not match"},
		{"wrong digest for a long body", long, sha256Of("w"), 400, "does not match"},
		{"wrong digest for an empty body", "", sha256Of("v"), 400, "does not match"},
		{"one of two wrong", "v", sha256Of("v") + ", " + sha512Of("w"), 400, "sha-512"},
		{"unknown only", "v", "md5=:AAAA:", 400, "no algorithm that is supported"},
		{"not a dictionary", "v", "sha-256=", 400, "malformed"},
		{"not a byte sequence", "v", `sha-256="abc"`, 400, "32 bytes"},
		{"a list", "v", `sha-256=(:AAAA: :AAAA:)`, 400, "32 bytes"},
		{"too short", "v", "sha-256=:AAAA:", 400, "32 bytes"},
		{"no header value", "v", "", 400, "no algorithm"},
	} {
		for _, chunked := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, chunked %v", tc.name, chunked), func(t *testing.T) {
				keys := &memKeys{}
				addr := startServer(t, testConfig(keys, new(eventRecorder)))
				r := upload(t, addr, tc.body, "Content-Digest: "+tc.digest+"\r\n", chunked)
				if r.StatusCode != tc.status {
					t.Errorf("PUT = %d %s, want %d", r.StatusCode, r.body, tc.status)
				}
				if v, exists := keys.get("k"); exists != (tc.status == 201) || exists && v != tc.body {
					t.Errorf("status %d, key stored: %v, with %d bytes; want the body stored only on success", r.StatusCode, exists, len(v))
				}
				if tc.status == 400 {
					expectErrorBody(t, r, tc.wantText)
				}
			})
		}
	}
}

// A digest in a trailer is never silently ignored: the server either verifies it or refuses the request.
func TestDigestInTrailerIsChecked(t *testing.T) {
	const announced = "Trailer: Content-Digest\r\n"
	for _, tc := range []struct {
		name, header, trailer string
		status                int
		wantText              string
	}{
		{"right", announced, "Content-Digest: " + sha256Of("hello") + "\r\n", 201, ""},
		{"right with sha-512", announced, "content-digest: " + sha512Of("hello") + "\r\n", 201, ""},
		{"right Repr-Digest", "Trailer: Repr-Digest\r\n", "Repr-Digest: " + sha256Of("hello") + "\r\n", 201, ""},
		{"wrong", announced, "Content-Digest: " + sha256Of("other") + "\r\n", 400, "does not match Content-Digest"},
		{"wrong Repr-Digest", "Trailer: X, Repr-Digest\r\n", "Repr-Digest: " + sha256Of("other") + "\r\n", 400, "does not match Repr-Digest"},
		{"wrong trailer with a right header", announced + "Repr-Digest: " + sha256Of("hello") + "\r\n", "Content-Digest: " + sha256Of("other") + "\r\n", 400, "does not match"},
		{"malformed", announced, "Content-Digest: nonsense\r\n", 400, "no algorithm that is supported"},
		{"announced but not sent", announced, "", 400, "did not come"},
		{"not announced", "", "Content-Digest: " + sha256Of("hello") + "\r\n", 400, "not announced"},
		{"another trailer", "Trailer: X\r\n", "X: y\r\nZ: 1\r\n", 201, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			keys := &memKeys{}
			r := sendRaw(t, startServer(t, testConfig(keys, new(eventRecorder))), "PUT",
				"PUT /k HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n"+tc.header+"\r\n5\r\nhello\r\n0\r\n"+tc.trailer+"\r\n")
			if r.StatusCode != tc.status {
				t.Errorf("PUT = %d %s, want %d", r.StatusCode, r.body, tc.status)
			}
			if _, exists := keys.get("k"); exists != (tc.status == 201) {
				t.Errorf("status %d, key stored: %v; want it stored only on success", r.StatusCode, exists)
			}
			if tc.status == 400 {
				expectErrorBody(t, r, tc.wantText)
			}
		})
	}
}

func TestContentMD5IsChecked(t *testing.T) {
	for _, tc := range []struct {
		value, md5 string
		status     int
	}{
		{"v", "nj5tNoF7wQDytBLOGFNwjQ==", 400},
		{"v", "md5", 400},
		{"v", "", 400},
		{"hello", "XUFAKrxLKna5cZ2REBfFkg==", 201},
		{"", "1B2M2Y8AsgTpgAmY7PhCfg==", 201},
		{"", "XUFAKrxLKna5cZ2REBfFkg==", 400},
	} {
		keys := &memKeys{}
		r := callHandler(newTestServer(t, testConfig(keys, nil)), "PUT", "/k", headers("Content-MD5", tc.md5), strings.NewReader(tc.value))
		if _, exists := keys.get("k"); r.Code != tc.status || exists != (tc.status == 201) {
			t.Errorf("%q with %q: %d %s, stored: %v", tc.value, tc.md5, r.Code, r.Body, exists)
		}
	}
}

func TestReprDigestIsGivenOnRequest(t *testing.T) {
	s := newTestServer(t, testConfig(&memKeys{}, nil))
	value := strings.Repeat("x", 3*chunkBytes+5)
	callHandler(s, "PUT", "/k", nil, strings.NewReader(value))
	callHandler(s, "PUT", "/empty", nil, nil)
	for _, tc := range []struct {
		method, path string
		header       []string
		want         string
	}{
		{"HEAD", "/k", []string{"Want-Repr-Digest", "sha-256=1"}, sha256Of(value)},
		{"GET", "/k", []string{"Want-Repr-Digest", "sha-256=1"}, sha256Of(value)},
		{"GET", "/k", []string{"Want-Repr-Digest", "sha-256=1", "Range", "bytes=3-5"}, sha256Of(value)},
		{"HEAD", "/empty", []string{"Want-Repr-Digest", "sha-256=1"}, sha256Of("")},
		{"HEAD", "/k", []string{"Want-Repr-Digest", "sha-256=3, sha-512=10, md5=9"}, sha512Of(value)},
		{"HEAD", "/k", []string{"Want-Repr-Digest", "sha-512=2", "Want-Repr-Digest", "sha-256=7"}, sha256Of(value)},
		{"HEAD", "/k", []string{"Want-Repr-Digest", "sha-256=0"}, ""},
		{"HEAD", "/k", []string{"Want-Repr-Digest", "md5=1"}, ""},
		{"HEAD", "/k", []string{"Want-Repr-Digest", "sha-256"}, ""},
		{"HEAD", "/k", []string{"Want-Repr-Digest", "=="}, ""},
		{"HEAD", "/k", nil, ""},
	} {
		r := callHandler(s, tc.method, tc.path, headers(tc.header...), nil)
		if got := r.Header().Get("Repr-Digest"); got != tc.want || r.Code/100 != 2 {
			t.Errorf("%s %s with %v = %d, Repr-Digest %q, want %q", tc.method, tc.path, tc.header, r.Code, got, tc.want)
		}
		if tc.method == "GET" && r.Code == 200 && r.Body.String() != value {
			t.Errorf("GET with a digest gives %d bytes, want %d", r.Body.Len(), len(value))
		}
	}
}

func TestReadOfExactLengthReportsDigestMismatch(t *testing.T) {
	b := body{exchange: &exchange{server: &Server{}}, source: strings.NewReader("v"), size: 1}
	var err error
	if b.digests, err = digestsOf(&http.Request{Header: headers("Content-Digest", sha256Of("w"))}); err != nil {
		t.Fatal(err)
	}
	if n, err := io.ReadFull(&b, make([]byte, 1)); err == nil {
		t.Errorf("ReadFull = %d, nil for a body that does not match", n)
	}
}

func FuzzDigests(f *testing.F) {
	for _, seed := range []string{"sha-256=1", sha256Of("v"), sha512Of("w"), "sha-256=:AA==:, sha-512=10", "=", "sha-256=?0;a=1", "SHA-256=3"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if algorithm := preferredAlgorithm(headers("Want-Repr-Digest", text)); algorithm != "" && newHash(algorithm) == nil {
			t.Fatalf("%q selects the unsupported algorithm %q", text, algorithm)
		}
		d, err := digestsOf(&http.Request{Header: headers("Content-Digest", text)})
		if err == nil && len(d.expected) == 0 {
			t.Fatalf("%q was accepted, but yields no digest to verify", text)
		}
		for _, w := range d.expected {
			if sum := d.sum(w.algorithm); sum == nil || sum.Size() != len(w.want) {
				t.Fatalf("%q gives %+v, want a known algorithm and a digest of its length", text, w)
			}
		}
	})
}

// Unlike HTTP/1.1, HTTP/2 allows a trailer after a body of declared length.
func TestDigestInHTTP2TrailerIsVerified(t *testing.T) {
	for _, value := range []string{"hello", strings.Repeat("x", 3*chunkBytes)} {
		for digest, want := range map[string]int{sha256Of(value): 201, sha256Of("other"): 400} {
			keys := &memKeys{}
			address := startServer(t, withTLS(testConfig(keys, new(eventRecorder))))
			r, err := http.NewRequestWithContext(t.Context(), "PUT", "https://"+address+"/k", strings.NewReader(value))
			if err != nil {
				t.Fatal(err)
			}
			r.Trailer = headers("Content-Digest", digest)
			resp, err := newHTTPSClient(t, true, nil).Do(r)
			if err != nil {
				t.Fatal(err)
			}
			text, _ := io.ReadAll(resp.Body)
			resp.Body.Close()
			stored, exists := keys.get("k")
			if resp.StatusCode != want || exists != (want == 201) || exists && stored != value {
				t.Errorf("PUT of %d bytes = %d %s, stored %v; want %d", len(value), resp.StatusCode, text, exists, want)
			}
		}
	}
}

func TestBodyIsIncompleteIfItsTrailerIsCutOff(t *testing.T) {
	source := io.MultiReader(strings.NewReader("hello"), iotest.ErrReader(io.ErrUnexpectedEOF))
	b := &body{exchange: &exchange{server: &Server{}}, source: source, size: 5, digests: digests{trailerAnnounced: true}}
	if _, err := io.ReadFull(b, make([]byte, b.size)); err == nil {
		t.Error("the whole body was returned without verification")
	}
}
