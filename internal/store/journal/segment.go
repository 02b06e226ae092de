package journal

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strconv"
)

// An Error means that the journal lost entries that had been durable. Acknowledged writes may be lost, and it is
// unknown which ones.
type Error struct {
	File   string // path of the segment, relative to the data directory
	Offset int64  // offset of the first byte that cannot be trusted
	What   string
}

func (e *Error) Error() string {
	return fmt.Sprintf("%s is damaged at byte %d (%s): acknowledged writes may be lost, so this node does not start; "+
		"restore the data directory from a backup, or start with an empty one", e.File, e.Offset, e.What)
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

// A Segment is a parsed journal file. Its chain is the unbroken sequence of valid batches from offset 0.
type Segment struct {
	ID    uint64
	salt  uint32
	Chain []Batch
	End   int64 // offset at which the chain ends
	size  int64 // size of the file
	// Each batch header records how far the journal was durable when the batch was written. Segment.claimed is the
	// highest such position in any complete batch of this segment, even a batch outside the chain.
	claimed Place
	Stray   int64 // length of the leftover data after the chain, up to the last non-zero sector; 0 if none
}

// Parse follows the chain of batches from the start of a segment. Then it searches the rest of the file for remains of
// other batches. Only the chain's entries stay in memory.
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
		s.claim(b.Header)
		s.End = min(s.End+length, size)
	}
	return s, s.searchRest(r)
}

// readBatch reads the batch at an offset. size is 0 if there is no complete batch.
func (s *Segment) readBatch(r io.ReaderAt, at int64) (got Batch, size int64, err error) {
	var head [batchHeader]byte
	if s.size-at < batchHeader {
		return got, 0, nil
	}
	if _, err := r.ReadAt(head[:], at); err != nil {
		return got, 0, err
	}
	length, ok := batchLength(head[:], Place{s.ID, at})
	if !ok || length > s.size-at {
		return got, 0, nil
	}
	b := make([]byte, length)
	if _, err := r.ReadAt(b, at); err != nil {
		return got, 0, err
	}
	got, size, _ = decodeBatch(b, Place{s.ID, at}, s.salt)
	return got, size, nil
}

// searchRest looks for batches after the end of the chain.
func (s *Segment) searchRest(r io.ReaderAt) error {
	const chunk = 128 * sectorSize
	var buf [chunk]byte
	var zero [sectorSize]byte
	for at := s.End; at < s.size; at += chunk {
		part := buf[:min(chunk, s.size-at)]
		if _, err := r.ReadAt(part, at); err != nil {
			return err
		}
		for o := 0; o < len(part); o += sectorSize {
			sector := part[o:min(o+sectorSize, len(part))]
			if bytes.Equal(sector, zero[:len(sector)]) {
				continue
			}
			s.Stray = at + int64(o+len(sector)) - s.End
			if _, ok := batchLength(sector, Place{s.ID, at + int64(o)}); !ok {
				continue
			}
			b, size, err := s.readBatch(r, at+int64(o))
			if err != nil {
				return err
			}
			if size > 0 {
				s.claim(b.Header)
			}
		}
	}
	return nil
}

// claim advances s.claimed to the position that a batch header records as durable.
func (s *Segment) claim(h Header) {
	if s.claimed.before(h.Durable) {
		s.claimed = h.Durable
	}
}

// Trim decides where each segment ends. An incomplete batch is normally a write torn by a crash, and is discarded. But
// if a later batch recorded it as durable, Trim reports the journal as damaged. Each batch also records where the
// previous segment ended. Trim drops any batches beyond that point, because an earlier recovery has already discarded
// them.
func Trim(segments []Segment) error {
	for i := range segments {
		s := &segments[i]
		for _, later := range segments[i:] {
			if later.claimed.Segment == s.ID && later.claimed.Offset > s.End {
				return &Error{FileName(s.ID), s.End, "the data at this offset is invalid, but a later batch shows that it had been synced"}
			}
		}
		if i == 0 || len(s.Chain) == 0 {
			continue
		}
		if err := trimEarlier(segments[:i], s.Chain[0].Before); err != nil {
			return err
		}
	}
	return nil
}

// trimEarlier truncates the earlier segments at the position end, which is Header.Before of the following segment's
// first batch.
func trimEarlier(earlier []Segment, end Place) error {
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
