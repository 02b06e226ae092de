package api

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/api/httpconn"
	"github.com/estorajed/estorajed/internal/feature/versions"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

type listFunc = func(context.Context, listing.Query, func(listing.Page) error) error

// listPages returns a Config.List that goes through the steps. A step is a listing.Page to yield, or an error to end with.
func listPages(steps ...any) listFunc {
	return func(_ context.Context, _ listing.Query, yield func(listing.Page) error) error {
		for _, step := range steps {
			err, failed := step.(error)
			if !failed {
				err = yield(step.(listing.Page))
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
}

func pageOf(keys ...key.Key) (p listing.Page) {
	for _, k := range keys {
		p.Items = append(p.Items, listing.Item{Summary: inventory.Summary{Key: k}})
	}
	return p
}

func listConfig(events *eventRecorder, list listFunc) Config {
	c := testConfig(&memKeys{}, events)
	c.List = list
	return c
}

var errNoListQuorum = &listing.UnavailableError{Partition: 3, Detail: "b: its release cannot list keys", Upgrade: []string{"b", "c"}}

func TestListHasOneEscapedKeyALine(t *testing.T) {
	events := new(eventRecorder)
	s := newTestServer(t, listConfig(events, listPages(pageOf("a b+c", "a/~._-"), pageOf(), pageOf("x\n\xff%?"))))
	r := callHandler(s, "GET", "/_keys", nil, nil)
	if want := "a%20b%2Bc\na/~._-\nx%0A%FF%25%3F\n"; r.Code != 200 || r.Body.String() != want {
		t.Errorf("got %d %q, want %q", r.Code, r.Body, want)
	}
	if got := events.finished[0]; got.Route != RouteList || got.ListFormat != FormatText || got.Listed != 3 {
		t.Errorf("reported %+v", got)
	}
	if r := callHandler(s, "HEAD", "/_keys", nil, nil); r.Code != 200 || r.Body.Len() > 0 || r.Header().Get("Content-Type") == "" {
		t.Errorf("HEAD: %d %q %v", r.Code, r.Body, r.Header())
	}
}

func checkLineLeadsBack(t *testing.T, k key.Key) {
	line := string(appendEscaped(nil, k))
	if got, err := key.FromPath("/" + line); got != k && !isReserved(err) {
		t.Errorf("as a path, %q is %q, %v; want %q", line, got, err, k)
	}
	if q, _, err := parseListQuery("after=" + line); q.After != string(k) {
		t.Errorf("as a parameter, %q is %q, %v; want %q", line, q.After, err, k)
	}
}

func TestListLineWorksAsPathAndAsParameter(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		k := make([]byte, 1+rng.IntN(key.Max))
		for i := range k {
			k[i] = byte(rng.Uint32())
		}
		checkLineLeadsBack(t, key.Key(k))
	}
}

func FuzzListQuery(f *testing.F) {
	f.Add("prefix=a%2F&after=a/b&limit=3&delimiter=/", "application/json;q=0.5, */*")
	f.Fuzz(func(t *testing.T, query, accept string) {
		if format := listFormat([]string{accept}); !slices.Contains([]string{FormatText, FormatJSON, FormatTar}, format) {
			t.Errorf("Accept %q gives the format %q", accept, format)
		}
		switch q, _, err := parseListQuery(query); {
		case err != nil && responseFor(err).status() != 400, err == nil && q.Limit < 0:
			t.Errorf("%q gives %+v, %v", query, q, err)
		case err == nil && q.After != "":
			checkLineLeadsBack(t, key.Key(q.After))
		}
	})
}

func TestListAsJSON(t *testing.T) {
	version := register.Stamp{Time: register.TimeOf(time.Date(2030, 1, 2, 3, 4, 5, 5e8, time.UTC)), Node: 2}
	page := pageOf("a\xff\"", "b/", "c")
	page.Items[0].Version, page.Items[0].Type, page.Items[1].Folder, page.Items[2].Damaged = version, "text/html", true, true
	for _, want := range [][]apitypes.ListEntry{{}, {
		{Key: "a\ufffd\"", Path: "a%FF%22", Size: new(int64(0)), Type: "text/html", ETag: entityTag(version), Time: "2030-01-02T03:04:05Z"},
		{Key: "b/", Path: "b/", Folder: true},
		{Key: "c", Path: "c", Damaged: true},
	}} {
		list := listPages(pageOf(), listing.Page{Items: page.Items[:len(want)]})
		r := callHandler(newTestServer(t, listConfig(nil, list)), "GET", "/_keys", headers("Accept", "application/json"), nil)
		var got struct{ Keys []apitypes.ListEntry }
		if err := json.Unmarshal(r.Body.Bytes(), &got); err != nil || !cmp.Equal(got.Keys, want) || strings.Count(r.Body.String(), "\n") != len(want)+2 {
			t.Errorf("got %s, %v\n%s", r.Body, err, cmp.Diff(want, got.Keys))
		}
	}
}

func TestAcceptChoosesTheFormOfAList(t *testing.T) {
	for accept, want := range map[string]string{
		"": FormatText, "*/*": FormatText, "text/html,*/*;q=0.8": FormatText, "image/png": FormatText, "application/json;q=0": FormatText,
		"application/json, text/plain, */*": FormatJSON, "*/*, Application/JSON": FormatJSON, "text/plain;q=0.5, application/json": FormatJSON,
		"application/x-tar": FormatTar,
	} {
		if got := listFormat([]string{accept}); got != want {
			t.Errorf("Accept %q gives %s, want %s", accept, got, want)
		}
	}
}

func TestListRefusesWhatItDoesNotUnderstand(t *testing.T) {
	s := newTestServer(t, listConfig(nil, listPages(pageOf("a"))))
	for query, want := range map[string]string{
		"prefx=a": "not known", "prefix": "needs a value", "prefix=a&prefix=b": "twice", "prefix=%zz": "malformed", "prefix=a+b": "%2B",
		"prefix=a;limit=1": "%3B", "limit=0": "whole number", "limit=-1": "whole number", "limit=": "whole number", "limit=1e3": "whole number",
		"after=" + strings.Repeat("k", key.Max+1): "1025 bytes",
	} {
		if r := callHandler(s, "GET", "/_keys?"+query, nil, nil); r.Code != 400 || !strings.Contains(r.Body.String(), want) {
			t.Errorf("%.40s: %d %s, want 400 with %q", query, r.Code, r.Body, want)
		}
	}
}

func TestListIsConfinedToWhatTheTokenMayRead(t *testing.T) {
	c, bearer := configWithTokens(t, nil,
		token.Token{Name: "photos", Read: token.Prefixes{"photos/", "thumbs/"}, Write: token.Prefixes{""}},
		token.Token{Name: "writer", Write: token.Prefixes{""}, Admin: true},
	)
	var within []string
	c.List = func(_ context.Context, q listing.Query, _ func(listing.Page) error) error {
		within = q.Within
		return nil
	}
	s := newTestServer(t, c)
	for _, tc := range []struct {
		token, query string
		status       int
	}{
		{"photos", "", 200},
		{"photos", "prefix=ph", 200},
		{"photos", "prefix=photos/a", 200},
		{"photos", "prefix=photos2", 403},
		{"writer", "", 403},
		{"", "", 401},
		{"", "nonsense", 401},
	} {
		within = nil
		r := callHandler(s, "GET", "/_keys?"+tc.query, bearer[tc.token], nil)
		if narrowed := r.Header().Get(apitypes.ListNarrowedHeader) != ""; narrowed != (tc.status == 200 && tc.query != "prefix=photos/a") {
			t.Errorf("%+v: narrowed is %t", tc, narrowed)
		}
		if confined := slices.Equal(within, []string{"photos/", "thumbs/"}); r.Code != tc.status || confined != (tc.status == 200) {
			t.Errorf("%+v: %d %s, listed within %q", tc, r.Code, r.Body, within)
		}
	}
}

func TestListThatFailsAtOnceSaysWhy(t *testing.T) {
	r := callHandler(newTestServer(t, listConfig(nil, listPages(errNoListQuorum))), "GET", "/_keys", nil, nil)
	if r.Code != 503 || r.Header().Get("Retry-After") == "" || !strings.Contains(r.Body.String(), "upgrade b, c") {
		t.Errorf("got %d %v %s", r.Code, r.Header(), r.Body)
	}
}

func TestListThatFailsLaterIsCutOff(t *testing.T) {
	for _, http2 := range []bool{false, true} {
		server := httptest.NewUnstartedServer(newTestServer(t, listConfig(nil, listPages(pageOf("a"), errNoListQuorum))))
		server.EnableHTTP2 = http2
		server.StartTLS()
		defer server.Close()
		resp, err := server.Client().Get(server.URL + "/_keys")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if body, err := io.ReadAll(resp.Body); err == nil || (resp.ProtoMajor == 2) != http2 {
			t.Errorf("%s: the list ended as if it were complete: %q", resp.Proto, body)
		}
	}
}

func TestListOverHTTP10IsCompleteOrAnError(t *testing.T) {
	good := startServer(t, listConfig(nil, listPages(pageOf("a"), pageOf("b"))))
	bad := startServer(t, listConfig(nil, listPages(pageOf("a"), errNoListQuorum)))
	for _, version := range []string{"HTTP/1.0", "HTTP/1.1\r\nHost: x\r\nVia: 1.0 Caddy, 1.1 other"} {
		get := func(addr, query string) response {
			return sendRaw(t, addr, "GET", "GET /_keys"+query+" "+version+"\r\n\r\n")
		}
		if r := get(good, "?limit=5"); r.ContentLength != 4 || r.body != "a\nb\n" {
			t.Errorf("%q: length %d, body %q", version, r.ContentLength, r.body)
		}
		got := []int{get(good, "").StatusCode, get(good, "?limit=10001").StatusCode, get(bad, "?limit=5").StatusCode}
		if want := []int{400, 400, 503}; !slices.Equal(got, want) {
			t.Errorf("%q: got %v, want %v", version, got, want)
		}
	}
}

func TestListThatMayLackKeysIsAnError(t *testing.T) {
	s := newTestServer(t, listConfig(nil, listPages(listing.Page{MayLackKeys: true})))
	if r := callHandler(s, "GET", "/_keys", nil, nil); r.Code != 503 || !strings.Contains(r.Body.String(), "incomplete=true") {
		t.Errorf("got %d %s, want a 503 that names the parameter", r.Code, r.Body)
	}
}

func TestListWarnsOfLostKeys(t *testing.T) {
	lacking := listing.Page{MayLackKeys: true}
	early := doRequest(t, startServer(t, listConfig(nil, listPages(lacking, lacking))), "GET", "/_keys?incomplete=true", nil, "")
	late := doRequest(t, startServer(t, listConfig(nil, listPages(pageOf("a"), lacking))), "GET", "/_keys?incomplete=true", nil, "")
	if early.Header.Get(apitypes.ListWarningHeader) == "" || len(early.Trailer) > 0 || late.Trailer.Get(apitypes.ListWarningHeader) == "" {
		t.Errorf("early: %v, trailer %v; late: trailer %v", early.Header, early.Trailer, late.Trailer)
	}
}

// nginx drops trailers. Released clients take only one field, and only entries with a path.
func TestLateWarningIsInTheLastEntry(t *testing.T) {
	lacking := listing.Page{MayLackKeys: true}
	s := newTestServer(t, listConfig(nil, listPages(pageOf("a", "b"), lacking)))
	body := callHandler(s, "GET", "/_keys?incomplete=true", headers("Accept", "application/json"), nil).Body.Bytes()
	var list map[string][]apitypes.ListEntry
	if err := json.Unmarshal(body, &list); err != nil || len(list) != 1 || len(list["keys"]) != 2 || list["keys"][0].Warns() || !list["keys"][1].Warns() {
		t.Errorf("got %s, %v", body, err)
	}
}

func TestLateWarningWithoutAnEntryCutsTheList(t *testing.T) {
	s := newTestServer(t, listConfig(nil, listPages(listing.Page{}, listing.Page{MayLackKeys: true})))
	defer func() {
		if got := recover(); got != http.ErrAbortHandler {
			t.Errorf("the handler ended with %v, want a cut", got)
		}
	}()
	callHandler(s, "GET", "/_keys?incomplete=true", headers("Accept", "application/json"), nil)
}

func TestListsHaveALimitOfTheirOwn(t *testing.T) {
	c := listConfig(nil, listPages())
	c.Limits.Lists = 1
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t, c)
		s.lists <- struct{}{}
		if list, get := callHandler(s, "GET", "/_keys", nil, nil), callHandler(s, "GET", "/k", nil, nil); list.Code != 429 || get.Code != 404 {
			t.Errorf("a list got %d, and a read %d; want 429 and 404", list.Code, get.Code)
		}
	})
}

