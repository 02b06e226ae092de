package archive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"os"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/errcode"
)

// This file moves one value. Each transfer is verified by its SHA-256, and Progress.Done and Progress.Total count its bytes.

// Get calls use with a key's value, once all of it has arrived and is verified.
func (j *Job) Get(ctx context.Context, k string, cond client.Condition, use func(client.Info, *io.SectionReader) error) error {
	var value *spool
	info, err := j.download(ctx, k, cond, func(size int64, source io.Reader) (err error) {
		value, err = newSpool(source, size)
		return err
	})
	if err != nil {
		return err
	}
	defer value.close()
	return use(info, value.reader())
}

// GetFile writes a key's value to a file. If it fails, the file stays as it was.
func (j *Job) GetFile(ctx context.Context, k string, cond client.Condition, path string) error {
	file, err := newReplacement(path, 0o666)
	if err != nil {
		return err
	}
	defer file.discard()
	if _, err := j.download(ctx, k, cond, func(_ int64, source io.Reader) error { return file.fill(source) }); err != nil {
		return err
	}
	return file.commit()
}

// download calls keep for each attempt. Each has the whole value, because the key may change between them.
func (j *Job) download(ctx context.Context, k string, cond client.Condition, keep func(size int64, source io.Reader) error) (info client.Info, err error) {
	err = j.Pool.Retry(ctx, func(c client.Client, _ func()) (err error) {
		var body io.ReadCloser
		if info, body, err = c.Get(ctx, k, client.Read{Condition: cond, Digest: true}); err != nil {
			return err
		}
		defer body.Close()
		return keep(info.Size, j.metered(body, info.Size))
	})
	return info, err
}

// Stat describes a key's value.
func (j *Job) Stat(ctx context.Context, k string) (info client.Info, err error) {
	err = j.Pool.Retry(ctx, func(c client.Client, _ func()) (err error) {
		info, err = c.Head(ctx, k, client.Read{Digest: true})
		return err
	})
	return info, err
}

// Put stores all that source has. w has the options of the write. Nothing is sent until source has ended without an error.
func (j *Job) Put(ctx context.Context, k string, w client.Write, source io.Reader) (client.Result, error) {
	value := restOfLongFile(source)
	if value == nil {
		s, err := spoolStream(ctx, source)
		if err != nil {
			return client.Result{}, err
		}
		defer s.close()
		value = s.reader()
	}
	if value.Size() > valueBytesMax {
		return client.Result{}, errTooLong
	}
	var err error
	if w.SHA256, err = sha256Of(value); err != nil {
		return client.Result{}, err
	}
	return j.upload(ctx, k, w, value)
}

// restOfLongFile returns nil unless source is a long file, which needs no spool. Short ones may lie about their size, as
// those in /proc do.
func restOfLongFile(source io.Reader) *io.SectionReader {
	f, ok := source.(*os.File)
	if !ok {
		return nil
	}
	info, statErr := f.Stat()
	offset, seekErr := f.Seek(0, io.SeekCurrent)
	if statErr != nil || seekErr != nil || !info.Mode().IsRegular() || info.Size()-offset <= memoryBytesMax {
		return nil
	}
	return io.NewSectionReader(f, offset, info.Size()-offset)
}

func (j *Job) upload(ctx context.Context, k string, w client.Write, value *io.SectionReader) (client.Result, error) {
	if w.Size = value.Size(); j.Sending != nil {
		j.Sending(w.Size)
	}
	result, err := j.Pool.Put(ctx, k, w, func() io.Reader { return j.metered(io.NewSectionReader(value, 0, w.Size), w.Size) })
	if err == nil && w.TTL != "" && w.TTL != "never" && result.TTL == 0 {
		err = errors.New("it was stored without its TTL: upgrade all nodes")
	}
	return result, err
}

// Copy copies a value with its type and encoding. w has the options of the write. failed is the key that an error concerns.
func (j *Job) Copy(ctx context.Context, from, to string, w client.Write) (result client.Result, failed string, err error) {
	failed = from
	err = j.Get(ctx, from, client.Condition{}, func(info client.Info, value *io.SectionReader) (err error) {
		failed = to
		w.SHA256, w.Type, w.Encoding = info.SHA256, cmp.Or(w.Type, info.Type), info.Encoding
		result, err = j.upload(ctx, to, w, value)
		if unknown, ok := errors.AsType[*client.UnknownError](err); ok && (unknown.Refused || w.Condition == client.IfAbsent) && w.TTL == "" { // a lifetime cannot be compared
			if now, err := j.Stat(ctx, to); err == nil && bytes.Equal(now.SHA256, w.SHA256) && now.Type == w.Type && now.Encoding == w.Encoding {
				return nil // the copy is there, whoever has made it
			}
		}
		return err
	})
	result.Created = result.Created || err == nil && w.Condition == client.IfAbsent
	return result, failed, err
}

// Remove deletes a key. With an empty condition, a key without a value is an error with the code errcode.NotFound.
func (j *Job) Remove(ctx context.Context, k string, cond client.Condition) error {
	if cond != (client.Condition{}) {
		return j.Pool.Delete(ctx, k, cond)
	}
	err := j.Pool.Delete(ctx, k, client.Condition{IfMatch: "*"})
	switch {
	case client.CodeOf(err) == errcode.Damaged: // no condition can be checked then
		return j.Pool.Delete(ctx, k, cond)
	case client.StatusOf(err) == http.StatusPreconditionFailed:
		return &client.StatusError{Status: http.StatusNotFound, Code: errcode.NotFound, Message: "there is no such key"}
	}
	return err
}

// metered begins the count of a transfer anew.
func (j *Job) metered(source io.Reader, size int64) io.Reader {
	j.Progress.Done.Store(0)
	j.Progress.Total.Store(size)
	return io.TeeReader(source, doneCounter{&j.Progress})
}

type doneCounter struct{ *Progress }

func (c doneCounter) Write(p []byte) (int, error) {
	c.Done.Add(int64(len(p)))
	return len(p), nil
}
