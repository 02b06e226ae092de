package client

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
)

// listingNode returns the client of a node that belongs to the cluster, and answers lists with the handler.
func listingNode(t *testing.T, cluster string, list http.HandlerFunc) Client {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if r.URL.Path == "/_cluster_status" {
			fmt.Fprintf(w, `{"cluster":%q}`, cluster)
			return
		}
		list(w, r)
	}))
	t.Cleanup(server.Close)
	return New(Config{URL: url.URL{Scheme: "http", Host: server.Listener.Addr().String()}})
}

func TestListGoesOnAtAnotherNodeOfTheSameCluster(t *testing.T) {
	hanging := listingNode(t, "ours", func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, `{"keys":[{"path":"a%20%FF"},`)
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	})
	hanging.Silence = 500 * time.Millisecond
	foreign := listingNode(t, "theirs", func(http.ResponseWriter, *http.Request) { t.Error("another cluster was asked") })
	healthy := listingNode(t, "ours", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery != "after=a%20%FF&incomplete=true" {
			t.Errorf("the list was resumed with %q", r.URL.RawQuery)
		}
		io.WriteString(w, `{"keys":[{"path":"b"}]}`+"\n")
		w.(http.Flusher).Flush()
		w.Header().Set(http.TrailerPrefix+apitypes.ListWarningHeader, "lost")
	})
	pool := NewPool(PoolConfig{Clients: []Client{hanging, foreign, healthy}, Cluster: "ours", Patience: time.Minute})
	defer pool.Close()
	var keys []string
	notes, err := pool.List(t.Context(), ListQuery{}, func(e apitypes.ListEntry) error { keys = append(keys, e.Key); return nil })
	if err != nil || !notes.MayLackKeys || !slices.Equal(keys, []string{"a \xff", "b"}) {
		t.Errorf("got %q, warning %v, %v", keys, notes.MayLackKeys, err)
	}
}

func TestListThatEndsEarlyIsAnError(t *testing.T) {
	const whole = "{\"keys\":[\n{\"path\":\"a\"},\n{\"path\":\"b\"}\n]}"
	c := listingNode(t, "", func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, r.URL.Query().Get("prefix")) })
	defer c.CloseIdleConnections()
	for length := range len(whole) + 1 {
		_, err := c.List(t.Context(), ListQuery{Prefix: whole[:length]}, func(apitypes.ListEntry) error { return nil })
		if _, cut := errors.AsType[*ConnectionError](err); cut != (length < len(whole)) {
			t.Errorf("%q: %v", whole[:length], err)
		}
	}
}

func TestPoolRepeatsOnlyWhatMayPass(t *testing.T) {
	for status, want := range map[int]int64{503: firstAttempts - 1, 429: firstAttempts - 1, 403: 0, 404: 0, 507: 0} {
		c := listingNode(t, "", func(w http.ResponseWriter, _ *http.Request) { http.Error(w, `{"error":"no"}`, status) })
		pool := NewPool(PoolConfig{Clients: []Client{c}, Patience: time.Minute})
		_, err := pool.List(t.Context(), ListQuery{}, nil)
		if pool.Close(); StatusOf(err) != status || pool.Retries() != want || status == 404 && !strings.Contains(err.Error(), "upgrade") {
			t.Errorf("%d: %v after %d retries, want %d", status, err, pool.Retries(), want)
		}
	}
}
