package api

import (
	"net/http/httptest"
	"strings"
	"testing"
)

func TestRcloneGetsAnEncodedValueAsItIsStored(t *testing.T) {
	s := newTestServer(t, testConfig(&memKeys{}, nil))
	callHandler(s, "PUT", "/k", headers("Content-Encoding", "gzip"), strings.NewReader("packed"))
	for agent, want := range map[string]string{"rclone/v1.60.1": "", "curl/7.88.1": "gzip"} {
		r := callHandler(s, "GET", "/k", headers("User-Agent", agent, "Accept-Encoding", "gzip"), nil)
		if got := r.Header().Get("Content-Encoding"); got != want || r.Body.String() != "packed" {
			t.Errorf("%s got %q with the encoding %q, want %q", agent, r.Body, got, want)
		}
	}
}

func TestClientThatReadsNoEarlyAnswerMaySendAllBeforeIts413(t *testing.T) {
	c := testConfig(&memKeys{}, nil)
	c.MaxValueSize = 10
	s := newTestServer(t, c)
	for _, tc := range []struct {
		agent, expect string
		length        int64
		unread        int
	}{
		{"Gradle/4.4.1 (Linux)", "", 100, 0},
		{"Gradle/8.0", "100-continue", 100, 100},
		{"Gradle/4.4.1", "", discardBytesMax + 1, 100},
		{"curl/7.88.1", "", 100, 100},
	} {
		body, w := strings.NewReader(strings.Repeat("x", 100)), httptest.NewRecorder()
		r := httptest.NewRequest("PUT", "/k", body)
		r.Header, r.ContentLength = headers("User-Agent", tc.agent, "Expect", tc.expect), tc.length
		if s.ServeHTTP(w, r); w.Code != 413 || body.Len() != tc.unread {
			t.Errorf("%+v: got %d, with %d bytes unread", tc, w.Code, body.Len())
		}
	}
}
