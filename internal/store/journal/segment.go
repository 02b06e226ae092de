package journal

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strconv"
)

// An Error means that the journal lost entries that had been durable. Acknowledged writes may be lost, and the store
// cannot tell which.
type Error struct {
	File    string // path of the segment, relative to the data directory
	Offset  int64  // offset of the first byte that cannot be trusted
	Problem string
}

func (e *Error) Error() string {
	return fmt.Sprintf("%s is damaged at byte %d (%s): acknowledged writes may be lost, so this node does not start; "+
		"restore the data directory from a backup, or start with an empty one", e.File, e.Offset, e.Problem)
}

// Dir is the folder of the segments, relative to the data directory.
const Dir = "journal"

// FileName returns the path of a segment, relative to the data directory.
func FileName(id uint64) string { return fmt.Sprintf("%s/%016x", Dir, id) }

// ParseFileName parses a segment's name, the last element of its path.
func ParseFileName(name string) (uint64, bool) {
	id, err := strconv.ParseUint(name, 16, 64)
	return id, err == nil && len(name) == 16
}

// A Segment is a parsed journal file. It holds batches, groups of entries that were written and synced together. Its
// chain is the unbroken sequence of valid batches from offset 0.
type Segment struct {
	ID    uint64
	salt  uint32
	Chain []Batch
	End   int64 // offset at which the chain ends
	size  int64 // size of the file
	// Each batch header records how far the journal was durable when the batch was written. Segment.maxDurable is the
	// highest such position in any complete batch of this segment, even a batch outside the chain.
	maxDurable    Position
	TrailingBytes int64 // length of the leftover data after the chain, up to the last non-zero sector; 0 if none
}

// Parse follows the chain of batches from the start of a segment. Then it searches the rest of the file for remains of
// other batches. The headers of those batches may show that damage, not a crash, broke the chain (see Trim). Only the
// chain's entries stay in memory.
func Parse(id uint64, salt uint32, r io.ReaderAt, size int64) (Segment, error) {
	s := Segment{ID: id, salt: salt, size: size}
	for {
		b, length, err := s.readBatch(r, s.End)
		if err != nil {
			return s, err
		}
		if length == 0 {
			break
		}
		s.Chain = append(s.Chain, b)
		s.updateMaxDurable(b.Header)
		s.End = min(s.End+length, size)
	}
	return s, s.scanTail(r)
}

// readBatch reads the batch at an offset. size is 0 if there is no complete batch.
func (s *Segment) readBatch(r io.ReaderAt, off int64) (batch Batch, size int64, err error) {
	var header [batchHeaderSize]byte
	if s.size-off < batchHeaderSize {
		return batch, 0, nil
	}
	if _, err := r.ReadAt(header[:], off); err != nil {
		return batch, 0, err
	}
	length, ok := batchLength(header[:], Position{s.ID, off})
	if !ok || length > s.size-off {
		return batch, 0, nil
	}
	b := make([]byte, length)
	if _, err := r.ReadAt(b, off); err != nil {
		return batch, 0, err
	}
	batch, size, _ = decodeBatch(b, Position{s.ID, off}, s.salt)
	return batch, size, nil
}

// scanTail looks for batches after the end of the chain.
func (s *Segment) scanTail(r io.ReaderAt) error {
	const chunkSize = 128 * sectorSize
	var buf [chunkSize]byte
	var zero [sectorSize]byte
	for off := s.End; off < s.size; off += chunkSize {
		part := buf[:min(chunkSize, s.size-off)]
		if _, err := r.ReadAt(part, off); err != nil {
			return err
		}
		for o := 0; o < len(part); o += sectorSize {
			sector := part[o:min(o+sectorSize, len(part))]
			if bytes.Equal(sector, zero[:len(sector)]) {
				continue
			}
			s.TrailingBytes = off + int64(o+len(sector)) - s.End
			if _, ok := batchLength(sector, Position{s.ID, off + int64(o)}); !ok {
				continue
			}
			b, size, err := s.readBatch(r, off+int64(o))
			if err != nil {
				return err
			}
			if size > 0 {
				s.updateMaxDurable(b.Header)
			}
		}
	}
	return nil
}

// updateMaxDurable advances s.maxDurable to the position that a batch header records as durable.
func (s *Segment) updateMaxDurable(h Header) {
	if s.maxDurable.before(h.Durable) {
		s.maxDurable = h.Durable
	}
}

// Trim decides where each segment ends. An incomplete batch is normally a write torn by a crash, and is discarded. But
// a later batch's header may show that the incomplete batch had been synced. In that case, Trim reports the journal as
// damaged.
//
// A segment's file may also still hold batches that an earlier recovery discarded. Trim discards them again. They lie
// beyond the segment's true end, which the first header of the next segment records.
func Trim(segments []Segment) error {
	for i := range segments {
		s := &segments[i]
		for _, later := range segments[i:] {
			if later.maxDurable.Segment == s.ID && later.maxDurable.Offset > s.End {
				return &Error{FileName(s.ID), s.End, "the data at this offset is invalid, but a later batch shows that it had been synced"}
			}
		}
		if i == 0 || len(s.Chain) == 0 {
			continue
		}
		if err := trimEarlier(segments[:i], s.Chain[0].PrevSegmentEnd); err != nil {
			return err
		}
	}
	return nil
}

// trimEarlier truncates the earlier segments at the given position. The position comes from Header.PrevSegmentEnd of
// the following segment's first batch.
func trimEarlier(earlier []Segment, end Position) error {
	for i := range earlier {
		s := &earlier[i]
		switch {
		case s.ID == end.Segment && s.End < end.Offset:
			return &Error{FileName(s.ID), s.End, "the valid data ends at this offset, but the next segment shows that more had been synced"}
		case s.ID == end.Segment && s.End > end.Offset:
			s.Chain = slices.DeleteFunc(s.Chain, func(b Batch) bool { return b.At.Offset >= end.Offset })
			s.End = end.Offset
		case s.ID > end.Segment && s.End > 0:
			s.Chain, s.End = nil, 0
		}
	}
	return nil
}
