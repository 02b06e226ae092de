package api

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/feature/watch"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// A Watcher holds requests until keys change; see watch.Hub.
type Watcher interface {
	Wait(ctx context.Context, p watch.Poll) error
	Stream(ctx context.Context, q listing.Query, send func([]watch.Event) error) error
}

// waitMax is the longest wait. The shipped Caddyfile allows a little more.
const waitMax = time.Minute

var (
	waitPart  = regexp.MustCompile(`^(\d+(?:\.\d*)?|\.\d+)([a-zµ]*)`)
	waitUnits = map[string]time.Duration{
		"ns": time.Nanosecond, "us": time.Microsecond, "µs": time.Microsecond, "ms": time.Millisecond,
		"s": time.Second, "m": time.Minute, "h": time.Hour, "d": 24 * time.Hour,
	}
)

// waitOf returns how long a read asks to wait, or 0.
func waitOf(u *url.URL) time.Duration {
	if !strings.Contains(u.RawQuery, "wait=") {
		return 0
	}
	return parseWait(u.Query().Get("wait"))
}

// parseWait reads a number of seconds, or a duration such as 1m30s, and cuts it to waitMax. It returns 0 for any other
// text, because earlier releases ignored the parameter.
func parseWait(text string) time.Duration {
	total := 0.0
	for rest := text; rest != ""; {
		part := waitPart.FindStringSubmatch(rest)
		if part == nil {
			return 0
		}
		unit := waitUnits[part[2]]
		if part[1] == text {
			unit = time.Second
		}
		if unit == 0 {
			return 0
		}
		number, _ := strconv.ParseFloat(part[1], 64) // a number out of range is infinite, and is cut below
		total, rest = total+number*float64(unit), rest[len(part[0]):]
	}
	return time.Duration(min(total, float64(waitMax)))
}

// wait answers a GET or HEAD that has the parameter wait.
func (x *exchange) wait() error {
	eventual, err := consistencyOf(x.request.URL)
	if err != nil {
		return err
	}
	if eventual {
		return refuse(errcode.BadRequest, "a wait is always linearizable: leave out wait or consistency=eventual; nothing was done")
	}
	condition, err := conditionOf(x.request.Header)
	if err != nil {
		return err
	}
	var record register.Record
	var value io.ReadSeekCloser
	var isLong bool
	began := time.Now()
	err = x.server.config.Watcher.Wait(x.ctx, watch.Poll{Key: x.key, Timeout: waitOf(x.request.URL), Read: func() (_ register.Record, done bool, err error) {
		record, value, err = x.server.config.Keys.Read(x.ctx, x.key, false)
		done = !condition.keepsWaiting(&record)
		isLong = done && record.Value.Length > register.InlineMax
		if value != nil && (!done || isLong) { // thousands of waiters must not keep files open, or values in memory
			value.Close()
			value, record.Value.Inline = nil, nil
		}
		if err == nil && !done {
			err = x.requireLevel(release.Expiry, "?wait")
		}
		return record, done, err
	}})
	x.body.waited += time.Since(began)
	if value != nil {
		defer value.Close()
	}
	if err == nil {
		err = x.recheckReader(string(x.key), func(t *token.Token) error { return checkPrefixes(t, "read", t.Read, string(x.key)) })
	}
	switch {
	case err != nil:
		return err
	case isLong:
		if err := x.acquire(&x.server.pollTransfers); err != nil {
			return err
		}
		return x.read(nil) // a wait renews nothing
	}
	return x.answerRead(&condition, &record, value)
}

// keepsWaiting reports whether the client knows the key's state already. A client that names no state of a value waits
// for the key to exist.
func (c *condition) keepsWaiting(current *register.Record) bool {
	if current.Present() {
		return c.readStatus(current) == http.StatusNotModified
	}
	return !c.IfNoneMatch.Any && len(c.IfNoneMatch.Versions) == 0 && c.modifiedSince.IsZero()
}
