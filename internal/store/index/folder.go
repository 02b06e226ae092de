package index

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"github.com/estorajed/estorajed/internal/store/vfs"
)

// Dir is the folder of the index in the data directory. A run is named FROM-TO, after the journal segments that it
// covers; TO is exclusive. A file that ends in tempSuffix is unfinished. The index leaves all other names alone.
const (
	Dir        = "index"
	tempSuffix = ".tmp"
)

// Errors of Folder.Load.
var (
	ErrMissing  = errors.New("there is no index yet")
	ErrOutdated = errors.New("the index does not match the checkpoint, as after a downgrade or an interrupted build")
)

// A Folder reads and writes the files of one store's index.
type Folder struct {
	FS   vfs.FS
	Salt uint32
}

func runName(from, to uint64) string { return fmt.Sprintf("%016x-%016x", from, to) }

func parseRunName(name string) (from, to uint64, ok bool) {
	left, right, _ := strings.Cut(name, "-")
	from, _ = strconv.ParseUint(left, 16, 64)
	to, _ = strconv.ParseUint(right, 16, 64)
	return from, to, name == runName(from, to)
}

// Load opens the chain of runs from segment 0 to the checkpoint, and removes all other runs. A merge has replaced
// those, or the journal still holds their entries. Load verifies only the footers; a reader verifies each block.
func (f Folder) Load(checkpoint Checkpoint) (Runs, error) {
	names, err := f.list()
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(names) == 0 {
		return nil, ErrMissing
	}
	if err != nil {
		return nil, err
	}
	runs, err := f.openChain(names, checkpoint)
	if err == nil {
		err = f.FS.SyncDir(Dir) // a killed process may have left a merged run's name unsynced
	}
	if err == nil {
		err = f.remove(slices.DeleteFunc(names, func(name string) bool {
			return slices.ContainsFunc(runs, func(r *Run) bool { return r.name == Dir+"/"+name })
		}))
	}
	if err != nil {
		runs.Release()
		return nil, err
	}
	return runs, nil
}

// openChain prefers the longest run at each link. After an error, it returns the runs that it has opened.
func (f Folder) openChain(names []string, checkpoint Checkpoint) (runs Runs, err error) {
	ends := make(map[uint64]uint64)
	for _, name := range names {
		if from, to, ok := parseRunName(name); ok && to <= checkpoint.Segment {
			ends[from] = max(ends[from], to)
		}
	}
	var reached Checkpoint
	for ends[reached.Segment] > reached.Segment {
		r, err := f.open(reached.Segment, ends[reached.Segment])
		if err != nil {
			return runs, err
		}
		runs, reached = append(runs, r), r.To
	}
	if reached != checkpoint {
		return runs, ErrOutdated
	}
	return runs, nil
}

func (f Folder) open(from, to uint64) (*Run, error) {
	name := Dir + "/" + runName(from, to)
	file, err := f.FS.Open(name)
	if err != nil {
		return nil, err
	}
	r := newRun(name, file, f.Salt)
	if err = r.readFooter(); err == nil && (r.From != from || r.To.Segment != to) {
		err = errors.New("its name does not match its contents")
	}
	if err != nil {
		r.Release()
		return nil, r.damaged(err)
	}
	return r, nil
}

// Reset durably removes all files of the index. It creates the folder if that is missing.
func (f Folder) Reset() error {
	names, err := f.list()
	if errors.Is(err, fs.ErrNotExist) {
		if err := f.FS.Mkdir(Dir); err != nil {
			return err
		}
		return f.FS.SyncDir(".")
	}
	if err == nil {
		err = f.remove(names)
	}
	if err != nil {
		return err
	}
	return f.FS.SyncDir(Dir)
}

// list returns the names of the runs, finished or not.
func (f Folder) list() ([]string, error) {
	names, err := f.FS.List(Dir)
	return slices.DeleteFunc(names, func(name string) bool {
		_, _, ok := parseRunName(strings.TrimSuffix(name, tempSuffix))
		return !ok
	}), err
}

func (f Folder) remove(names []string) error {
	for _, name := range names {
		if err := f.FS.Remove(Dir + "/" + name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// Delete releases runs and removes their files. If a removal fails, the next Load or Reset repeats it.
func (f Folder) Delete(runs Runs) {
	for _, r := range runs {
		_ = f.FS.Remove(r.name)
		r.Release()
	}
}

// Write durably writes a view as one run. It calls pace now and then, and stops if that returns an error. A run that
// starts at segment 0 leaves out the entries of removed records, because no older run remains for them to hide.
func (f Folder) Write(meta Meta, v View, pace func() error) (*Run, error) {
	name := runName(meta.From, meta.To.Segment)
	r, err := f.writeTemp(name, meta, v, pace)
	if err != nil {
		return nil, err
	}
	if err = r.file.Sync(); err == nil {
		err = f.FS.Rename(r.name, Dir+"/"+name)
	}
	if err != nil {
		f.Delete(Runs{r})
		return nil, err
	}
	r.name = Dir + "/" + name
	if err := f.FS.SyncDir(Dir); err != nil {
		r.Release() // the file stays: it is complete, and may already be durable
		return nil, err
	}
	return r, nil
}

// writeTemp writes a run under a temporary name, without a sync.
func (f Folder) writeTemp(name string, meta Meta, v View, pace func() error) (*Run, error) {
	if err := f.remove([]string{name + tempSuffix}); err != nil {
		return nil, err
	}
	name = Dir + "/" + name + tempSuffix
	file, err := f.FS.Create(name)
	if err != nil {
		return nil, err
	}
	r, w := newRun(name, file, f.Salt), newRunWriter(io.NewOffsetWriter(file, 0), f.Salt)
	err = v.walk(meta.From > 0, pace, func(m *merger) error { return w.add(m.key, m.value) })
	if err == nil {
		r.footer, r.size, err = w.finish(meta)
	}
	if err != nil {
		f.Delete(Runs{r})
		return nil, err
	}
	return r, nil
}
