package api

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/feature/watch"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// stoppedWatcher holds no request, like the hub of a node that stops.
type stoppedWatcher struct{}

func (stoppedWatcher) Wait(_ context.Context, p watch.Poll) error {
	_, _, err := p.Read()
	return err
}

func (stoppedWatcher) Stream(context.Context, listing.Query, func([]watch.Event) error) error {
	return register.ErrStopped
}

// A waitRig is a server with a real hub, in virtual time. Its streams begin with an empty list.
type waitRig struct {
	*Server
	t    *testing.T
	keys *memKeys
	feed *watch.Feed
	stop context.CancelFunc // stops the hub
}

func withHub(t *testing.T, adjust func(*Config), f func(t *testing.T, r waitRig)) {
	synctest.Test(t, func(t *testing.T) {
		r := waitRig{t: t, keys: &memKeys{}, feed: watch.NewFeed()}
		hub := watch.New(watch.Config{
			Members: func() []ring.NodeID { return []ring.NodeID{1} },
			Feed: func(ctx context.Context, _ ring.NodeID, at inventory.FeedPosition) (inventory.FeedPage, error) {
				return r.feed.After(ctx, at), nil
			},
			Read: func(ctx context.Context, k key.Key) (register.Record, error) {
				rec, _, err := r.keys.Read(ctx, k, false)
				return rec, err
			},
			List: func(_ context.Context, _ listing.Query, yield func(listing.Page) error) error {
				return yield(listing.Page{})
			},
			TimeLeft: func(*register.Record) (time.Duration, bool) { return 0, false },
		})
		var ctx context.Context
		ctx, r.stop = context.WithCancel(t.Context())
		go func() { _ = hub.Run(ctx) }()
		c := testConfig(r.keys, nil)
		if c.Watcher = hub; adjust != nil {
			adjust(&c)
		}
		r.Server = newTestServer(t, c)
		f(t, r)
	})
}

// write stores a value, or deletes the key if the value is empty. It returns the ETag.
func (r waitRig) write(k key.Key, value string) string {
	change := register.Change{Kind: register.Data}
	if value == "" {
		change.Kind = register.Tombstone
	}
	outcome, _ := r.keys.Write(r.t.Context(), k, change, strings.NewReader(value), -1)
	r.feed.Add(k, &register.Record{Kind: change.Kind, Version: outcome.Version})
	time.Sleep(time.Second)
	return entityTag(outcome.Version)
}

// get starts a request, and gives it a second. The returned function waits for the response.
func (r waitRig) get(path string, header http.Header) func() (*httptest.ResponseRecorder, time.Duration) {
	var w *httptest.ResponseRecorder
	took := make(chan time.Duration, 1)
	go func(began time.Time) {
		w = callHandler(r, "GET", path, header, nil)
		took <- time.Since(began)
	}(time.Now())
	time.Sleep(time.Second)
	return func() (*httptest.ResponseRecorder, time.Duration) {
		d := <-took
		return w, d.Truncate(time.Second)
	}
}

func TestWaitAnswersWhenTheKeyDiffers(t *testing.T) {
	const known = "the current ETag"
	long := strings.Repeat("x", register.InlineMax+1)
	for _, tc := range []struct {
		name, before, tag, query, after string // after is written one second into the request; "-" deletes
		status, seconds                 int
	}{
		{"a change", "old", known, "wait=30s", "new", 200, 1},
		{"a long value", "old", known, "wait=30s", long, 200, 1},
		{"a delete", "old", known, "wait=30s", "-", 404, 1},
		{"no change", "old", known, "wait=30", "", 304, 30},
		{"beyond the limit", "old", known, "wait=1h", "", 304, 60},
		{"no duration", "old", known, "wait=x", "", 304, 0},
		{"no time", "old", known, "wait=0", "", 304, 0},
		{"changed already", "old", `"0-0"`, "wait=30s", "", 200, 0},
		{"no tag", "old", "", "wait=30s", "", 200, 0},
		{"created", "", "", "wait=30s", "new", 200, 1},
		{"created, with a tag that is none of ours", "", `""`, "wait=30s", "new", 200, 1},
		{"never created", "", "", "wait=30s", "", 404, 30},
		{"deleted already", "", known, "wait=30s", "", 404, 0},
		{"a star ignores a change", "old", "*", "wait=30s", "new", 304, 30},
		{"a star waits for the delete", "old", "*", "wait=30s", "-", 404, 1},
		{"a star and no key", "", "*", "wait=30s", "", 404, 0},
		{"eventual", "old", known, "wait=30s&consistency=eventual", "", 400, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			withHub(t, nil, func(t *testing.T, r waitRig) {
				etag, header := r.write("k", tc.before), http.Header{}
				if tc.tag != "" {
					header.Set("If-None-Match", strings.Replace(tc.tag, known, etag, 1))
				}
				answer := r.get("/k?"+tc.query, header)
				if tc.after != "" {
					r.write("k", strings.Trim(tc.after, "-"))
				}
				w, took := answer()
				if w.Code != tc.status || took != time.Duration(tc.seconds)*time.Second || w.Code == 200 && w.Body.String() != cmp.Or(tc.after, tc.before) {
					t.Errorf("got %d %.80s after %v, want %d after %d s", w.Code, w.Body, took, tc.status, tc.seconds)
				}
			})
		})
	}
}

