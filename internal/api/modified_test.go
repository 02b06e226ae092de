package api

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

func TestHTTPDatesAreParsedInAllThreeFormats(t *testing.T) {
	now := time.Date(2026, 12, 18, 0, 0, 0, 0, time.UTC)
	want := time.Date(1994, 11, 6, 8, 49, 37, 0, time.UTC)
	for text, want := range map[string]time.Time{
		"Sun, 06 Nov 1994 08:49:37 GMT":    want,
		"Sunday, 06-Nov-94 08:49:37 GMT":   want,
		"Sun Nov  6 08:49:37 1994":         want,
		"Friday, 06-Nov-76 08:49:37 GMT":   want.AddDate(82, 0, 0),
		"Saturday, 06-Nov-77 08:49:37 GMT": want.AddDate(-17, 0, 0),
		"Sunday, 06-Nov-72 08:49:37 GMT":   want.AddDate(78, 0, 0),
		"":                                 {},
		"yesterday":                        {},
		"2026-12-18":                       {},
		"Sun, 06 Nov 1994 08:49:37 CET":    {},
		"Sun, 06 Nov 1994 08:49:37 +0000":  {},
		"Sun, 32 Nov 1994 08:49:37 GMT":    {},
		"1794732577":                       {},
	} {
		if got, ok := parseDate(text, now); !got.Equal(want) || ok != !want.IsZero() {
			t.Errorf("%q is read as %v, %v, want %v", text, got, ok, want)
		}
	}
}

// formatDates formats a date in each of the three HTTP date formats.
func formatDates(d time.Time) []string {
	d = d.UTC()
	return []string{d.Format(http.TimeFormat), d.Format(rfc850), d.Format(time.ANSIC)}
}

func FuzzDate(f *testing.F) {
	for _, seed := range formatDates(time.Unix(784111777, 0)) {
		f.Add(seed, int64(1797552000))
	}
	f.Fuzz(func(t *testing.T, text string, unix int64) {
		now := time.Unix(unix%(1<<36), 0)
		date, ok := parseDate(text, now)
		if !ok {
			return
		}
		for _, form := range formatDates(date) {
			if reparsed, ok := parseDate(form, date); !ok || !reparsed.Equal(date) {
				t.Fatalf("%q parses as %v, but formatting and parsing that date gives %v, %v", text, date, reparsed, ok)
			}
		}
	})
}

func TestHTTPDateRoundTrip(t *testing.T) {
	rng := rand.New(rand.NewPCG(17, 1))
	for range 10_000 {
		now := time.Unix(rng.Int64N(1<<32), 0)
		date := now.Add(time.Duration(rng.Int64N(98*365*24)-49*365*24) * time.Hour)
		for _, text := range formatDates(date) {
			if got, ok := parseDate(text, now); !ok || !got.Equal(date) && date.After(now.AddDate(-50, 0, 1)) {
				t.Fatalf("%q is read as %v, %v at %v", text, got, ok, now)
			}
		}
	}
}

// A client may send the date of any version that it was given. It gets 'not modified' only if that version is the
// newest, however the clocks behave. In this test, many versions share one second, and clocks jump back and ahead.
func TestIfModifiedSinceNeverHidesALaterWrite(t *testing.T) {
	for seed := range uint64(2000) {
		rng := rand.New(rand.NewPCG(seed, 2))
		clock := register.NewClock(ring.NodeID(1), 0)
		wall := time.Unix(1_800_000_000, 0)
		var record register.Record
		versionByDate := map[string]register.Stamp{}
		for range 30 {
			wall = wall.Add(time.Duration(rng.IntN(900)-100) * time.Millisecond)
			version := clock.Now(wall)
			history := append([]register.HistoryEntry{{Version: record.Version, Operation: record.Operation}}, record.History...)
			record = register.Record{Version: version, Operation: version, Kind: register.Data, History: history[:min(len(history), register.HistoryDepth)]}
			now := wall.Add(time.Duration(rng.IntN(4000)-2000) * time.Millisecond) // the responding node's skewed clock
			for text, old := range versionByDate {
				date, _ := parseDate(text, now)
				c := condition{modifiedSince: date}
				if c.readStatus(&record) == http.StatusNotModified && old != version {
					t.Fatalf("seed %d: a client with date %s from version %v got 304 for the newer version %v", seed, text, old, version)
				}
				c = condition{unmodifiedSince: date}
				if _, err := c.checkWrite(&record); err == nil && old != version {
					t.Fatalf("seed %d: a client with date %s from version %v was allowed to overwrite the newer version %v", seed, text, old, version)
				}
			}
			versionByDate[modTimeOf(&record).format(now)] = version
		}
	}
}

