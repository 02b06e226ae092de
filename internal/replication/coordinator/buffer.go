package coordinator

import "sync"

const (
	chunkSize      = 64 << 10 // bytes read at once
	windowChunks   = 4        // chunks that each buffer may hold, and by which the fastest majority may lag
	spareChunksMax = 256      // further chunks, for all buffers of a node together
)

type chunk [chunkSize]byte

var chunks = sync.Pool{New: func() any { return new(chunk) }}

// A buffer holds the part of a body that some replica has yet to read. The newest chunks are in memory. When the node
// has no spare chunks left, older ones spill into a scratch file. The mutex of the spread guards the buffer.
type buffer struct {
	chunks     []*chunk // all are full, except the body's last
	start, end int64    // offsets in the body of the bytes in chunks
	spare      chan struct{}
	borrowed   int     // slots of spare
	file       Scratch // has the needed bytes below start, at their own offsets
	fileFailed bool
}

func (b *buffer) add(c *chunk, n int) {
	b.chunks, b.end = append(b.chunks, c), b.end+int64(n)
}

func (b *buffer) hasRoom() bool { return len(b.chunks) < windowChunks+b.borrowed }

// borrow makes room for one more chunk, if the node has one to spare.
func (b *buffer) borrow() bool {
	select {
	case b.spare <- struct{}{}:
		b.borrowed++
		return true
	default:
		return false
	}
}

// spill moves the oldest chunk to the file, and reports whether it could. It takes mu only for the last step, so that
// readers do not wait for the disk. That is safe, because only the pump changes the buffer while the body is read.
func (b *buffer) spill(mu *sync.Mutex, create func() (Scratch, error)) bool {
	if b.fileFailed {
		return false
	}
	file, err := b.file, error(nil)
	if file == nil {
		file, err = create()
	}
	if err == nil {
		_, err = file.WriteAt(b.chunks[0][:], b.start)
	}
	mu.Lock()
	defer mu.Unlock()
	if b.file == nil {
		b.file = file
	}
	if b.fileFailed = err != nil; !b.fileFailed {
		b.freeOldest()
	}
	return !b.fileFailed
}

// freeBelow frees the chunks that end at or below the offset, and returns the spare room.
func (b *buffer) freeBelow(offset int64) {
	for len(b.chunks) > 0 && min(b.start+chunkSize, b.end) <= offset {
		b.freeOldest()
	}
	for ; b.borrowed > max(len(b.chunks)-windowChunks, 0); b.borrowed-- {
		<-b.spare
	}
}

func (b *buffer) freeOldest() {
	chunks.Put(b.chunks[0])
	b.chunks[0] = nil
	b.chunks, b.start = b.chunks[1:], min(b.start+chunkSize, b.end)
}

// copyAt copies bytes from one chunk in memory. The offset must lie between start and end.
func (b *buffer) copyAt(p []byte, offset int64) int {
	c := b.chunks[(offset-b.start)/chunkSize]
	return copy(p[:min(int64(len(p)), b.end-offset)], c[offset%chunkSize:])
}