func TestStalledListBlocksNoOtherAndIsCutOff(t *testing.T) {
	events := new(eventRecorder)
	c := listConfig(events, listPages(pageOf("a")))
	c.Limits.Lists, c.Limits.StallTimeout = 1, time.Minute
	inBubble(t, c, func(t *testing.T, p *pipeListener) {
		stalled := p.dial()
		defer stalled.Close()
		const request = "GET /_keys HTTP/1.1\r\nHost: x\r\n\r\n"
		fmt.Fprint(stalled, request)
		time.Sleep(httpconn.StalledAfter + time.Second)
		other := p.dial()
		defer other.Close()
		fmt.Fprint(other, request)
		if r := readResponse(t, bufio.NewReader(other), "GET"); r.body != "a\n" {
			t.Errorf("beside a stalled list: %d %q", r.StatusCode, r.body)
		}
		time.Sleep(time.Minute)
		if s := events.waitFinished(t, 2); s.Status != http.StatusRequestTimeout {
			t.Errorf("the stalled list ended with %+v", s)
		}
	})
}

func TestStopCutsOffAListThatOutlastsTheGracePeriod(t *testing.T) {
	c := listConfig(nil, func(ctx context.Context, _ listing.Query, yield func(listing.Page) error) error {
		err := yield(pageOf("a"))
		<-ctx.Done()
		return errors.Join(err, ctx.Err())
	})
	synctest.Test(t, func(t *testing.T) {
		p := newPipeListener()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go func() { _ = newTestServer(t, c).Serve(ctx, p) }()
		conn := p.dial()
		defer conn.Close()
		fmt.Fprint(conn, "GET /_keys HTTP/1.1\r\nHost: x\r\n\r\n")
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		stop()
		if _, err := io.ReadAll(resp.Body); err == nil || time.Since(began) != stopTimeout {
			t.Errorf("the list ended after %v with %v; want an error after %v", time.Since(began), err, stopTimeout)
		}
	})
}

func TestListOfVersionsFillsItsLimitPastMarkers(t *testing.T) {
	var hidden []listing.Item
	for i := range 500 {
		item := listing.Item{Summary: inventory.Summary{Key: versions.CopyOf("k", register.Stamp{Time: register.Time(i + 1)}), Kind: register.Data}}
		if i%100 != 0 {
			item.Type = inventory.MarkerType
		}
		hidden = append(hidden, item)
	}
	c := testConfig(&memKeys{}, nil)
	c.List = func(_ context.Context, q listing.Query, yield func(listing.Page) error) error {
		rest := slices.DeleteFunc(slices.Clone(hidden), func(item listing.Item) bool { return string(item.Key) <= q.After })
		if q.Limit > 0 {
			rest = rest[:min(len(rest), q.Limit)]
		}
		return yield(listing.Page{Items: rest})
	}
	for query, want := range map[string]int{"": 5, "?limit=3": 3, "?limit=9": 5} {
		if r := callHandler(newTestServer(t, c), "GET", "/_versions"+query, nil, nil); strings.Count(r.Body.String(), `"etag"`) != want {
			t.Errorf("%q lists %s, want %d versions", query, r.Body, want)
		}
	}
}
