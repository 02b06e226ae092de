package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

// A node with a damaged journal must not start as if nothing had happened, because acknowledged writes may be lost. The
// last batch is an exception: it looks as if a power cut had torn it. But then the other nodes know that the directory
// had a newer state. And the flipped bit may not matter: behind an entry, or in a segment that a checkpoint covers.

// journalDamage records the damage to journals.
type journalDamage struct {
	what            string // the latest damage
	refused, served int    // starts with a damaged journal, by outcome
}

// damageJournal kills a node and flips a bit of its journal, half of the time in the last batch. Before the flip, it
// copies the whole directory. A node that misses its last batch removes the staged values that the batch named. Only
// later do the other nodes tell that node not to serve.
func (s *targets) damageJournal(ctx context.Context, m *member, rng *rand.Rand) error {
	ctx, cancel := context.WithTimeout(ctx, settleWithin)
	defer cancel()
	if err := harness.Await(ctx, func() error { _, err := segments(m.DataPath); return err }); err != nil {
		return err
	}
	m.Kill()
	if err := tool("cp", "-a", "--sparse=always", m.DataPath, m.aside("kept")); err != nil {
		return err
	}
	list, err := segments(m.DataPath)
	if err != nil {
		return err
	}
	at, from := list[rng.IntN(len(list))], int64(0)
	if rng.IntN(2) == 0 {
		at = list[len(list)-1]
		from = (at.written - 1) / sector * sector
	}
	what, err := flip(filepath.Join(m.DataPath, at.name), from+rng.Int64N(at.written-from), rng)
	if err != nil {
		return err
	}
	s.journal.what = fmt.Sprintf("%s of %d that are written of %s", what, at.written, at.name)
	return nil
}

// sector is the size to which batches are padded, in bytes. So the last written sector belongs to the last batch.
const sector = 512

// startDamaged starts a node whose journal is damaged. If the node refuses to serve, it gets its directory back.
func (s *targets) startDamaged(ctx context.Context, m *member) error {
	ctx, cancel := context.WithTimeout(ctx, refuseWithin)
	defer cancel()
	serves, err := m.startsWithDirectory(ctx, "damaged: "+s.journal.what)
	if err != nil {
		return err
	}
	if serves {
		s.journal.served++
		s.log("        %s serves: %s", m, s.journal.what)
		return os.RemoveAll(m.aside("kept"))
	}
	s.journal.refused++
	s.log("        %s refuses: %s", m, s.journal.what)
	return m.giveBack()
}

// A segment is a file of a journal.
type segment struct {
	name    string // below the data directory
	written int64  // bytes; only zeros follow
}

var errUnwritten = errors.New("no segment of the journal is written")

// segments returns the written segments of a data directory, in order. There is at least one, or an error.
func segments(dataPath string) (list []segment, err error) {
	files, err := os.ReadDir(filepath.Join(dataPath, "journal"))
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		name := filepath.Join("journal", f.Name())
		b, err := os.ReadFile(filepath.Join(dataPath, name))
		if errors.Is(err, fs.ErrNotExist) { // dropped meanwhile
			continue
		}
		if err != nil {
			return nil, err
		}
		if written := len(bytes.TrimRight(b, "\x00")); written > 0 {
			list = append(list, segment{name, int64(written)})
		}
	}
	if len(list) == 0 {
		return nil, errUnwritten
	}
	return list, nil
}
