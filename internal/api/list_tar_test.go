package api

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/tarfile"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

type keyAsValue struct{ *strings.Reader }

func (keyAsValue) Close() error { return nil }

// archiveConfig exports each listed key with its name as the value.
func archiveConfig(list listFunc) Config {
	c := listConfig(nil, list)
	c.Export = func(_ context.Context, keyRequests func() uint64) (*listing.Export, error) {
		return listing.NewExport(listing.ExportConfig{Cluster: "c1", Activity: keyRequests, Own: func(_ context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
			return register.Record{
				Kind: register.Data, Metadata: []register.Field{{Name: contentEncoding, Value: "br"}, {Name: "expires", Value: "2000000000123"}},
				Value: register.Value{Length: int64(len(k)), Sum: xxhash.Sum64String(string(k))},
			}, keyAsValue{strings.NewReader(string(k))}, nil
		}}), nil
	}
	return c
}

func TestArchiveHasStoredMetadataAndTheWarning(t *testing.T) {
	s := newTestServer(t, archiveConfig(listPages(pageOf("a.png"), listing.Page{MayLackKeys: true})))
	r, err := tarfile.NewReader(callHandler(s, "GET", "/_keys?incomplete=true&prefix=a", headers("Accept", tarfile.MediaType), nil).Body)
	if err != nil || r.Begin.Cluster != "c1" || r.Begin.Prefix != "a" {
		t.Fatalf("%+v, %v", r, err)
	}
	m, _ := r.Next()
	if value, err := io.ReadAll(r); err != nil || string(value) != "a.png" || m.Type != "" || m.Encoding != "br" || m.Expires.UnixMilli() != 2000000000123 {
		t.Errorf("%+v holds %q, %v; want the encoding and the deadline, and no guessed type", m, value, err)
	}
	if _, err := r.Next(); err != io.EOF || !r.End.MayLackKeys {
		t.Errorf("the archive ends with %+v, %v", r.End, err)
	}
	if head := callHandler(s, "HEAD", "/_keys?incomplete=true", headers("Accept", tarfile.MediaType), nil); head.Header().Get("Content-Type") != tarfile.MediaType || head.Body.Len() > 0 {
		t.Errorf("HEAD: %v, %d bytes", head.Header(), head.Body.Len())
	}
	if paged := callHandler(s, "GET", "/_keys?limit=1", headers("Accept", tarfile.MediaType), nil); paged.Code != 400 {
		t.Errorf("with a limit: %d", paged.Code)
	}
}

func TestFailedArchiveIsAnErrorOrIsCutOff(t *testing.T) {
	if r := callHandler(newTestServer(t, archiveConfig(listPages(errNoListQuorum))), "GET", "/_keys", headers("Accept", tarfile.MediaType), nil); r.Code != 503 {
		t.Errorf("a failure in the first round: %d", r.Code)
	}
	request, _ := http.NewRequest("GET", "http://"+startServer(t, archiveConfig(listPages(pageOf("a"), errNoListQuorum)))+"/_keys", nil)
	request.Header.Set("Accept", tarfile.MediaType)
	resp, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err == nil || strings.Contains(string(body), tarfile.EndName) {
		t.Errorf("the archive ended as if it were complete: %v", err)
	}
}

func TestArchiveAndJSONAreNotSilentWhileTheyPassDeletedKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t, archiveConfig(func(_ context.Context, _ listing.Query, yield func(listing.Page) error) (err error) {
			for i := 0; i < 3 && err == nil; i++ {
				time.Sleep(keepAliveAfter)
				err = yield(pageOf())
			}
			return err
		}))
		if n := strings.Count(callHandler(s, "GET", "/_keys", headers("Accept", tarfile.MediaType), nil).Body.String(), "keep-alive"); n != 2 {
			t.Errorf("%d keep-alives, want 2", n)
		}
		for accept, want := range map[string]string{"application/json": "{\"keys\":[  \n]}\n", "text/plain": ""} {
			if got := callHandler(s, "GET", "/_keys", headers("Accept", accept), nil).Body.String(); got != want {
				t.Errorf("%s: %q, want %q", accept, got, want)
			}
		}
	})
}

func TestArchiveSaysWhenTheTokenNarrowsIt(t *testing.T) {
	for prefix, want := range map[string][]tarfile.Text{"": {"a/1", "b/"}, "a": {"a/1"}, "b/x": nil} {
		if got := beginOf(listing.Query{Prefix: prefix, Within: []string{"a/1", "b/"}}, "", time.Now()).Within; !slices.Equal(got, want) {
			t.Errorf("%q: within %q, want %q", prefix, got, want)
		}
	}
}
