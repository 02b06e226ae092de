package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/cespare/xxhash/v2"
)

const memoryBytesMax = 1 << 20 // a longer value waits in a temporary file

var errTooLong = errors.New("the value is longer than 1 GiB, which no node takes; nothing was stored")

// A spool holds a whole value. So a value is checked before any of it is passed on, and can be sent again.
type spool struct {
	size   int64
	sum    uint64 // xxhash64
	memory []byte
	file   *os.File // nil if the value is in memory
}

// newSpool reads source to its end. The error is errChanged if source does not have the given size.
func newSpool(source io.Reader, size int64) (*spool, error) {
	s := &spool{size: size}
	var err error
	if size <= memoryBytesMax {
		err = s.fillMemory(source)
	} else if s.file, err = newTempFile(); err == nil {
		err = s.fillFile(source)
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// spoolStream reads a source of unknown size to its end, or until ctx ends. It does not compute the spool's sum.
func spoolStream(ctx context.Context, source io.Reader) (*spool, error) {
	stream, feed := io.Pipe() // a read of a terminal or a pipe cannot be cancelled
	defer stream.Close()
	defer context.AfterFunc(ctx, func() { feed.CloseWithError(context.Cause(ctx)) })()
	go func() {
		_, err := io.Copy(feed, io.LimitReader(source, valueBytesMax+1))
		feed.CloseWithError(err)
	}()
	head, err := io.ReadAll(io.LimitReader(stream, memoryBytesMax+1))
	s := &spool{memory: head, size: int64(len(head))}
	if err != nil || s.size <= memoryBytesMax {
		return s, err
	}
	whole := io.MultiReader(bytes.NewReader(head), stream)
	file, err := newTempFile()
	if err != nil {
		return nil, err
	}
	s = &spool{file: file}
	if s.size, err = io.Copy(tempWriter{file}, whole); err != nil {
		s.close()
	}
	return s, err
}

func (s *spool) fillMemory(source io.Reader) error {
	buffer := make([]byte, s.size+1) // the spare byte shows a source that is too long
	n := 0
	for n < len(buffer) {
		read, err := source.Read(buffer[n:])
		if n += read; err == io.EOF {
			break
		} else if err != nil {
			return err
		}
	}
	if int64(n) != s.size {
		return errChanged
	}
	s.memory, s.sum = buffer[:n], xxhash.Sum64(buffer[:n])
	return nil
}

func (s *spool) fillFile(source io.Reader) error {
	sum := xxhash.New()
	n, err := io.Copy(io.MultiWriter(tempWriter{s.file}, sum), io.LimitReader(source, s.size+1))
	if s.sum = sum.Sum64(); err == nil && n != s.size {
		return errChanged
	}
	return err
}

// reader returns a new reader of the value.
func (s *spool) reader() *io.SectionReader {
	if s.file != nil {
		return io.NewSectionReader(s.file, 0, s.size)
	}
	return io.NewSectionReader(bytes.NewReader(s.memory), 0, s.size)
}

func (s *spool) close() {
	if s.file != nil {
		s.file.Close()
	}
}

// newTempFile returns a file without a name, so that not even a killed process leaves it behind.
func newTempFile() (*os.File, error) {
	f, err := os.CreateTemp("", "estorajed-")
	if err != nil {
		return nil, tempError(err)
	}
	if err := os.Remove(f.Name()); err != nil {
		f.Close()
		return nil, tempError(err)
	}
	return f, nil
}

// A tempWriter says in its errors that the file is temporary. Users would otherwise blame the disk of the backup.
type tempWriter struct{ file *os.File }

func (w tempWriter) Write(p []byte) (int, error) {
	n, err := w.file.Write(p)
	if err != nil {
		err = tempError(err)
	}
	return n, err
}

func tempError(err error) error {
	return fmt.Errorf("cannot use a temporary file: %w; set TMPDIR to a folder with free space", err)
}
