package archive

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"

	"github.com/estorajed/estorajed/internal/api/errcode"
	"github.com/estorajed/estorajed/internal/archive/tarfile"
	"github.com/estorajed/estorajed/internal/client"
)

// longValues is how many values of more than memoryBytesMax an import holds at a time.
const longValues = 4

// Import stores a backup's keys. It keeps keys that exist, unless overwrite is set. So a second run resumes the first.
func (j *Job) Import(ctx context.Context, b Backup, overwrite bool) error {
	im := &importer{Job: j, overwrite: overwrite, long: make(chan struct{}, longValues)}
	uploads := newCrew(ctx)
	s := &scan{job: j, refused: notImported, value: func(e tarfile.Entry, source io.Reader) (uint64, error) {
		release := im.admit(e.Size)
		value, err := newSpool(source, e.Size)
		if err != nil {
			release()
			return 0, err
		}
		return value.sum, uploads.start(e.Key, func(ctx context.Context) error {
			defer release()
			defer value.close()
			return im.store(ctx, e, value)
		})
	}}
	defer s.close()
	if err := uploads.wait(s.run(uploads.ctx, b)); err != nil {
		return err
	}
	links := newCrew(ctx)
	return links.wait(s.replay(func(k string, target tarfile.Entry) error {
		return links.start(k, func(ctx context.Context) error { return im.storeLink(ctx, k, target) })
	}, func(k string) {
		if !overwrite {
			j.problem(k, "the archive has it more than once, and the later content was not imported; -overwrite takes the last")
		}
	}))
}

const notImported = "not imported: "

type importer struct {
	*Job
	overwrite  bool
	refusesTTL atomic.Bool   // the cluster's release has no keys that expire
	long       chan struct{} // a slot for each long value
}

// admit waits until a value of this size may be spooled.
func (im *importer) admit(size int64) (release func()) {
	if size <= memoryBytesMax {
		return func() {}
	}
	im.long <- struct{}{}
	return func() { <-im.long }
}

// store writes one key. An attempt with an unknown outcome is safe to repeat: it either has a condition, or was told to
// replace whatever is there.
func (im *importer) store(ctx context.Context, e tarfile.Entry, value *spool) error {
	header, err := im.headerFor(&e, value)
	if err != nil {
		return err
	}
	attempts := 0
	err = im.Pool.Retry(ctx, func(c client.Client, progressed func()) error {
		attempts++
		err := im.put(ctx, c, &e, header, value)
		if client.StatusOf(err) == http.StatusPreconditionFailed {
			progressed()
		}
		return asUnfit(err)
	})
	exists := client.StatusOf(err) == http.StatusPreconditionFailed
	switch {
	case err == nil, exists && attempts > 1 && im.holds(ctx, e.Key, value): // an earlier attempt has stored it
		im.count(value.size)
	case err == errExpired:
		im.Progress.Expired.Add(1)
	case err == errDeadlineIgnored:
		im.problem(e.Key, err.Error())
	case exists:
		im.Progress.Skipped.Add(1)
	case isUnfit(err):
		im.problem(e.Key, notImported+err.Error())
	default:
		return fmt.Errorf("store %.200q: %w", e.Key, err)
	}
	return nil
}

func (im *importer) headerFor(e *tarfile.Entry, value *spool) (http.Header, error) {
	digest := sha256.New()
	if _, err := io.Copy(digest, value.reader()); err != nil {
		return nil, tempError(err)
	}
	h := http.Header{"Content-Digest": {"sha-256=:" + base64.StdEncoding.EncodeToString(digest.Sum(nil)) + ":"}}
	if e.Type != "" {
		h.Set("Content-Type", e.Type)
	}
	if e.Encoding != "" {
		h.Set("Content-Encoding", e.Encoding)
	}
	if !im.overwrite {
		h.Set("If-None-Match", "*")
	}
	if value.size > expectBytes {
		h.Set("Expect", "100-continue")
	}
	return h, nil
}

// expectBytes is the size above which the node is asked before the value is sent. A node that refuses so long a value
// closes the connection, and its reason would be lost.
const expectBytes = 128 << 10

// asUnfit turns a refusal that concerns only this key into an unfitError.
func asUnfit(err error) error {
	refusal, ok := errors.AsType[*client.StatusError](err)
	switch {
	case !ok:
	case refusal.Status == http.StatusRequestEntityTooLarge: // a proxy may say so, too
		return unfitError(cmp.Or(refusal.Message, "it is too large for the server on "+refusal.Address))
	case refusal.Code == errcode.BadValue, refusal.Code == errcode.BadKey:
		return unfitError(refusal.Message)
	case refusal.Code == errcode.Damaged:
		return unfitError("the key is damaged in the cluster; -overwrite replaces it")
	}
	return err
}

// storeLink stores a hard link. A stream cannot go back to the content, so it comes from the cluster.
func (im *importer) storeLink(ctx context.Context, k string, target tarfile.Entry) error {
	defer im.admit(target.Size)()
	value, err := im.fetch(ctx, target.Key, target.Size, target.Sum)
	if isUnfit(err) || client.StatusOf(err)/100 == 4 {
		im.problem(k, fmt.Sprintf("%sit is a hard link to %q, whose content the cluster does not give back%s", notImported, target.Key, linkAdvice))
		return nil
	} else if err != nil {
		return err
	}
	defer value.close()
	return im.store(ctx, tarfile.Entry{Key: k}, value)
}

func (im *importer) holds(ctx context.Context, k string, value *spool) bool {
	stored, err := im.fetch(ctx, k, value.size, value.sum)
	if err == nil {
		stored.close()
	}
	return err == nil
}

// fetch reads a key. The error is errChanged if its value is not the expected one.
func (im *importer) fetch(ctx context.Context, k string, size int64, sum uint64) (value *spool, err error) {
	err = im.Pool.Retry(ctx, func(c client.Client, _ func()) error {
		resp, err := c.Call(ctx, client.Request{Path: client.KeyPath(k)})
		if err != nil {
			return asUnfit(err)
		}
		defer resp.Body.Close()
		if value, err = newSpool(resp.Body, size); err == nil && value.sum != sum {
			value.close()
			return errChanged
		}
		return err
	})
	return value, err
}
