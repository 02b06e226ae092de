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

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// A node with a damaged journal must not start as if nothing had happened, because acknowledged writes may be lost.
//
// The journal is written in batches. Damage to the last batch looks like a write torn by a power cut, so the node drops
// that batch. The other nodes detect the loss, because they remember how far the node's journal had advanced.
//
// A flipped bit can also be harmless: it may lie in the padding after an entry, or in a segment that a checkpoint has
// made obsolete.

// A journalDamage records how this tool last damaged a journal, and how nodes have reacted to such damage.
type journalDamage struct {
	desc            string // describes the most recent damage
	refused, served int    // starts with a damaged journal, by outcome
}

// damageJournal kills a node and flips a bit of its journal. Half of the time, the bit is in the last batch.
//
// damageJournal first makes a backup, which is restored if the node refuses to start. The backup covers the whole data
// directory, because even a refused start can change files outside the journal. For example, a starting node drops its
// damaged last batch and deletes that batch's value files. Only afterwards do the other nodes tell it not to serve.
func (t *targets) damageJournal(ctx context.Context, m *member, rng *rand.Rand) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	if err := poll.Await(ctx, func() error { _, err := writtenSegments(m.DataPath); return err }); err != nil {
		return err
	}
	m.Kill()
	if err := runCommand("cp", "-a", "--sparse=always", m.DataPath, m.siblingPath("kept")); err != nil {
		return err
	}
	segs, err := writtenSegments(m.DataPath)
	if err != nil {
		return err
	}
	seg, minOffset := segs[rng.IntN(len(segs))], int64(0)
	if rng.IntN(2) == 0 {
		seg = segs[len(segs)-1]
		minOffset = (seg.written - 1) / sectorSize * sectorSize
	}
	desc, err := flipBit(filepath.Join(m.DataPath, seg.name), minOffset+rng.Int64N(seg.written-minOffset), rng)
	if err != nil {
		return err
	}
	t.journal.desc = fmt.Sprintf("%s (within the %d bytes written to %s)", desc, seg.written, seg.name)
	return nil
}

// sectorSize is the sector size in bytes. Batches are padded to whole sectors, so the last written sector belongs to
// the last batch.
const sectorSize = 512

// startWithDamagedJournal starts a node whose journal is damaged. If the node refuses to serve, it is restarted from
// the backup of its directory.
func (t *targets) startWithDamagedJournal(ctx context.Context, m *member) error {
	ctx, cancel := context.WithTimeout(ctx, refuseTimeout)
	defer cancel()
	serves, err := m.startWithTamperedDir(ctx, "damaged: "+t.journal.desc)
	if err != nil {
		return err
	}
	if serves {
		t.journal.served++
		t.logf("        %s serves requests despite the journal damage: %s", m, t.journal.desc)
		return os.RemoveAll(m.siblingPath("kept"))
	}
	t.journal.refused++
	t.logf("        %s refuses to start after the journal damage: %s", m, t.journal.desc)
	return m.restoreDataDir()
}

// A segment is a file of a journal.
type segment struct {
	name    string // relative to the data directory
	written int64  // length in bytes, without the trailing zeros
}

var errEmptyJournal = errors.New("no journal segment contains data")

// writtenSegments returns the journal segments that contain data, in order. It returns errEmptyJournal if there are
// none.
func writtenSegments(dataPath string) (segs []segment, err error) {
	files, err := os.ReadDir(filepath.Join(dataPath, "journal"))
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		name := filepath.Join("journal", f.Name())
		b, err := os.ReadFile(filepath.Join(dataPath, name))
		if errors.Is(err, fs.ErrNotExist) { // the node has just deleted the segment
			continue
		}
		if err != nil {
			return nil, err
		}
		if written := len(bytes.TrimRight(b, "\x00")); written > 0 {
			segs = append(segs, segment{name, int64(written)})
		}
	}
	if len(segs) == 0 {
		return nil, errEmptyJournal
	}
	return segs, nil
}
