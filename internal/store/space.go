package store

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/vfs"
)

// The reserve is the disk space that stays free for deletes, checkpoints and pending key file writes. It is 5% of the
// disk (at most reserveBytesMax), plus the size of one journal segment. Inodes are reserved too. A partition's folder
// takes an inode, but is not created until the first key is written. So if inodes are scarce, the reserve also includes
// one inode for each folder that is yet to be created.
const (
	reserveDivisor   = 20
	reserveBytesMax  = 1 << 30
	reserveInodesMax = 10_000
	fileOverhead     = 4 << 10 // bytes that a file takes besides its contents
)

// space tracks the free space of the disk. It queries the file system only occasionally (see space.refresh). Between
// queries, it deducts the store's own writes from a budget.
type space struct {
	fs            vfs.FS
	segmentSize   int64 // size of a journal segment, in bytes
	partitions    int
	pendingWrites func() (byteBudget, files int64)

	mu          sync.Mutex
	usage       Usage
	byteBudget  int64 // bytes that may be written before the next query
	inodeBudget int64 // files that may be created before the next query
	full        bool  // the last query found no room for a small file outside the reserve
	refused     int64 // see Status.RefusedBytes

	refusals atomic.Int64 // writes that did not fit
}

func newSpace(fs vfs.FS, segmentSize int64, partitions int, pendingWrites func() (bytes, files int64)) (*space, error) {
	sp := &space{fs: fs, segmentSize: segmentSize, partitions: partitions, pendingWrites: pendingWrites}
	return sp, sp.refresh()
}

// refresh asks the file system for its free space.
func (sp *space) refresh() error {
	fsUsage, err := sp.fs.Usage()
	if err != nil {
		return fmt.Errorf("free space: %w", err)
	}
	u := Usage{Usage: fsUsage}
	bytes, files := sp.pendingWrites()
	u.Free -= bytes + files*fileOverhead
	u.FreeInodes -= files
	u.ReserveBytes = min(u.Size/reserveDivisor, reserveBytesMax) + sp.segmentSize
	u.ReserveInodes = min(u.Inodes/reserveDivisor, reserveInodesMax)
	if u.Inodes > 0 && u.FreeInodes < u.ReserveInodes+int64(sp.partitions) {
		folders, err := listPartitionFolders(sp.fs)
		if err != nil {
			return fmt.Errorf("free space: %w", err)
		}
		u.ReserveInodes += int64(max(0, sp.partitions-len(folders)))
	}
	sp.mu.Lock()
	defer sp.mu.Unlock()
	sp.usage = u
	// Budget only a quarter of the available space, because other programs may use the disk too. Using up the budget
	// forces a new query. The store thus notices the other programs' writes before it spends the other three quarters.
	sp.byteBudget = (u.Free - u.ReserveBytes) / 4
	sp.inodeBudget = (u.FreeInodes - u.ReserveInodes) / 4
	if u.Inodes == 0 {
		sp.inodeBudget = 1 << 30
	}
	sp.full = u.checkFits(fileOverhead, 1) != nil
	if u.checkFits(sp.refused+fileOverhead, 1) == nil {
		sp.refused = 0
	}
	return nil
}

// The reserve method claims space for the given number of bytes and new files. It fails if the disk is full.
func (sp *space) reserve(bytes, files int64) error {
	bytes += files * fileOverhead
	if sp.trySpend(bytes, files) {
		return nil
	}
	if err := sp.refresh(); err != nil {
		return err
	}
	if sp.trySpend(bytes, files) {
		return nil
	}
	return sp.decide(bytes, files)
}

// decide is the last check of a write, after a fresh query. It counts a refusal.
func (sp *space) decide(bytes, files int64) error {
	err := sp.check(bytes, files)
	if err != nil {
		sp.refusals.Add(1)
	}
	return err
}

func (sp *space) trySpend(bytes, files int64) bool {
	sp.mu.Lock()
	defer sp.mu.Unlock()
	if sp.byteBudget < bytes || files > 0 && sp.inodeBudget < files {
		return false
	}
	sp.byteBudget -= bytes
	sp.inodeBudget -= files
	return true
}

// checkFileFits returns an error if a file of the given size would not fit.
func (sp *space) checkFileFits(size int64) error {
	if sp.check(size+fileOverhead, 1) == nil {
		return nil
	}
	if err := sp.refresh(); err != nil {
		return err
	}
	return sp.noteRefusal(size, sp.decide(size+fileOverhead, 1))
}

// noteRefusal remembers the length of a value that err has refused for lack of room. It returns err.
func (sp *space) noteRefusal(length int64, err error) error {
	if errors.Is(err, register.ErrFull) {
		sp.mu.Lock()
		defer sp.mu.Unlock()
		if sp.refused == 0 || length < sp.refused {
			sp.refused = length
		}
	}
	return err
}

func (sp *space) refusedBytes() int64 {
	sp.mu.Lock()
	defer sp.mu.Unlock()
	return sp.refused
}

// check returns an error if the bytes and files would cut into the reserve. It uses the result of the last query.
func (sp *space) check(bytes, files int64) error {
	sp.mu.Lock()
	u := sp.usage
	sp.mu.Unlock()
	return u.checkFits(bytes, files)
}

// checkFits returns an error if the given bytes and new files would not fit.
func (u *Usage) checkFits(bytes, files int64) error {
	if u.Free-u.ReserveBytes < bytes {
		return fmt.Errorf("%w: %d bytes are free, %d of them kept in reserve", register.ErrFull, u.Free, u.ReserveBytes)
	}
	if files > 0 && u.Inodes > 0 && u.FreeInodes-u.ReserveInodes < files {
		return fmt.Errorf("%w: %d inodes are free, %d of them kept in reserve", register.ErrFull, u.FreeInodes, u.ReserveInodes)
	}
	return nil
}

func (sp *space) lastUsage() (Usage, bool) {
	sp.mu.Lock()
	defer sp.mu.Unlock()
	return sp.usage, sp.full
}
