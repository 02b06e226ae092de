package archive

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/model/tarfile"
)

// A Backup is what import and verify read: a *Tar or a *Folder. It can be read once.
type Backup interface {
	// each visits all members, and keeps p.Done and p.Total up to date.
	each(p *Progress, visit visitor) error
	// covers says which keys were exported. Its mayLackKeys is known only after each has returned.
	covers() extent
}

// A visitor may read value until it returns. A member that is a link, unfit or damaged has no value.
type visitor func(m tarfile.Member, value io.Reader) error

// An extent is the range of keys that an export has covered.
type extent struct {
	exported      bool // false for a folder or an archive of ordinary files
	prefix, after string
	within        []tarfile.Text // see Job.Within
	selection     tarfile.Selection
	mayLackKeys   bool
	origin        Origin
}

// isWithin reports whether a token that is confined to the prefixes may read k. Without prefixes it is not confined.
func isWithin(prefixes []tarfile.Text, k string) bool {
	return prefixes == nil || slices.ContainsFunc(prefixes, func(p tarfile.Text) bool { return strings.HasPrefix(k, string(p)) })
}

func extentOf(begin *tarfile.Begin, end tarfile.End) extent {
	if begin == nil {
		return extent{}
	}
	s := begin.Selection
	selected := begin.Prefix != "" || begin.After != "" || begin.Within != nil || len(s.Prefixes)+len(s.Keys) > 0
	return extent{origin: Origin{begin.Cluster, begin.Time, selected}, exported: true, prefix: string(begin.Prefix), after: string(begin.After), within: begin.Within, selection: begin.Selection, mayLackKeys: end.MayLackKeys}
}

// An unfitError says why one member cannot be a key. The other members are not affected.
type unfitError string

func (e unfitError) Error() string { return string(e) }

func isUnfit(err error) bool {
	_, unfit := errors.AsType[unfitError](err)
	return unfit || err == errChanged || err == tarfile.ErrChecksum
}

// A Tar is a Backup in a tar file, which may be compressed, or in a zip file.
type Tar struct {
	reader *tarfile.Reader
	input  *countingReader
	size   int64 // of the input; 0 if it is a stream
}

// OpenTar reads the begin of an archive. Reading stops when ctx ends, which also frees all that the Tar holds.
func OpenTar(ctx context.Context, in io.Reader) (*Tar, error) {
	start, size, isFile := extentOfFile(in)
	if !isFile {
		stream := bufio.NewReader(interruptible(ctx, in))
		if head, _ := stream.Peek(tarfile.HeadBytes); !tarfile.IsZip(head) {
			return newTar(ctx, stream, 0)
		}
		file, err := Rereadable(ctx, stream) // a zip file's directory is at its end
		if err != nil {
			return nil, err
		}
		return OpenTar(ctx, file)
	}
	head := make([]byte, tarfile.HeadBytes)
	n, _ := in.(*os.File).ReadAt(head, start) // an error comes again below
	open := func() (*Tar, error) {
		file := io.NewSectionReader(in.(*os.File), start, size)
		if !tarfile.IsZip(head[:n]) {
			return newTar(ctx, file, size)
		}
		t, err := newTar(ctx, tarfile.FromZip(ctx, file), 0)
		if err == nil {
			t.reader.Compressed = true
		}
		return t, err
	}
	t, err := open()
	if err != nil || t.reader.Begin != nil || !t.reader.Compressed {
		return t, err
	}
	// Only the compression has a checksum here, and it comes last. So check the whole file before a value is used.
	if err := t.each(&Progress{}, func(tarfile.Member, io.Reader) error { return nil }); err != nil {
		return nil, err
	}
	return open()
}

// Rereadable returns the stream as a file, which OpenTar can open again and again. A pipe is copied into a temporary
// file, which lasts until ctx ends.
func Rereadable(ctx context.Context, stream io.Reader) (*os.File, error) {
	if _, _, isFile := extentOfFile(stream); isFile {
		return stream.(*os.File), nil
	}
	file, err := newTempFile()
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { file.Close() })
	if _, err = io.Copy(tempWriter{file}, interruptible(ctx, stream)); err == nil {
		_, err = file.Seek(0, io.SeekStart)
	}
	return file, err
}

func newTar(ctx context.Context, in io.Reader, size int64) (t *Tar, err error) {
	t = &Tar{input: &countingReader{ctx: ctx, source: in}, size: size}
	t.reader, err = tarfile.NewReader(t.input)
	return t, err
}

// extentOfFile returns what is left to read of a regular file.
func extentOfFile(in io.Reader) (start, size int64, isFile bool) {
	f, ok := in.(*os.File)
	if !ok {
		return 0, 0, false
	}
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return 0, 0, false
	}
	start, err = f.Seek(0, io.SeekCurrent)
	return start, info.Size() - start, err == nil
}

// interruptible returns a reader that does not wait for a silent pipe once ctx has ended.
func interruptible(ctx context.Context, in io.Reader) io.Reader {
	r, w := io.Pipe()
	stop := context.AfterFunc(ctx, func() { w.CloseWithError(context.Cause(ctx)) })
	go func() {
		defer stop()
		_, err := io.Copy(w, in)
		w.CloseWithError(err)
	}()
	return r
}

func (t *Tar) covers() extent { return extentOf(t.reader.Begin, t.reader.End) }

func (t *Tar) each(p *Progress, visit visitor) error {
	p.Total.Store(t.size)
	for {
		m, err := t.reader.Next()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if err := visit(m, t.reader); err != nil {
			return err
		}
		p.Done.Store(t.input.count)
	}
}

type countingReader struct {
	ctx    context.Context
	source io.Reader
	count  int64
}

func (r *countingReader) Read(p []byte) (int, error) {
	if r.ctx.Err() != nil {
		return 0, context.Cause(r.ctx)
	}
	n, err := r.source.Read(p)
	r.count += int64(n)
	return n, err
}
