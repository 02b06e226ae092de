package archive

import (
	"bufio"
	"encoding/gob"
	"io"
	"math"
	"os"
	"slices"
	"strings"
)

const (
	runRecords = 16 << 10 // records that a sorter keeps in memory
	mergeRuns  = 16       // so many runs of one level are merged into one of the next
)

// A sorter is an external merge sort. It is stable: records with equal names keep the order in which they were added.
type sorter[T any] struct {
	name     func(*T) string
	capacity int
	records  []T
	runs     []run // oldest first; their levels do not rise
}

// A run is a temporary file of sorted records.
type run struct {
	file  *os.File
	level int
}

func newSorter[T any](name func(*T) string) *sorter[T] {
	return &sorter[T]{name: name, capacity: runRecords}
}

func (s *sorter[T]) add(record T) error {
	if s.records = append(s.records, record); len(s.records) < s.capacity {
		return nil
	}
	// The records in memory become a run, together with the runs of each level that they would fill.
	from, level := len(s.runs), 0
	for from >= mergeRuns-1 && s.runs[from-(mergeRuns-1)].level == level {
		from, level = from-(mergeRuns-1), level+1
	}
	file, err := newTempFile()
	if err != nil {
		return err
	}
	out := bufio.NewWriter(tempWriter{file})
	encoder := gob.NewEncoder(out)
	if err = s.merge(s.runs[from:]).each(func(r *T) error { return encoder.Encode(r) }); err == nil {
		err = out.Flush()
	}
	for _, merged := range s.runs[from:] {
		merged.file.Close()
	}
	s.runs, s.records = append(s.runs[:from], run{file, level}), s.records[:0]
	return err
}

// sorted returns a cursor over all records. Nothing may be added after that.
func (s *sorter[T]) sorted() *cursor[T] { return s.merge(s.runs) }

func (s *sorter[T]) close() {
	for _, r := range s.runs {
		r.file.Close()
	}
}

// merge returns a cursor over the given runs and the records in memory.
func (s *sorter[T]) merge(runs []run) *cursor[T] {
	c := &cursor[T]{name: s.name}
	for _, r := range runs {
		decoder := gob.NewDecoder(io.NewSectionReader(r.file, 0, math.MaxInt64))
		c.sources = append(c.sources, func() (*T, error) {
			record := new(T)
			if err := decoder.Decode(record); err == io.EOF {
				return nil, nil
			} else if err != nil {
				return nil, tempError(err)
			}
			return record, nil
		})
	}
	order := make([]*T, len(s.records))
	for i := range order {
		order[i] = &s.records[i]
	}
	slices.SortStableFunc(order, func(a, b *T) int { return strings.Compare(s.name(a), s.name(b)) })
	c.sources = append(c.sources, func() (record *T, _ error) {
		if len(order) > 0 {
			record, order = order[0], order[1:]
		}
		return record, nil
	})
	return c
}

// A cursor merges sorted sources.
type cursor[T any] struct {
	name    func(*T) string
	sources []func() (*T, error) // each returns nil at its end
	heads   []*T                 // the next record of each source
}

// next returns the next record, or nil at the end.
func (c *cursor[T]) next() (record *T, err error) {
	for len(c.heads) < len(c.sources) {
		head, err := c.sources[len(c.heads)]()
		if err != nil {
			return nil, err
		}
		c.heads = append(c.heads, head)
	}
	least := -1
	for i, head := range c.heads {
		if head != nil && (least < 0 || c.name(head) < c.name(record)) {
			least, record = i, head
		}
	}
	if least >= 0 {
		c.heads[least], err = c.sources[least]()
	}
	return record, err
}

func (c *cursor[T]) each(visit func(*T) error) error {
	for {
		record, err := c.next()
		if record == nil || err != nil {
			return err
		}
		if err := visit(record); err != nil {
			return err
		}
	}
}
