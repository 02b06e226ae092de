package harness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/history"
)

// ListKind is the Kind of a Request that lists keys.
const ListKind = "list"

// List returns the entries that /_keys gives for a query, in pages of the given size. The error is a Violation if a
// successful answer is malformed or out of order.
func (c Client) List(ctx context.Context, query url.Values, pageSize int) (entries []apitypes.ListEntry, last Response, err error) {
	query.Set("limit", strconv.Itoa(pageSize))
	for {
		last, err = c.send(ctx, client.Request{Path: "/_keys", Query: query, Header: http.Header{"Accept": {"application/json"}}})
		if err != nil {
			return nil, last, err
		}
		if last.Status != http.StatusOK {
			return nil, last, fmt.Errorf("list %s: %s", query.Encode(), last)
		}
		var page struct{ Keys []apitypes.ListEntry }
		if err := json.Unmarshal(last.Body, &page); err != nil || len(page.Keys) > pageSize {
			return nil, last, Violation(fmt.Sprintf("list %s ended like a success, but is malformed (%v): %.300q", query.Encode(), err, last.Body))
		}
		for _, e := range page.Keys {
			if e.Key <= query.Get("after") || !strings.HasPrefix(e.Key, query.Get("prefix")) {
				return nil, last, Violation(fmt.Sprintf("list %s shows %q, which is out of order or outside the prefix", query.Encode(), e.Key))
			}
			query.Set("after", e.Key)
		}
		if entries = append(entries, page.Keys...); len(page.Keys) < pageSize {
			return entries, last, nil
		}
	}
}

// listRequest describes a finished list.
func (c Client) listRequest(prefix string, began time.Time, last Response, err error) Request {
	r := Request{Kind: ListKind, Key: prefix, Server: c.Host, Began: began, Ended: time.Now()}
	if err == nil {
		return r
	}
	if r.Result = Failed; last.Status != 0 {
		err = nil // the answer names the cause
	}
	r.Cause = "list: " + CauseOf(last, err)
	return r
}

// A list does not show values. So a HistoryClient also writes each value's number into its content type.
const numberedType = "text/plain; n="

// list lists the era's keys, or their folders. It adds to the history what it saw of each key, as a read that lasted as
// long as the whole list. It returns false if the list failed.
func (c *HistoryClient) list(ctx context.Context, byFolders bool) bool {
	rec := c.recorder
	prefix := rec.Prefix()
	query := url.Values{"prefix": {prefix}}
	if byFolders {
		query.Set("delimiter", "/")
	}
	began := time.Now()
	entries, last, err := c.client.List(ctx, query, []int{2, 5, 1000}[c.rng.IntN(3)])
	r := c.client.listRequest(prefix, began, last, err)
	var ops []history.Operation
	if err == nil {
		ops = rec.listed(entries, byFolders)
	}
	rec.mu.Lock()
	defer rec.mu.Unlock()
	if v, wrong := errors.AsType[Violation](err); wrong && rec.malformed == nil {
		rec.malformed = v
	}
	for _, op := range ops {
		r.Description += op.String() + "; "
		rec.ops = append(rec.ops, porcupine.Operation{
			ClientId: c.id, Input: op, Call: began.Sub(rec.began).Nanoseconds(), Return: r.Ended.Sub(rec.began).Nanoseconds(),
		})
	}
	if c.onRequestDone != nil {
		c.onRequestDone(r)
	}
	return err == nil
}

// listed returns what a list says of each key. A value that is rightly marked as unsettled says nothing.
func (rec *Recorder) listed(entries []apitypes.ListEntry, byFolders bool) (ops []history.Operation) {
	for n := range rec.unknownCounts {
		if byFolders && rec.generation(n) > 0 {
			continue // the folder holds several keys, and does not show which of them exists
		}
		for generation := range rec.generation(n) + 1 {
			op := history.Operation{Key: rec.key(n, generation), Kind: history.List, Result: history.Done}
			i := slices.IndexFunc(entries, func(e apitypes.ListEntry) bool { return e.Key == op.Key || e.Key == path.Dir(op.Key)+"/" })
			if rec.Unsettled && i >= 0 && entries[i].Unsettled {
				continue
			}
			if i >= 0 {
				op.Got = listedValue(entries[i])
			}
			ops = append(ops, op)
		}
	}
	return ops
}

// mayBeUnsettled reports whether op is a list that may show a pending write. If full disks keep a key from being
// settled, a list shows its newest copy. A value is then marked, but a tombstone or a folder is not.
func (rec *Recorder) mayBeUnsettled(op porcupine.Operation) bool {
	list := op.Input.(history.Operation)
	return rec.Unsettled && list.Kind == history.List && slices.ContainsFunc(rec.ops, func(other porcupine.Operation) bool {
		w := other.Input.(history.Operation)
		isDelete := w.Kind == history.Delete || w.Kind == history.DeleteIfMatch
		return w.Key == list.Key && other.Call <= op.Return && (other.Return >= op.Call || w.Result == history.Unknown) &&
			(list.Got == 0 && isDelete || list.Got == history.SomeValue && w.Kind.IsPut())
	})
}

// listedValue returns the number of the value that an entry stands for.
func listedValue(e apitypes.ListEntry) uint64 {
	if e.Folder || e.Damaged {
		return history.SomeValue
	}
	number, err := strconv.ParseUint(strings.TrimPrefix(e.Type, numberedType), 10, 64)
	if err != nil {
		return math.MaxInt64 // no client writes it, so the check will fail
	}
	return number
}

// checkList lists the client's keys at a server, and compares the list with the ledgers.
func (lc *LedgerClient) checkList(ctx context.Context, c Client) error {
	began := time.Now()
	entries, last, err := c.List(ctx, url.Values{"prefix": {lc.prefix}}, 1000)
	lc.onRequestDone(c.listRequest(lc.prefix, began, last, err))
	if err != nil {
		return err
	}
	listed := map[string]apitypes.ListEntry{}
	for _, e := range entries {
		listed[e.Key] = e
	}
	for _, l := range lc.ledgers {
		e, present := listed[l.Key]
		delete(listed, l.Key)
		outdated := present && l.IsCertain() && l.ETag != "" && !e.Damaged && e.ETag != l.ETag
		if outdated || present && !l.MayBePresent() || !present && !l.MayBeAbsent() {
			return Violation(fmt.Sprintf("key %.60q is listed at %s: %v, with version %s; acknowledged: %s, version %s; recent events:\n\t%s",
				l.Key, c.Host, present, e.ETag, l.Acked, l.ETag, strings.Join(l.recentEvents, "\n\t")))
		}
	}
	for k := range listed {
		return Violation(fmt.Sprintf("key %.60q is listed at %s, but no client wrote it", k, c.Host))
	}
	return nil
}
