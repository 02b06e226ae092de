package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestResponseComplete(t *testing.T) {
	const head = "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 3\r\n\r\n"
	for _, tc := range []struct {
		name, method, in string
		whole, wantErr   bool
	}{
		{"nothing yet", "GET", "", false, false},
		{"half a header", "GET", head[:40], false, false},
		{"half a value", "GET", head + "ab", false, false},
		{"whole", "GET", head + "abc", true, false},
		{"extra bytes after the response", "GET", head + "abcH", false, true},
		{"the wrong length", "GET", "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n", false, true},
		{"not found", "GET", "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n", false, true},
		{"chunked", "GET", "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n", false, true},
		{"created", "POST", "HTTP/1.1 201 Created\r\nContent-Length: 0\r\n\r\n", true, false},
		{"overload", "POST", "HTTP/1.1 429 Too Many Requests\r\nContent-Length: 0\r\n\r\n", false, true},
	} {
		whole, err := responseComplete([]byte(tc.in), tc.method, 3)
		if whole != tc.whole || (err != nil) != tc.wantErr {
			t.Errorf("%s: responseComplete = %v, %v; want %v, error: %v", tc.name, whole, err, tc.whole, tc.wantErr)
		}
	}
}

func TestIsOverloadResponse(t *testing.T) {
	for in, want := range map[string]bool{
		"HTTP/1.1 ": false,
		"HTTP/1.1 429 Too Many Requests\r\nRetry-Af":                                      true, // Retry-After may still come
		"HTTP/1.1 429 Too Many Requests\r\nRetry-After: 1\r\nContent-Length: 0\r\n\r\n":   true,
		"HTTP/1.1 503 Service Unavailable\r\nRetry-After: 1\r\nContent-Length: 0\r\n\r\n": true,
		"HTTP/1.1 429 Too Many Requests\r\nContent-Length: 0\r\n\r\n":                     false,
		"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n":                                    false,
		"HTTP/1.1 504 Gateway Timeout\r\nRetry-After: 1\r\nContent-Length: 0\r\n\r\n":     false,
	} {
		if got := isOverloadResponse([]byte(in)); got != want {
			t.Errorf("isOverloadResponse(%q) = %v, want %v", in, got, want)
		}
	}
}

func TestResponseCompleteAllocatesNothing(t *testing.T) {
	in := []byte("HTTP/1.1 201 Created\r\nEtag: \"1-1\"\r\nContent-Length: 0\r\n\r\n")
	if n := testing.AllocsPerRun(100, func() { _, _ = responseComplete(in, "POST", 0) }); n > 0 {
		t.Errorf("%v allocations, want 0", n)
	}
}

func TestSumSeries(t *testing.T) {
	const text = `# HELP bytes_total Bytes.
# TYPE bytes_total counter
bytes_total{direction="sent",to="2"} 100
bytes_total{direction="sent",to="3"} 1.5e+02
bytes_total{direction="received",to="2"} 7
bytes_total_ever 9
mallocs 12
`
	for _, tc := range []struct {
		name, label string
		want        float64
		found       bool
	}{
		{"mallocs", "", 12, true},
		{"bytes_total", `direction="sent"`, 250, true},
		{"bytes_total", "", 257, true},
		{"bytes_total", `direction="lost"`, 0, false},
		{"bytes", "", 0, false},
	} {
		if got, found, err := sumSeries(text, tc.name, tc.label); got != tc.want || found != tc.found || err != nil {
			t.Errorf("sumSeries(%s{%s}) = %v, %v, %v; want %v, %v", tc.name, tc.label, got, found, err, tc.want, tc.found)
		}
	}
	if _, _, err := sumSeries("mallocs many\n", "mallocs", ""); err == nil {
		t.Error("a non-numeric value was accepted; want an error")
	}
}

func TestTotalCalls(t *testing.T) {
	const table = `% time     seconds  usecs/call     calls    errors syscall
------ ----------- ----------- --------- --------- ----------------
 99.08    1.203942         601      2003         1 fdatasync
  0.92    0.011150         796        14           fsync
------ ----------- ----------- --------- --------- ----------------
100.00    1.215092         602      2017         1 total
`
	if n, err := totalCalls(table); n != 2017 || err != nil {
		t.Errorf("totalCalls = %v, %v; want 2017", n, err)
	}
	if _, err := totalCalls("strace: nothing\n"); err == nil {
		t.Error("a table without a total was accepted; want an error")
	}
}

func TestParseRebuildCases(t *testing.T) {
	for text, want := range map[string]string{ // "" stands for an error
		"":             "few=3000 small=200000 large=2000 load=60000 load-large=2000 away=60000 many=1000000",
		"small=20,few": "small=20 few=3000",
		"small=0":      "",
		"small=":       "",
		"huge":         "",
	} {
		cases, err := parseRebuildCases(text)
		var got []string
		for _, c := range cases {
			got = append(got, fmt.Sprintf("%s=%d", c.name, c.keys))
		}
		if strings.Join(got, " ") != want || (err != nil) != (want == "") {
			t.Errorf("parseRebuildCases(%q) = %v, %v; want %q", text, got, err, want)
		}
	}
}
