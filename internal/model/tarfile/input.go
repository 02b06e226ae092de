package tarfile

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"compress/bzip2"
	"compress/flate"
	"compress/gzip"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"
	"github.com/mikelolasagasti/xz"
)

const (
	blockBytes  = 512
	magicOffset = 257 // of "ustar" in a header
	// windowBytesMax bounds the memory of a decoder. xz -9 needs 64 MiB, and zstd --ultra or --long needs 128 MiB.
	windowBytesMax = 128 << 20
)

// UnpackAdvice ends the message about what other programs can read, but this one cannot.
const (
	UnpackAdvice = "; " + unpack
	unpack       = "unpack the archive, and name the folder"
)

// decompress returns the tar file in a stream, and whether it is compressed.
func decompress(source io.Reader) (_ *bufio.Reader, compressed bool, err error) {
	in := bufio.NewReaderSize(source, bufferBytes)
	head, err := in.Peek(blockBytes)
	switch {
	case err != nil && err != io.EOF:
		return nil, false, err
	case len(head) == 0:
		return nil, false, fmt.Errorf("%w: it is empty", ErrCut)
	case isTar(head):
		return in, false, nil // the name of the first file may begin like any of the formats below
	case bytes.HasPrefix(head, []byte("\x1f\x8b")):
		unzipped, err := gzip.NewReader(in)
		if err != nil {
			return nil, true, explain(err)
		}
		unzipped.Multistream(false)
		return bufio.NewReaderSize(paddedGzip{unzipped, in}, bufferBytes), true, nil
	case bytes.HasPrefix(head, []byte("BZh")):
		return bufio.NewReaderSize(bzip2.NewReader(in), bufferBytes), true, nil
	case bytes.HasPrefix(head, []byte("\x28\xb5\x2f\xfd")), bytes.HasPrefix(head, []byte("\x50\x2a\x4d\x18")): // pzstd begins with a frame to skip
		// With a concurrency of 1 the decoder starts no goroutine, and so needs no Close.
		unpacked, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(windowBytesMax), zstd.WithDecoderMaxWindow(windowBytesMax))
		return bufio.NewReaderSize(explained{unpacked}, bufferBytes), true, err
	case bytes.HasPrefix(head, []byte("\xfd7zXZ\x00")):
		unpacked, err := xz.NewReader(in, windowBytesMax)
		return bufio.NewReaderSize(explained{unpacked}, bufferBytes), true, explainDecoder(err)
	}
	for _, other := range []struct{ magic, advice string }{
		{"\x04\x22\x4d\x18", "compressed with lz4: pipe it through 'lz4 -dc', or " + unpack},
		{"PK\x07\x08", "a part of a split zip file" + UnpackAdvice},
		{"7z\xbc\xaf\x27\x1c", "a 7z archive" + UnpackAdvice},
		{"Rar!\x1a\x07", "a RAR archive" + UnpackAdvice},
		{"\xff\xfe", "UTF-16 text, not a tar file: the > of Windows PowerShell converts, and so destroys, binary data"},
	} {
		if bytes.HasPrefix(head, []byte(other.magic)) {
			return nil, false, errors.New("the input is " + other.advice)
		}
	}
	return in, false, nil
}

func isTar(head []byte) bool {
	return len(head) == blockBytes && bytes.HasPrefix(head[magicOffset:], []byte("ustar"))
}

// An explained reader words the errors of packages zstd and xz.
type explained struct{ decoder io.Reader }

func (e explained) Read(p []byte) (int, error) {
	n, err := e.decoder.Read(p)
	return n, explainDecoder(err)
}

func explainDecoder(err error) error {
	switch {
	case err == nil, err == io.EOF:
		return err
	case err == io.ErrUnexpectedEOF, err == xz.ErrBuf:
		return ErrCut
	case err == xz.ErrMemlimit, errors.Is(err, zstd.ErrWindowSizeExceeded), errors.Is(err, zstd.ErrDecoderSizeExceeded):
		return fmt.Errorf("to unpack the archive would take more than %d MiB of memory: if you trust it, pipe it through 'xz -dc' or 'zstd -dc --long=31', or %s", windowBytesMax>>20, unpack)
	}
	return fmt.Errorf("the archive is damaged, or cannot be read: %w; if another program reads it, %s", err, unpack)
}

// A paddedGzip reads gzip streams that may be followed by zeros. bsdtar adds those when it writes to a pipe.
type paddedGzip struct {
	stream *gzip.Reader
	in     *bufio.Reader
}

func (g paddedGzip) Read(p []byte) (int, error) {
	for {
		n, err := g.stream.Read(p)
		if err != io.EOF {
			return n, err
		}
		if next, _ := g.in.Peek(1); len(next) == 0 || next[0] == 0 {
			return n, cmp.Or(checkPadding(g.in), io.EOF)
		}
		err = g.stream.Reset(g.in)
		if g.stream.Multistream(false); n > 0 || err != nil {
			return n, err
		}
	}
}

// errPaddedBzip2 is how package bzip2 reports such zeros. It has checked the stream's checksum by then.
const errPaddedBzip2 = bzip2.StructuralError("bad magic value in continuation file")

// An endless reader turns the end of its source into ErrCut. Package tar stops by itself after an archive's two closing
// blocks, but would also take the end of the input for the end of the archive.
type endless struct{ source io.Reader }

func (e endless) Read(p []byte) (int, error) {
	n, err := e.source.Read(p)
	switch {
	case err == io.EOF && n > 0:
		return n, nil
	case err == io.EOF:
		return 0, ErrCut
	}
	return n, err
}

// checkPadding reads what follows an archive, which also checks the checksum of its compression.
func checkPadding(rest *bufio.Reader) error {
	for {
		switch b, err := rest.ReadByte(); {
		case err == io.EOF, err == errPaddedBzip2:
			return nil
		case err != nil:
			return explain(err)
		case b == pixzMagic[0] && skipPixzIndex(rest):
		case b != 0:
			return errors.New("more data follows the end of the archive; if several archives were joined, give each on its own")
		}
	}
}

// pixzMagic begins the index that pixz appends to a tar file. Each entry is a name, a zero byte, and an offset of 8 bytes.
// The last entry has no name.
const pixzMagic = "\xa6\x4c\x32\x2e\xd6\x14\xae\xdb"

// skipPixzIndex reads the index after its first byte, and reports whether it was one.
func skipPixzIndex(in *bufio.Reader) bool {
	if magic, _ := in.Peek(len(pixzMagic) - 1); string(magic) != pixzMagic[1:] {
		return false
	}
	_, _ = in.Discard(len(pixzMagic) - 1) // Peek has buffered these bytes
	for {
		name, nameErr := in.ReadSlice(0)
		if _, err := in.Discard(8); nameErr != nil || err != nil {
			return false
		}
		if len(name) == 1 {
			return true
		}
	}
}

// explain words the errors of packages tar, gzip and bzip2 for the user. Errors of the source stay as they are.
func explain(err error) error {
	_, badGzip := errors.AsType[flate.CorruptInputError](err)
	_, badBzip2 := errors.AsType[bzip2.StructuralError](err)
	switch {
	case err == io.ErrUnexpectedEOF:
		return ErrCut
	case badGzip, badBzip2, err == gzip.ErrChecksum, err == gzip.ErrHeader, err == tar.ErrHeader, err == tar.ErrFieldTooLong:
		return damagedf("%w", err)
	}
	return err
}

func damagedf(format string, args ...any) error {
	return fmt.Errorf("the archive is damaged: "+format, args...)
}
