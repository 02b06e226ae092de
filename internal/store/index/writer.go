package index

import (
	"bufio"
	"encoding/binary"
	"io"
)

const writeBufferBytes = 32 << 10

// A runWriter encodes a run. After a failed write, all later writes fail, too.
type runWriter struct {
	out     *bufio.Writer
	salt    uint32
	offset  int64
	entries int64
	levels  []*blockWriter // the unfinished block of each level, from the bottom
	err     error
}

func newRunWriter(out io.Writer, salt uint32) *runWriter {
	return &runWriter{out: bufio.NewWriterSize(out, writeBufferBytes), salt: salt}
}

// add appends an encoded entry. Keys must ascend.
func (w *runWriter) add(key, value []byte) error {
	w.entries++
	w.addAt(0, key, value)
	return w.err
}

func (w *runWriter) addAt(level int, key, value []byte) {
	if level == len(w.levels) {
		w.levels = append(w.levels, &blockWriter{})
	}
	if len(w.levels[level].buf) >= blockBytes {
		w.endBlock(level)
	}
	w.levels[level].add(key, value)
}

// endBlock writes the block of a level, and enters it into its parent.
func (w *runWriter) endBlock(level int) {
	b := w.levels[level]
	w.addAt(level+1, b.lastKey, w.write(b.buf).append(nil))
	b.buf = b.buf[:0]
}

// write writes b and its checksum.
func (w *runWriter) write(b []byte) extent {
	b = binary.LittleEndian.AppendUint32(b, checksum(w.salt, w.offset, b))
	e := extent{w.offset, int64(len(b))}
	w.offset += e.size
	_, w.err = w.out.Write(b)
	return e
}

// finish writes the unfinished blocks and the footer. It returns the footer and the run's size.
func (w *runWriter) finish(meta Meta) (footer, int64, error) {
	for level := 0; level < len(w.levels)-1; level++ { // endBlock may add a level
		w.endBlock(level)
	}
	f := footer{Meta: meta, entries: w.entries, levels: len(w.levels)}
	if f.levels > 0 {
		f.root = w.write(w.levels[f.levels-1].buf)
	}
	size := w.write(f.append(nil)).size
	_, _ = w.out.Write(append(binary.LittleEndian.AppendUint32(nil, uint32(size)), magic...))
	return f, w.offset + int64(trailerSize), w.out.Flush()
}
