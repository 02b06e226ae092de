package disk

import (
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// file is an open descriptor.
type file struct {
	fd   int
	name string
}

func (f *file) wrapErr(op string, err error) error {
	return &os.PathError{Op: op, Path: f.name, Err: err}
}

// ReadAt fills b from the offset. It returns io.EOF if the file is too short.
func (f *file) ReadAt(b []byte, off int64) (int, error) {
	done := 0
	for done < len(b) {
		n, err := unix.Pread(f.fd, b[done:], off+int64(done))
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return done, f.wrapErr("read", err)
		}
		if n == 0 {
			return done, io.EOF
		}
		done += n
	}
	return done, nil
}

// WriteAt writes all of b at the offset.
func (f *file) WriteAt(b []byte, off int64) (int, error) {
	done := 0
	for done < len(b) {
		n, err := unix.Pwrite(f.fd, b[done:], off+int64(done))
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return done, f.wrapErr("write", err)
		}
		done += n
	}
	return done, nil
}

// Size is the file's length in bytes.
func (f *file) Size() (int64, error) {
	var st unix.Stat_t
	if err := unix.Fstat(f.fd, &st); err != nil {
		return 0, f.wrapErr("stat", err)
	}
	return st.Size, nil
}

// Truncate shortens the file to size bytes.
func (f *file) Truncate(size int64) error {
	if err := retryOnEINTR(func() error { return unix.Ftruncate(f.fd, size) }); err != nil {
		return f.wrapErr("truncate", err)
	}
	return nil
}

func (f *file) writeZeros(size int64) error {
	zeros := make([]byte, 1<<20)
	for off := int64(0); off < size; off += int64(len(zeros)) {
		if _, err := f.WriteAt(zeros[:min(int64(len(zeros)), size-off)], off); err != nil {
			return err
		}
	}
	return nil
}

// Close closes the descriptor. A second Close does nothing, even if the first one failed, because the kernel may
// already have reused the descriptor's number.
func (f *file) Close() error {
	if f.fd < 0 {
		return nil
	}
	fd := f.fd
	f.fd = -1
	if err := unix.Close(fd); err != nil {
		return f.wrapErr("close", err)
	}
	return nil
}