func TestWaitRenewsNothing(t *testing.T) {
	served := 0
	withHub(t, func(c *Config) { c.OnServed = func(key.Key, *register.Record) { served++ } }, func(t *testing.T, r waitRig) {
		for _, length := range []int{1, register.InlineMax + 1} {
			r.write("k", strings.Repeat("x", length))
			if w, _ := r.get("/k?wait=5", nil)(); w.Body.Len() != length || served != 0 {
				t.Errorf("a poll got %d of %d bytes, and renewed %d times", w.Body.Len(), length, served)
			}
		}
		if r.get("/k", nil)(); served != 1 {
			t.Errorf("a plain read renewed %d times, want 1", served)
		}
	})
}

func TestParseWait(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"5": 5 * time.Second, "0.5": time.Second / 2, "1500ms": 1500 * time.Millisecond, "0m30s": 30 * time.Second, "0d": 0,
		"61": waitMax, "1d": waitMax, strings.Repeat("9", 400): waitMax, strings.Repeat("9", 400) + "h": waitMax,
		"": 0, "true": 0, "-5": 0, "5x": 0, "1m5": 0, "1e3": 0, "Inf": 0, "5 s": 0, ".": 0, "1.2.3": 0,
	} {
		if got := parseWait(text); got != want {
			t.Errorf("parseWait(%.20q) = %v, want %v", text, got, want)
		}
	}
	rng := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		d := time.Duration(rng.Int64N(1 << (1 + rng.IntN(45))))
		if got := parseWait(d.String()); (got - min(d, waitMax)).Abs() > time.Nanosecond {
			t.Errorf("parseWait(%q) = %v", d, got)
		}
	}
}

func FuzzParseWait(f *testing.F) {
	f.Add("1m30.5s")
	f.Fuzz(func(t *testing.T, text string) {
		if got := parseWait(text); got < 0 || got > waitMax {
			t.Errorf("parseWait(%q) = %v", text, got)
		}
	})
}

func TestWaitersHaveLimitsOfTheirOwn(t *testing.T) {
	withHub(t, func(c *Config) { c.Limits = Limits{InFlight: 1, Lists: 1, Polls: 2, Streams: 1} }, func(t *testing.T, r waitRig) {
		poll, _, stream := r.get("/k?wait=60", nil), r.get("/k?wait=60", nil), r.get("/_watch", nil)
		for path, want := range map[string]int{"/k?wait=60": 429, "/_watch": 429, "/k": 404} {
			if w, _ := r.get(path, nil)(); w.Code != want {
				t.Errorf("GET %s = %d %s, want %d", path, w.Code, w.Body, want)
			}
		}
		r.stop()
		if w, took := poll(); w.Code != 404 || took >= waitMax {
			t.Errorf("at the stop, a poll got %d after %v", w.Code, took)
		}
		if w, _ := stream(); !strings.Contains(w.Body.String(), "event: error\ndata: {\"error\":\"this node is shutting down") {
			t.Errorf("at the stop, a stream got %s", w.Body)
		}
	})
}

