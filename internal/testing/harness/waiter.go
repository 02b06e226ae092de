package harness

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/register"
)

const (
	// WaiterPatience is how long a Waiter's long polls wait. A check that gives up sooner therefore notices a missed
	// change, which the next poll would hide.
	WaiterPatience = time.Minute

	waiterRetryPause = 100 * time.Millisecond
)

// A Waiter learns of keys only by long polls or by a stream. It checks that no key goes backwards, and CheckSees
// checks that the last state has arrived. It is safe for concurrent use.
type Waiter struct {
	client Client

	mu       sync.Mutex // guards the fields below
	keys     map[string]*waitedKey
	changes  int
	failures int
}

type waitedKey struct {
	etag    string         // "" while the key is absent
	highest register.Stamp // of all versions seen
}

// NewWaiter returns a waiter for a node or a balancer. It knows no key until Poll or Follow runs.
func NewWaiter(server Server) *Waiter {
	c := NewClient(server, 64)
	c.API.Timeout = 0
	return &Waiter{client: c, keys: map[string]*waitedKey{}}
}

// Wait sends one long poll for the key to differ from the ETag. With an empty ETag, it waits for the key to exist.
func (c Client) Wait(ctx context.Context, key, etag string, wait time.Duration) (Response, error) {
	r := client.Request{Path: client.KeyPath(key), Query: url.Values{"wait": {wait.String()}}, Header: http.Header{}}
	if etag != "" {
		r.Header.Set("If-None-Match", etag)
	}
	c.API.Timeout = wait + RequestTimeout
	return c.send(ctx, r)
}

// Poll follows one key with long polls, despite failed requests. It returns a Violation, or nil when ctx ends.
func (w *Waiter) Poll(ctx context.Context, key string) error {
	for etag := ""; ctx.Err() == nil; {
		switch resp, err := w.client.Wait(ctx, key, etag, WaiterPatience); {
		case CauseOf(resp, err) != "":
			w.pause(ctx)
		case resp.Status == http.StatusNotModified:
		case resp.Status == http.StatusOK && resp.ETag() != etag, resp.Status == http.StatusNotFound:
			etag = resp.ETag()
			if err := w.see(key, etag); err != nil {
				return err
			}
		default:
			return Violation(fmt.Sprintf("a long poll for %q with the ETag %s got %v with the ETag %s", key, etag, resp, resp.ETag()))
		}
	}
	return nil
}

// Follow follows a prefix with one stream after the other. It returns a Violation, or nil when ctx ends.
func (w *Waiter) Follow(ctx context.Context, prefix string) error {
	api := w.client.API
	api.Silence = RequestTimeout
	for ctx.Err() == nil {
		var unconfirmed map[string]bool // the keys without a put since the last reset
		err := api.Watch(ctx, prefix, func(e client.Event) error {
			switch {
			case e.Name == apitypes.EventReset:
				unconfirmed = w.present(prefix)
				return nil
			case unconfirmed == nil:
				return Violation(fmt.Sprintf("a stream began with %s", e.Name))
			case e.Name == apitypes.EventSynced:
				for key := range unconfirmed {
					_ = w.see(key, "") // an absent key is never backwards
				}
				return nil
			case !strings.HasPrefix(e.Key, prefix):
				return Violation(fmt.Sprintf("a stream of %q showed %q", prefix, e.Key))
			}
			if delete(unconfirmed, e.Key); e.Damaged {
				return nil
			}
			return w.see(e.Key, e.ETag)
		})
		if _, broken := errors.AsType[Violation](err); broken {
			return err
		}
		w.pause(ctx)
	}
	return nil
}

func (w *Waiter) present(prefix string) map[string]bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	keys := map[string]bool{}
	for key, k := range w.keys {
		if k.etag != "" && strings.HasPrefix(key, prefix) {
			keys[key] = true
		}
	}
	return keys
}

// see records a key's state. A version must be the current one, or above all earlier ones.
func (w *Waiter) see(key, etag string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.keys[key] == nil {
		w.keys[key] = &waitedKey{}
	}
	k := w.keys[key]
	if etag == k.etag {
		return nil
	}
	if etag != "" {
		version, err := register.ParseStamp(strings.Trim(etag, `"`))
		if err != nil || !k.highest.Less(version) {
			return Violation(fmt.Sprintf("the key %q went backwards for a waiter at %s: %s came after %v", key, w.client.Host, etag, k.highest))
		}
		k.highest = version
	}
	k.etag = etag
	w.changes++
	return nil
}

func (w *Waiter) pause(ctx context.Context) {
	if sleep.For(ctx, waiterRetryPause) == nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.failures++
	}
}

// CheckSees returns an error unless the waiter has heard these ETags last, by key. An empty ETag means absent. Call it
// with poll.Await, after the writes have ended.
func (w *Waiter) CheckSees(etags map[string]string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(etags)) {
		got := ""
		if k := w.keys[key]; k != nil {
			got = k.etag
		}
		if got != etags[key] {
			return fmt.Errorf("the waiter at %s has heard %q of the key %q, but its last state is %q", w.client.Host, got, key, etags[key])
		}
	}
	return nil
}

// Counts returns how many changes the waiter has heard of, and how many of its requests and streams have failed.
func (w *Waiter) Counts() (changes, failures int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.changes, w.failures
}
