package store

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/index"
)

// Scan returns entries of the index in key order. It opens no key file, and its cost depends on the size of the answer.
// Errors: inventory.ErrIndexBuilding, also if this call finds the index damaged; register.ErrStopped; a bad limit.
func (s *Store) Scan(r inventory.ScanRequest) (inventory.Scan, error) {
	if r.Limit < 1 || r.Limit > inventory.ScanEntriesMax {
		return inventory.Scan{}, fmt.Errorf("the limit of a scan is %d; it must be from 1 to %d", r.Limit, inventory.ScanEntriesMax)
	}
	var suspect, indexed []inventory.LeafID
	var unknown *index.Table
	l, view, err := s.viewIndex(func(l *liveIndex) {
		suspect = slices.AppendSeq(slices.Collect(maps.Keys(s.m.state.trust.suspects)), maps.Keys(l.unverified))
		indexed, unknown = l.indexed(&s.m.state.trust), s.m.unknownKeys()
	})
	if err != nil {
		return inventory.Scan{}, err
	}
	defer view.Runs.Release()
	if unknown != nil {
		view.Tables = append(view.Tables, unknown.Snapshot().Sort())
	}
	scan, err := view.Scan(r)
	if err != nil {
		s.loseIndex(l, err)
		return inventory.Scan{}, inventory.ErrIndexBuilding
	}
	slices.SortFunc(suspect, compareLeaves)
	scan.Suspect, scan.Indexed = slices.Compact(suspect), indexed
	return scan, nil
}

// viewIndex returns the index as it is at one moment. At that moment it calls observe, under the read lock. The caller
// must release the view's runs.
func (s *Store) viewIndex(observe func(l *liveIndex)) (*liveIndex, index.View, error) {
	s.indexSortMu.Lock()
	defer s.indexSortMu.Unlock()
	s.mu.RLock()
	l, closed, delay := s.m.index.live, s.m.index.closed, s.m.index.delay
	if l == nil || !l.complete {
		s.mu.RUnlock()
		if closed {
			return nil, index.View{}, register.ErrStopped
		}
		if errors.Is(delay, register.ErrFull) {
			return nil, index.View{}, fmt.Errorf("%w, but its disk is too full for that: free disk space", inventory.ErrIndexBuilding)
		}
		return nil, index.View{}, inventory.ErrIndexBuilding
	}
	view := index.View{Runs: l.runs, Discarded: s.isEndedGeneration}
	for _, r := range view.Runs {
		r.Retain()
	}
	var tables []index.Snapshot
	if l.frozen != nil {
		tables = append(tables, l.frozen.Snapshot())
	}
	tables = append(tables, l.table.Snapshot())
	observe(l)
	s.mu.RUnlock()
	for _, t := range tables {
		view.Tables = append(view.Tables, t.Sort())
	}
	return l, view, nil
}

// unknownKeys returns an entry without a ballot for each key whose state is unknown (see checkStateKnown). It returns
// nil unless the store has failed.
func (m *machine) unknownKeys() *index.Table {
	if m.failed == nil {
		return nil
	}
	t := &index.Table{}
	for k, s := range m.slots {
		if m.checkStateKnown(k) != nil {
			t.Add(new(index.Unknown(k, s.last.Part, m.gens[s.last.Part])))
		}
	}
	return t
}
