package archive

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/tarfile"
)

// deadlineTolerance is how far two deadlines may be apart and still count as equal. An import sends the time left, so
// its requests' delay and the clocks' difference move the deadline.
const deadlineTolerance = time.Minute

// clockTolerance is how far this machine's clock may be from the cluster's when deadlines are read.
const clockTolerance = 10 * time.Second

// The range of ?ttl.
const (
	ttlMin = time.Second
	ttlMax = 36500 * 24 * time.Hour
)

var (
	errExpired         = errors.New("its deadline has passed")
	errUnchanged       = errors.New("it already is as in the backup")
	errDeadlineIgnored = errors.New("it was stored without its deadline: upgrade all nodes, and import again with -overwrite")
	errNoExpiry        = errors.New("it has a deadline, but the node's release has no keys that expire: upgrade all nodes")
)

// compareClocks fails unless a node's clock agrees with this machine's. A wrong clock here would drop keys as expired,
// or bring expired ones back.
func compareClocks(ctx context.Context, pool *client.Pool) error {
	return pool.Retry(ctx, func(c client.Client, _ func()) error {
		asked := time.Now()
		there, err := c.Date(ctx)
		if !there.IsZero() && (there.Before(asked.Add(-clockTolerance)) || time.Until(there) > clockTolerance) {
			return fmt.Errorf("the backup has keys that expire, but this machine's clock is %v off that of %s: correct the one that is wrong",
				time.Until(there).Abs().Round(time.Second), c.URL())
		}
		return err
	})
}

// put sends one attempt to store a key, with the time that it has left. An exported key without a deadline is sent
// with "never", so that no rule of the cluster gives it one. Ordinary files get the cluster's rules.
func (im *importer) put(ctx context.Context, c client.Client, e *tarfile.Entry, w client.Write, value *spool) error {
	if w.TTL = ""; value.size > 0 { // a body of size 0 would count as one of unknown size
		w.Body = value.reader()
	}
	expires := !e.Expires.IsZero()
	switch {
	case hasExpired(e):
		return errExpired
	case expires:
		left := min(max(time.Until(e.Expires)+time.Millisecond, ttlMin), ttlMax)
		w.TTL, w.ByRule = fmt.Sprintf("%.3fs", left.Seconds()), !e.OwnTTL
	case e.Exported && !im.refusesTTL.Load():
		w.TTL = "never"
	}
	result, err := c.Put(ctx, e.Key, w)
	switch {
	case err == nil && result.Unchanged:
		return errUnchanged
	case err == nil && expires && result.TTL == 0:
		return errDeadlineIgnored
	case err == nil:
		if im.overwrite && !result.Created {
			im.changed(e.Key, "replaced")
		}
		return nil
	case w.TTL == "" || client.CodeOf(err) != errcode.Unsupported: // the answer of a release that does not know ?ttl
		return err
	case expires:
		return errNoExpiry
	}
	im.refusesTTL.Store(true)
	return im.put(ctx, c, e, w, value)
}

func hasExpired(e *tarfile.Entry) bool { return !e.Expires.IsZero() && !time.Now().Before(e.Expires) }

func whenExpires(e *tarfile.Entry) string {
	if e.Expires.IsZero() {
		return "never"
	}
	return "at " + e.Expires.UTC().Format(time.RFC3339)
}
