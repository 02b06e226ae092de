package tarfile

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"strings"
	"unicode/utf8"
)

// HeadBytes is how much of an input IsZip needs.
const HeadBytes = blockBytes

const (
	zipEncrypted    = 1       // a bit of a file's flags
	zipUTF8         = 1 << 11 // another
	zipUnicodePath  = 0x7075  // the ID of an extra field
	zipByUnix       = 3       // the upper byte of a file's creator
	zipLinkBytesMax = 4 << 10
)

// These records tell the Reader what a zip file knows about a name.
const (
	recordUTF8    = "ESTORAJED.utf8"
	recordWindows = "ESTORAJED.windows" // the name may be in the local code page, and a backslash may separate folders
)

// IsZip reports whether an input that begins with head is a zip file.
func IsZip(head []byte) bool { return bytes.HasPrefix(head, []byte("PK\x03\x04")) && !isTar(head) }

// FromZip returns the files of a zip file as a tar file, so that both are read by the same rules. It stops when ctx ends.
func FromZip(ctx context.Context, file *io.SectionReader) io.Reader {
	r, w := io.Pipe()
	stop := context.AfterFunc(ctx, func() { w.CloseWithError(context.Cause(ctx)) })
	go func() {
		defer stop()
		w.CloseWithError(convertZip(file, tar.NewWriter(w)))
	}()
	return r
}

func convertZip(file *io.SectionReader, out *tar.Writer) error {
	in, err := zip.NewReader(file, file.Size())
	if err != nil && !errors.Is(err, zip.ErrInsecurePath) { // names become keys here, never paths
		return fmt.Errorf("the zip file is cut off, damaged or split: %w; if another program reads it, %s", err, unpack)
	}
	// A tar file without members counts as damaged.
	if err := out.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: "./"}); err != nil {
		return err
	}
	for _, f := range in.File {
		if err := convertZipFile(f, out); err != nil {
			return fmt.Errorf("%.200q in the zip file cannot be read: %w", f.Name, err)
		}
	}
	return out.Close()
}

func convertZipFile(f *zip.File, out *tar.Writer) error {
	h := &tar.Header{Typeflag: tar.TypeReg, Name: f.Name, Size: int64(f.UncompressedSize64), PAXRecords: map[string]string{}}
	if name := unicodePath(f.Name, f.Extra); name != "" || f.Flags&zipUTF8 != 0 {
		h.Name, h.PAXRecords[recordUTF8] = cmp.Or(name, f.Name), "true"
	}
	slashed := h.Name
	if f.CreatorVersion>>8 != zipByUnix {
		slashed, h.PAXRecords[recordWindows] = strings.ReplaceAll(h.Name, `\`, "/"), "true"
	}
	switch {
	case f.Mode().IsDir() && h.Size > 0 && strings.HasSuffix(h.Name, "/"):
		return errors.New("it has content, but the name of a folder" + UnpackAdvice)
	case f.Mode().IsDir(), strings.HasPrefix(slashed, "__MACOSX/"): // the Finder's attributes
		return nil
	case strings.HasSuffix(h.Name, "/") && h.Size == 0:
		return nil
	case strings.HasSuffix(slashed, "/") && h.Size == 0: // the Reader decides whether this is a folder
		return out.WriteHeader(h)
	case f.Flags&zipEncrypted != 0:
		return errors.New("it is encrypted" + UnpackAdvice)
	}
	content, err := f.Open()
	if err == zip.ErrAlgorithm {
		return fmt.Errorf("it is compressed with method %d, but only deflate is read%s", f.Method, UnpackAdvice)
	} else if err != nil {
		return err
	}
	defer content.Close()
	if f.Mode()&fs.ModeSymlink != 0 {
		target, err := io.ReadAll(io.LimitReader(content, zipLinkBytesMax))
		h.Typeflag, h.Linkname, h.Size = tar.TypeSymlink, string(target), 0
		return errors.Join(err, out.WriteHeader(h))
	}
	if err := out.WriteHeader(h); err != nil {
		return err
	}
	_, err = io.Copy(out, content)
	return err
}

// unicodePath returns the name in a file's Unicode Path field, or "". A program that does not know the field may have
// renamed the file since, so the field has a checksum of the name that it stands for.
func unicodePath(name string, extra []byte) string {
	head := binary.LittleEndian.AppendUint32([]byte{1}, crc32.ChecksumIEEE([]byte(name))) // version 1
	for len(extra) >= 4 {
		id, end := binary.LittleEndian.Uint16(extra), 4+int(binary.LittleEndian.Uint16(extra[2:]))
		if end > len(extra) {
			break
		}
		if path, fits := bytes.CutPrefix(extra[4:end], head); id == zipUnicodePath && fits && utf8.Valid(path) {
			return string(path)
		}
		extra = extra[end:]
	}
	return ""
}
