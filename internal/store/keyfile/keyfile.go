// Package keyfile implements the format of a key's file: the value's bytes, followed by the key, the record's fields
// and checksums.
package keyfile

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"strconv"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// BlockSize is how many bytes of a value one checksum covers.
const BlockSize = 64 << 10

// A key file consists of the value's bytes, a trailer and a footer. The trailer holds the full key, the record's fields
// and a checksum for each block. The footer is one fixed-width line of text that repeats the most important fields. So
// both programs and people can find the ballot and the version by reading just the end of the file:
//
//	estoraje1 value     length 00000000000000001024 trailer 00000096 ballot TIME-NODE version TIME-NODE crc 1a2b3c4d
//
// The crc is CRC-32C over all bytes from the start of the trailer up to, but excluding, the crc's digits.
const (
	footerMagic = "\nestoraje1 "
	footerSize  = len(footerMagic) + 9 + len(" length ") + 20 + len(" trailer ") + 8 +
		len(" ballot ") + 25 + len(" version ") + 25 + len(" crc ") + 8 + 1
	maxTrailerSize = 1 << 20 // in bytes; a footer that claims a larger trailer is damaged
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Checksum returns the checksum of one block.
func Checksum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

// AppendTrailer appends the trailer and footer of rec's key file to b. The blocks argument holds a checksum for each
// block of the value.
func AppendTrailer(b []byte, k key.Key, rec *register.Record, blocks []uint32) []byte {
	start := len(b)
	b = binary.AppendUvarint(b, uint64(len(k)))
	b = append(b, k...)
	b = rec.AppendFields(b)
	for _, sum := range blocks {
		b = binary.LittleEndian.AppendUint32(b, sum)
	}
	length := len(b) - start
	b = append(b, footerMagic...)
	b = fmt.Appendf(b, "%-9s", rec.Kind)
	b = append(b, " length "...)
	b = appendPadded(b, uint64(rec.Value.Length), 10, 20)
	b = append(b, " trailer "...)
	b = appendPadded(b, uint64(length), 10, 8)
	b = append(b, " ballot "...)
	b = appendStampText(b, rec.Ballot)
	b = append(b, " version "...)
	b = appendStampText(b, rec.Version)
	b = append(b, " crc "...)
	b = appendPadded(b, uint64(Checksum(b[start:])), 16, 8)
	return append(b, '\n')
}

func appendStampText(b []byte, s register.Stamp) []byte {
	b = appendPadded(b, uint64(s.Time), 16, 16)
	b = append(b, '-')
	return appendPadded(b, uint64(s.Node), 16, 8)
}

func appendPadded(b []byte, v uint64, base, width int) []byte {
	var digits [20]byte
	text := strconv.AppendUint(digits[:0], v, base)
	for range width - len(text) {
		b = append(b, '0')
	}
	return append(b, text...)
}

// Checksums returns the checksum of each block of a value that is in memory.
func Checksums(value []byte) []uint32 {
	sums := make([]uint32, 0, blockCount(int64(len(value))))
	for len(value) > 0 {
		n := min(len(value), BlockSize)
		sums = append(sums, Checksum(value[:n]))
		value = value[n:]
	}
	return sums
}

func blockCount(length int64) int { return int((length + BlockSize - 1) / BlockSize) }

// A Trailer is the decoded end of a key file.
type Trailer struct {
	Key    key.Key
	Rec    register.Record // Value.Inline is nil
	Blocks []uint32        // the checksum of each block of the value
}

// A File is a key file to read.
type File interface {
	io.ReaderAt
	Size() (int64, error)
}

// initialTailSize is the number of bytes that ReadTrailer first reads from the end of a file. Most trailers are
// shorter.
const initialTailSize = 1 << 10

// ReadTrailer reads and checks the end of a file.
func ReadTrailer(f File) (Trailer, error) {
	size, err := f.Size()
	if err != nil {
		return Trailer{}, err
	}
	if size < int64(footerSize) {
		return Trailer{}, fmt.Errorf("the file has only %d bytes, too few for a key file", size)
	}
	tail := make([]byte, min(size, initialTailSize))
	if err := readFull(f, tail, size-int64(len(tail))); err != nil {
		return Trailer{}, err
	}
	trailerLen, err := trailerLength(tail[len(tail)-footerSize:], size)
	if err != nil {
		return Trailer{}, err
	}
	tailLen := trailerLen + footerSize
	if tailLen > len(tail) {
		tail = make([]byte, tailLen)
		if err := readFull(f, tail, size-int64(tailLen)); err != nil {
			return Trailer{}, err
		}
	}
	return parseTrailer(tail[len(tail)-tailLen:], size)
}

func readFull(f io.ReaderAt, b []byte, off int64) error {
	n, err := f.ReadAt(b, off)
	if n == len(b) {
		return nil
	}
	return fmt.Errorf("read %d bytes at %d: %w", len(b), off, err)
}

// ReadBlock reads one block of the value into buf and checks it. buf must have room for BlockSize bytes, or for the
// whole value if that is shorter.
func (t *Trailer) ReadBlock(f io.ReaderAt, block int, buf []byte) ([]byte, error) {
	off := int64(block) * BlockSize
	b := buf[:min(BlockSize, t.Rec.Value.Length-off)]
	if err := readFull(f, b, off); err != nil {
		return nil, err
	}
	if Checksum(b) != t.Blocks[block] {
		return nil, fmt.Errorf("the checksum of block %d of %d is wrong", block+1, len(t.Blocks))
	}
	return b, nil
}

// trailerLength returns the length of the trailer. footer is the last footerSize bytes of the file, and size is the
// file's total length.
func trailerLength(footer []byte, size int64) (int, error) {
	if len(footer) != footerSize || !bytes.HasPrefix(footer, []byte(footerMagic)) {
		return 0, fmt.Errorf("the file of %d bytes does not end in a footer", size)
	}
	off := len(footerMagic) + 9 + len(" length ")
	length, err1 := strconv.ParseUint(string(footer[off:off+20]), 10, 63)
	off += 20 + len(" trailer ")
	trailerLen, err2 := strconv.ParseUint(string(footer[off:off+8]), 10, 31)
	if err1 != nil || err2 != nil || trailerLen > maxTrailerSize || int64(length) != size-int64(trailerLen)-int64(footerSize) {
		return 0, fmt.Errorf("the file's size of %d bytes does not agree with the lengths in the footer", size)
	}
	return int(trailerLen), nil
}

// parseTrailer checks and decodes b, which holds a file's trailer and footer. size is the file's total length.
func parseTrailer(b []byte, size int64) (Trailer, error) {
	crcOff := len(b) - 9
	var buf [9]byte
	if crc := append(appendPadded(buf[:0], uint64(Checksum(b[:crcOff])), 16, 8), '\n'); !bytes.Equal(b[crcOff:], crc) {
		return Trailer{}, fmt.Errorf("the trailer's checksum is wrong")
	}
	b = b[:len(b)-footerSize]
	n, w := binary.Uvarint(b)
	if w <= 0 || n < 1 || n > key.Max || int(n) > len(b)-w {
		return Trailer{}, fmt.Errorf("the trailer holds no key")
	}
	k := key.Key(b[w : w+int(n)])
	rec, rest, err := register.DecodeFields(b[w+int(n):])
	if err != nil {
		return Trailer{}, err
	}
	blocks := make([]uint32, blockCount(rec.Value.Length))
	if len(rest) != 4*len(blocks) || rec.Value.Length+int64(len(b)+footerSize) != size {
		return Trailer{}, fmt.Errorf("the trailer gives a value length of %d bytes, which does not match the file's size or the number of block checksums", rec.Value.Length)
	}
	for i := range blocks {
		blocks[i] = binary.LittleEndian.Uint32(rest[4*i:])
	}
	return Trailer{Key: k, Rec: rec, Blocks: blocks}, nil
}
