package tarfile

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
)

// HeadBytes is how much of an input IsZip needs.
const HeadBytes = blockBytes

const (
	zipEncrypted    = 1 // a bit of a file's flags
	zipByUnix       = 3 // the upper byte of a file's creator
	zipLinkBytesMax = 4 << 10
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
		return fmt.Errorf("the zip file is cut off or damaged: %w", err)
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
	h := &tar.Header{Typeflag: tar.TypeReg, Name: f.Name, Size: int64(f.UncompressedSize64), Format: tar.FormatGNU}
	if f.CreatorVersion>>8 != zipByUnix { // Windows may write its own separator, and the format's original encoding
		if h.Name = strings.ReplaceAll(h.Name, `\`, "/"); !utf8.ValidString(h.Name) {
			h.Name, _ = charmap.CodePage437.NewDecoder().String(h.Name) // every byte is a character
		}
	}
	switch {
	case strings.HasSuffix(h.Name, "/"), f.Mode().IsDir(), strings.HasPrefix(h.Name, "__MACOSX/"): // the Finder's attributes
		return nil
	case f.Flags&zipEncrypted != 0:
		return errors.New("it is encrypted: unpack the archive, and name the folder")
	}
	content, err := f.Open()
	if err != nil {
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