func TestDateConditionsAreEvaluated(t *testing.T) {
	const writeTime, before, after = "Thu, 01 Jan 1970 00:00:00 GMT", "Wed, 31 Dec 1969 23:59:59 GMT", "Thu, 01 Jan 1970 00:00:01 GMT"
	const tag, other = `"1-1"`, `"9-9"`
	for _, tc := range []struct {
		method string
		exists bool // whether the key exists; if so, it was written in the first second of 1970
		header http.Header
		status int
	}{
		{"GET", true, headers("If-Modified-Since", writeTime), 304},
		{"HEAD", true, headers("If-Modified-Since", after), 304},
		{"GET", true, headers("If-Modified-Since", "Thursday, 01-Jan-70 00:00:00 GMT"), 304}, // read as 2070
		{"GET", true, headers("If-Modified-Since", "Thu Jan  1 00:00:00 1970"), 304},
		{"GET", true, headers("If-Modified-Since", before), 200},
		{"GET", true, headers("If-Modified-Since", "nonsense"), 200},
		{"GET", true, headers("If-Modified-Since", writeTime, "If-Modified-Since", writeTime), 200},
		{"GET", false, headers("If-Modified-Since", writeTime), 404},
		{"GET", true, headers("If-Modified-Since", writeTime, "If-None-Match", other), 200},
		{"GET", true, headers("If-Modified-Since", before, "If-None-Match", tag), 304},
		{"GET", true, headers("If-Unmodified-Since", writeTime), 200},
		{"GET", true, headers("If-Unmodified-Since", before), 412},
		{"GET", true, headers("If-Unmodified-Since", before, "If-Match", tag), 200},
		{"GET", true, headers("If-Unmodified-Since", before, "If-None-Match", tag), 412},
		{"GET", true, headers("If-Unmodified-Since", writeTime, "If-Modified-Since", writeTime), 304},
		{"PUT", true, headers("If-Modified-Since", writeTime), 200},
		{"PUT", true, headers("If-Unmodified-Since", writeTime), 200},
		{"PUT", true, headers("If-Unmodified-Since", before), 412},
		{"PUT", true, headers("If-Unmodified-Since", before, "If-Match", tag), 200},
		{"PUT", true, headers("If-Unmodified-Since", writeTime, "If-None-Match", tag), 412},
		{"PUT", false, headers("If-Unmodified-Since", before), 201},
		{"DELETE", true, headers("If-Unmodified-Since", before), 412},
		{"DELETE", true, headers("If-Unmodified-Since", writeTime), 204},
		{"DELETE", false, headers("If-Unmodified-Since", before), 204},
	} {
		s := newTestServer(t, testConfig(&memKeys{}, new(eventRecorder)))
		if tc.exists {
			callHandler(s, "PUT", "/k", nil, strings.NewReader("old"))
		}
		if r := callHandler(s, tc.method, "/k", tc.header, strings.NewReader("new")); r.Code != tc.status {
			t.Errorf("%s with %v (key exists: %v) = %d %s, want %d", tc.method, tc.header, tc.exists, r.Code, r.Body, tc.status)
		}
	}
}

// A write with If-Unmodified-Since may replace only the version whose date was checked. It must fail if another write
// gets in after the check.
func TestIfUnmodifiedSinceIsAtomic(t *testing.T) {
	for _, exists := range []bool{true, false} {
		keys := &memKeys{}
		s := newTestServer(t, testConfig(keys, nil))
		if exists {
			callHandler(s, "PUT", "/k", nil, strings.NewReader("old"))
		}
		rival := newTestServer(t, testConfig(keys, nil))
		keys.afterBody = func() error { // runs between the date check and the write
			keys.afterBody = nil
			if r := callHandler(rival, "PUT", "/k", nil, strings.NewReader("rival")); r.Code > 201 {
				return fmt.Errorf("the other write = %d", r.Code)
			}
			return nil
		}
		r := callHandler(s, "PUT", "/k", headers("If-Unmodified-Since", "Thu, 01 Jan 1970 00:00:00 GMT"), strings.NewReader("new"))
		if v, _ := keys.get("k"); r.Code != 412 || v != "rival" {
			t.Errorf("key existed: %v; PUT = %d %s, and the key holds %q; want 412 and the rival's value", exists, r.Code, r.Body, v)
		}
	}
}

func TestLastModifiedIsTheTimeOfTheWrite(t *testing.T) {
	keys := &memKeys{clock: register.TimeOf(time.Date(2020, 2, 3, 4, 5, 6, 999e6, time.UTC))}
	s := newTestServer(t, testConfig(keys, nil))
	callHandler(s, "PUT", "/k", nil, strings.NewReader("v"))
	for _, method := range []string{"GET", "HEAD"} {
		r := callHandler(s, method, "/k", nil, nil)
		if got := r.Header().Get("Last-Modified"); got != "Mon, 03 Feb 2020 04:05:06 GMT" {
			t.Errorf("%s: Last-Modified %q", method, got)
		}
		if r.Header().Get("Cache-Control") != "no-cache" {
			t.Errorf("%s: headers %v, want Cache-Control: no-cache", method, r.Header())
		}
	}
	keys.clock = register.TimeOf(time.Now().Add(time.Hour))
	callHandler(s, "PUT", "/ahead", nil, strings.NewReader("v"))
	if date, err := http.ParseTime(callHandler(s, "GET", "/ahead", nil, nil).Header().Get("Last-Modified")); err != nil || date.After(time.Now()) {
		t.Errorf("Last-Modified %v, %v; want a date that is not in the future", date, err)
	}
}
