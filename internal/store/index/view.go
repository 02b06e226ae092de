package index

import (
	"bytes"
	"fmt"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

const (
	skippedMax   = 16 << 10 // removed and discarded entries after which a Scan ends
	paceInterval = 1 << 10  // entries between two calls of a pace function
)

// A View reads runs and tables as one sorted sequence. For each key, the newest source wins, whatever the ballots are.
type View struct {
	Runs   Runs
	Tables []Sorted // oldest first; newer than all runs
	// Discarded reports whether a generation of a partition has ended. The view skips the entries of such generations.
	Discarded func(part int, gen uint32) bool
}

// Scan answers a request, whose limit must be positive. It leaves Scan.Suspect to the caller.
func (v View) Scan(r inventory.ScanRequest) (inventory.Scan, error) {
	var scan inventory.Scan
	var size, skipped int
	m, prefix := v.merge(max(r.From, r.Prefix)), []byte(r.Prefix)
	for m.valid() && bytes.HasPrefix(m.key, prefix) {
		if len(scan.Entries) >= r.Limit || size >= inventory.ScanBytesMax || skipped >= skippedMax {
			scan.End = string(m.key)
			break
		}
		if m.entry.Kind == register.None || v.Discarded(m.entry.Part, m.entry.Gen) {
			skipped++
			m.next()
			continue
		}
		e := m.current().Summary
		scan.Entries, size = append(scan.Entries, e), size+len(e.Key)+len(e.Type)
		folder := inventory.Folder(string(e.Key), r.Prefix, r.Delimiter)
		if folder == "" || e.Kind != register.Data || e.Ballot.IsZero() {
			m.next()
			continue
		}
		end := inventory.PrefixEnd(folder)
		if end == "" {
			break
		}
		m.seek([]byte(end))
	}
	if m.err != nil {
		return inventory.Scan{}, m.err
	}
	return scan, nil
}

// Each yields the entry of every record. It calls pace now and then, and stops if that returns an error.
func (v View) Each(pace func() error, yield func(e *Entry)) error {
	return v.walk(false, pace, func(m *merger) error {
		yield(m.current())
		return nil
	})
}

func (v View) walk(withRemoved bool, pace func() error, yield func(m *merger) error) error {
	m := v.merge("")
	for n := 1; m.valid(); n++ {
		if (withRemoved || m.entry.Kind != register.None) && !v.Discarded(m.entry.Part, m.entry.Gen) {
			if err := yield(m); err != nil {
				return err
			}
		}
		if n%paceInterval == 0 {
			if err := pace(); err != nil {
				return err
			}
		}
		m.next()
	}
	return m.err
}

// A cursor moves forward through one source. Its methods return the key and the encoded entry at the new position, or a
// nil key at the end. Both stay valid until the next call. The first call must be seek.
type cursor interface {
	seek(target []byte) (key, value []byte, err error) // moves to the first key that is not below target
	next() (key, value []byte, err error)
}

// A source is a cursor and its position.
type source struct {
	cursor
	key, value []byte
}

// A merger moves through several sources at once. They are few, so it compares them all instead of keeping a heap.
type merger struct {
	sources []source // oldest first
	err     error

	key, value []byte // the current entry; the key is empty at the end
	entry      Entry  // decoded from value, without Key and Type
	mediaType  []byte
}

// merge returns a merger at the first key that is not below from.
func (v View) merge(from string) *merger {
	m := &merger{sources: make([]source, 0, len(v.Runs)+len(v.Tables))}
	for _, r := range v.Runs {
		m.sources = append(m.sources, source{cursor: r.cursor()})
	}
	for _, t := range v.Tables {
		m.sources = append(m.sources, source{cursor: new(tableCursor(t))})
	}
	for i := range m.sources {
		if s := &m.sources[i]; m.err == nil {
			s.key, s.value, m.err = s.seek([]byte(from))
		}
	}
	m.choose()
	return m
}

func (m *merger) valid() bool { return m.err == nil && len(m.key) > 0 }

// current returns the whole current entry. It is valid until the merger moves.
func (m *merger) current() *Entry {
	m.entry.Key = key.Key(m.key)
	if m.entry.Type != string(m.mediaType) { // neighbours mostly share their type
		m.entry.Type = string(m.mediaType)
	}
	return &m.entry
}

func (m *merger) next() {
	for i := range m.sources {
		if s := &m.sources[i]; m.err == nil && bytes.Equal(s.key, m.key) {
			s.key, s.value, m.err = s.next()
		}
	}
	m.choose()
}

func (m *merger) seek(target []byte) {
	for i := range m.sources {
		if s := &m.sources[i]; m.err == nil && s.key != nil && bytes.Compare(s.key, target) < 0 {
			s.key, s.value, m.err = s.seek(target)
		}
	}
	m.choose()
}

// choose makes the newest entry of the lowest key the current one.
func (m *merger) choose() {
	var lowest *source
	for i := range m.sources {
		if s := &m.sources[i]; s.key != nil && (lowest == nil || bytes.Compare(s.key, lowest.key) <= 0) {
			lowest = s
		}
	}
	if m.key = m.key[:0]; lowest == nil || m.err != nil {
		return
	}
	m.key, m.value = append(m.key, lowest.key...), lowest.value
	if m.mediaType, m.err = m.entry.decode(m.value); m.err != nil {
		m.err = fmt.Errorf("%w: %w", ErrDamaged, m.err)
	}
}
