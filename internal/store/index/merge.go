package index

const (
	mergeRunsMin = 4  // fewer runs are merged only to drop dead entries
	sortFanIn    = 16 // temporary runs that a Sorter merges at once
)

// NextMerge returns the runs to merge next, or nil. They are the newest ones, and take at most room bytes. live is the
// number of records in the store.
//
// A merge starts at the oldest run that is no larger than all newer ones together. So an entry's run at least doubles
// when it is rewritten, and the number of runs grows with the logarithm of the index's size.
func (runs Runs) NextMerge(live, room int64) Runs {
	entries, bytes := runs.Size()
	if len(runs) > 1 && runs[0].From == 0 && entries > 2*live && bytes <= room {
		return runs
	}
	for ; len(runs) >= mergeRunsMin; runs = runs[1:] {
		newer := bytes - runs[0].size
		if runs[0].size <= newer && bytes <= room {
			return runs
		}
		bytes = newer
	}
	return nil
}

// A Sorter turns entries in any order into the oldest run of an index. It is an external merge sort, so its memory is
// bounded. Of two entries for one key, the later wins. A method that has failed may be called again.
type Sorter struct {
	Folder     Folder
	Discarded  func(part int, gen uint32) bool // see View
	TableBytes int64                           // memory for entries, above which Spill writes them to the disk
	Reserve    func(bytes int64) error         // returns an error if the disk has no room for a file

	table  *Table
	runs   Runs  // temporary
	depths []int // for each run, the number of merges that its entries went through
	serial uint64
}

// Add adds an entry. Call Spill now and then.
func (s *Sorter) Add(e *Entry) {
	if s.table == nil {
		s.table = &Table{}
	}
	s.table.Add(e)
}

// Spill moves the entries to a temporary run if they take too much memory.
func (s *Sorter) Spill(pace func() error) error {
	if s.table == nil || s.table.Bytes() < s.TableBytes {
		return nil
	}
	// Runs of equal depth join the new one as soon as they are enough, like the carry of a counter.
	first, depth := len(s.runs), 0
	for first >= sortFanIn-1 && s.depths[first-(sortFanIn-1)] == depth {
		first, depth = first-(sortFanIn-1), depth+1
	}
	v, err := s.view(first)
	if err != nil {
		return err
	}
	s.serial++ // the run does not start at 0, so it keeps the entries of removed records; no finished run ends at 0
	r, err := s.Folder.writeTemp(runName(s.serial, 0), Meta{From: s.serial}, v, pace)
	if err != nil {
		return err
	}
	s.Folder.Delete(s.runs[first:])
	s.table, s.runs, s.depths = nil, append(s.runs[:first], r), append(s.depths[:first], depth)
	return nil
}

// Finish writes all entries as one run.
func (s *Sorter) Finish(meta Meta, pace func() error) (*Run, error) {
	v, err := s.view(0)
	if err != nil {
		return nil, err
	}
	return s.Folder.Write(meta, v, pace)
}

// view returns the table and the runs from the given one on, if the disk has room for a copy of them.
func (s *Sorter) view(first int) (View, error) {
	v := View{Runs: s.runs[first:], Discarded: s.Discarded}
	_, bytes := v.Runs.Size()
	if s.table != nil {
		v.Tables, bytes = []Sorted{s.table.Snapshot().Sort()}, bytes+s.table.Bytes()
	}
	return v, s.Reserve(bytes)
}

// Close removes the temporary runs.
func (s *Sorter) Close() {
	s.Folder.Delete(s.runs)
	s.table, s.runs, s.depths = nil, nil, nil
}
