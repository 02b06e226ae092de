package archive

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/tarfile"
)

// longValues is how many values of more than memoryBytesMax an import holds at a time.
const longValues = 4

// Import stores a backup's keys. It keeps keys that exist, unless overwrite is set. The nodes leave a key alone that
// already is as in the backup. So a second run resumes the first.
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
	digest, err := sha256Of(value.reader())
	if err != nil {
		return tempError(err)
	}
	w := client.Write{Size: value.size, SHA256: digest, Type: e.Type, Encoding: e.Encoding, Import: true}
	if !im.overwrite {
		w.Condition = client.IfAbsent
	}
	attempts := 0
	err = im.Pool.Retry(ctx, func(c client.Client, progressed func()) error {
		attempts++
		err := im.put(ctx, c, &e, w, value)
		if client.StatusOf(err) == http.StatusPreconditionFailed || err == errUnchanged {
			progressed()
		}
		return asUnfit(err)
	})
	exists := client.StatusOf(err) == http.StatusPreconditionFailed
	switch {
	case err == nil, attempts > 1 && (err == errUnchanged || exists && im.holds(ctx, e.Key, value)): // an earlier attempt has stored it
		im.count(value.size)
	case err == errUnchanged:
		im.Progress.Unchanged.Add(1)
	case err == errExpired:
		im.leaveOutExpired(e.Key)
	case err == errDeadlineIgnored:
		im.problem(e.Key, err.Error())
	case exists:
		im.Progress.Skipped.Add(1)
		im.remark(e.Key, "kept as it is in the cluster")
	case isUnfit(err):
		im.problem(e.Key, notImported+err.Error())
	default:
		return fmt.Errorf("store %.200q: %w", e.Key, err)
	}
	return nil
}

func sha256Of(value io.Reader) ([]byte, error) {
	digest := sha256.New()
	_, err := io.Copy(digest, value)
	return digest.Sum(nil), err
}

// asUnfit turns a refusal that concerns only this key into an unfitError.
func asUnfit(err error) error {
	refusal, ok := errors.AsType[*client.StatusError](err)
	switch {
	case !ok:
	case refusal.Status == http.StatusRequestEntityTooLarge: // a proxy may say so, too
		return unfitError(cmp.Or(refusal.Message, "it is too large for the server on "+refusal.Address))
	case refusal.Code == errcode.BadValue, refusal.Code == errcode.BadKey, refusal.Code == errcode.Locked:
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
		_, body, err := c.Get(ctx, k, client.Read{})
		if err != nil {
			return asUnfit(err)
		}
		defer body.Close()
		if value, err = newSpool(body, size); err == nil && value.sum != sum {
			value.close()
			return errChanged
		}
		return err
	})
	return value, err
}