func TestMixedClusterRefusesOnlyWhatWouldWait(t *testing.T) {
	withHub(t, func(c *Config) { c.MembersBelow = func(release.Level) []string { return []string{"node_2"} } }, func(t *testing.T, r waitRig) {
		r.write("k", "v")
		for path, want := range map[string]int{"/none?wait=5": 501, "/_watch": 501, "/none?wait=x": 404, "/k?wait=5": 200} {
			if w, took := r.get(path, nil)(); w.Code != want || took != 0 || want == 501 && !strings.Contains(w.Body.String(), "upgrade node_2") {
				t.Errorf("GET %s = %d %s after %v, want %d", path, w.Code, w.Body, took, want)
			}
		}
	})
}

func TestStreamIsServerSentEvents(t *testing.T) {
	withHub(t, nil, func(t *testing.T, r waitRig) {
		answer := r.get("/_watch?prefix=a", nil)
		etag := r.write("a\n\nevent: x", "value")
		r.write("b", "value")
		r.write("a\n\nevent: x", "")
		time.Sleep(watch.KeepAliveInterval)
		synctest.Wait()
		r.keys.beforeRead = func(context.Context) error { return &register.QuorumError{Replicas: 3} }
		r.write("a", "value")
		w, _ := answer()
		const named = `{"key":"a\n\nevent: x","path":"a%0A%0Aevent%3A%20x"`
		want := "event: reset\ndata: {}\n\nevent: synced\ndata: {}\n\n" +
			fmt.Sprintf("event: put\ndata: %s,\"size\":5,\"etag\":%q,\"written\":\"1970-01-01T00:00:00Z\"}\n\n", named, etag) +
			"event: delete\ndata: " + named + "}\n\n:\n\nevent: error\ndata: "
		if got := w.Body.String(); !strings.HasPrefix(got, want) || !strings.Contains(got, `"status":503`) || w.Header().Get("Content-Type") != "text/event-stream" {
			t.Errorf("got %v\n%s\nwant\n%s", w.Header(), got, want)
		}
		for _, query := range []string{"prefx=a", "prefix=a&after=b", "prefix=a+b", "prefix=a&prefix=b", "prefix"} {
			if w, _ := r.get("/_watch?"+query, nil)(); w.Code != 400 {
				t.Errorf("GET /_watch?%s = %d, want 400", query, w.Code)
			}
		}
		if w := callHandler(r, "HEAD", "/_watch", nil, nil); w.Code != 200 || w.Body.Len() != 0 {
			t.Errorf("HEAD = %d %s", w.Code, w.Body)
		}
	})
}

func TestRevokedTokenLearnsNothingMore(t *testing.T) {
	path := filepath.Join(t.TempDir(), "tokens.yaml")
	secret, err := token.Add(path, token.Token{Name: "app", Read: token.Prefixes{"app/"}})
	tokens, openErr := token.Open(path)
	if err := cmp.Or(err, openErr); err != nil {
		t.Fatal(err)
	}
	bearer := headers("Authorization", "Bearer "+secret)
	withHub(t, func(c *Config) { c.Tokens = tokens }, func(t *testing.T, r waitRig) {
		go tokens.Watch(t.Context(), func(int, error) {})
		poll, stream, idle := r.get("/app/late?wait=60", bearer), r.get("/_watch", bearer), r.get("/_watch?prefix=app/idle", bearer)
		r.write("app/early", "v")
		r.write("other/late", "v")
		if err := os.WriteFile(path, []byte("{}"), 0o600); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
		r.write("app/late", "v")
		time.Sleep(watch.KeepAliveInterval)
		r.stop()
		if w, _ := poll(); w.Code != 401 {
			t.Errorf("the poll got %d %s, want 401", w.Code, w.Body)
		}
		if w, _ := idle(); !strings.Contains(w.Body.String(), "revoked") {
			t.Errorf("the idle stream got %s", w.Body)
		}
		w, _ := stream()
		if got := w.Body.String(); !strings.Contains(got, "app/early") || strings.Contains(got, "late") || !strings.Contains(got, "revoked") || w.Header().Get("Estorajed-Narrowed") == "" {
			t.Errorf("the stream got %v %s", w.Header(), got)
		}
	})
}
