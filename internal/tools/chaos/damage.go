package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store"
	"github.com/estorajed/estorajed/internal/store/disk"
)

// maxDamagedPerStep limits how many files one step damages.
const maxDamagedPerStep = 12

// A keyFile describes a key's file that passed verification.
type keyFile struct {
	name   string // relative to the data directory
	key    key.Key
	ballot register.Stamp
}

// keepDamageAtOneNode makes sure that only one node has damaged files at a time. While a node has unrepaired damage,
// the faults filesDamaged and diskLost are redirected to that node.
//
// Damage at two nodes could make keys unavailable, even if no key is damaged at both. A node detects missing files with
// one hash per group of keys, called a leaf. If one file is missing, all the node's copies in that leaf are untrusted.
// If that happens to the same leaf at two nodes, its keys have only one trusted copy of three and cannot be served.
func (t *targets) keepDamageAtOneNode(ctx context.Context, st step) step {
	for i, f := range st.faults {
		if last := t.damage.lastNode; (f.kind == filesDamaged || f.kind == diskLost) && last != noNode && f.nodes[0] != last && t.checkAllRepaired(ctx) != nil {
			st.faults[i].nodes = []int{last}
		}
	}
	return st
}

// damageFiles damages some files of a node. It picks a file only if two other nodes hold the same record, so that a
// majority keeps every acknowledged write. Half of the time, it kills the node first.
func (t *targets) damageFiles(m *member, rng *rand.Rand) error {
	if rng.IntN(2) == 0 {
		m.Kill()
	}
	intact, _, err := examineAll(m.DataPath)
	if err != nil {
		return err
	}
	rng.Shuffle(len(intact), func(i, j int) { intact[i], intact[j] = intact[j], intact[i] })
	count := 0
	for _, f := range intact {
		if count == maxDamagedPerStep {
			break
		}
		if t.damage.undetectedElsewhere(m.index, f.name) || t.countOtherCopies(m, f) < 2 {
			continue
		}
		desc, err := damageFile(filepath.Join(m.DataPath, f.name), rng)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.EOF) { // the node has replaced the file meanwhile
			continue
		}
		if err != nil {
			return err
		}
		t.damage.add(m.index, f, desc, time.Now())
		count++
	}
	t.logf("        %d files of %s were damaged", count, m)
	return nil
}

// countOtherCopies returns how many nodes other than m hold a record of f.key with ballot f.ballot.
func (t *targets) countOtherCopies(m *member, f keyFile) (n int) {
	for _, other := range t.members {
		if other == m {
			continue
		}
		names, err := filesOfKey(other.DataPath, f.name)
		if err != nil {
			continue
		}
		for _, name := range names {
			if got, err := examine(other.DataPath, name); err == nil && got.ballot == f.ballot {
				n++
			}
		}
	}
	return n
}

// filesOfKey returns all value and tombstone files of one key in a data directory. fileName identifies the key: it is
// the name of one of the key's files, on any node.
func filesOfKey(dataPath, fileName string) (names []string, err error) {
	// The name of a partition's folder ends in ".g" and a generation number. Match any generation, because the numbers
	// differ between nodes.
	for _, folder := range []string{partitionOf(fileName) + ".g*", partitionOf(fileName) + ".g*/deleted"} {
		paths, err := filepath.Glob(filepath.Join(dataPath, folder, filepath.Base(fileName)))
		if err != nil {
			return nil, err
		}
		for _, path := range paths {
			rel, err := filepath.Rel(dataPath, path)
			if err != nil {
				return nil, err
			}
			names = append(names, rel)
		}
	}
	return names, nil
}

// partitionOf returns the folder of a key file's partition, without the generation suffix (".g" and a number).
func partitionOf(name string) string {
	partition, _, _ := strings.Cut(name, ".g")
	return partition
}

// damageFile damages a file in place, as a faulty disk would.
func damageFile(path string, rng *rand.Rand) (desc string, err error) {
	info, err := os.Stat(path)
	if err != nil {
		return "", err
	}
	offset := rng.Int64N(info.Size())
	switch rng.IntN(4) {
	case 0:
		return "deleted", os.Remove(path)
	case 1:
		return fmt.Sprintf("cut to %d of %d bytes", offset, info.Size()), os.Truncate(path, offset)
	case 2:
		return "emptied", os.Truncate(path, 0)
	}
	desc, err = flipBit(path, offset, rng)
	return fmt.Sprintf("%s in a file of %d bytes", desc, info.Size()), err
}

// flipBit flips one bit of a file.
func flipBit(path string, offset int64, rng *rand.Rand) (desc string, err error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return "", err
	}
	defer f.Close()
	var b [1]byte
	if _, err := f.ReadAt(b[:], offset); err != nil {
		return "", err
	}
	b[0] ^= 1 << rng.IntN(8)
	_, err = f.WriteAt(b[:], offset)
	return fmt.Sprintf("a bit of byte %d flipped", offset), err
}

// examineAll verifies all key files of a data directory. It returns the intact files, and an error for each damaged
// one. It skips files that are deleted during the scan.
func examineAll(dataPath string) (intact []keyFile, bad map[string]error, err error) {
	bad = map[string]error{}
	fsys, err := disk.Open(dataPath)
	if err != nil {
		return nil, nil, err
	}
	defer fsys.Close()
	err = filepath.WalkDir(filepath.Join(dataPath, "keys"), func(path string, e fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil || e.IsDir() || strings.HasPrefix(e.Name(), "t") { // "t" marks a file that is still being written
			return err
		}
		name, err := filepath.Rel(dataPath, path)
		if err != nil {
			return err
		}
		k, rec, err := store.VerifyKeyFile(fsys, name)
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			bad[name] = err
		default:
			intact = append(intact, keyFile{name, k, rec.Ballot})
		}
		return nil
	})
	return intact, bad, err
}

func examine(dataPath, name string) (keyFile, error) {
	fsys, err := disk.Open(dataPath)
	if err != nil {
		return keyFile{}, err
	}
	defer fsys.Close()
	k, rec, err := store.VerifyKeyFile(fsys, name)
	return keyFile{name, k, rec.Ballot}, err
}
