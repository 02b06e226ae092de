package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
)

// A damageLog records which key files this tool has damaged so far. A key file is a node's copy of one key.
type damageLog struct {
	lastNode int // the node whose files were damaged last
	files    map[fileLocation]*fileDamage
}

// noNode is the node number that means 'no node'.
const noNode = -1

// A fileLocation identifies a file on a node.
type fileLocation struct {
	node int    // zero-based index
	name string // relative to the data directory
}

// A fileDamage is the latest damage to a file.
type fileDamage struct {
	desc      string
	ballot    register.Stamp // the ballot of the record that the file held
	damagedAt time.Time
	repaired  bool
}

func newDamageLog() *damageLog {
	return &damageLog{lastNode: noNode, files: map[fileLocation]*fileDamage{}}
}

func (l *damageLog) add(node int, f keyFile, desc string, damagedAt time.Time) {
	l.lastNode = node
	l.files[fileLocation{node, f.name}] = &fileDamage{desc: desc, ballot: f.ballot, damagedAt: damagedAt}
}

// damagedOn returns a predicate that reports whether a file of the given node was damaged. Given a partition's folder
// instead of a file, the predicate reports whether any file in the folder was damaged.
func (l *damageLog) damagedOn(node int) func(name string) bool {
	return func(name string) bool {
		for loc := range l.files {
			if loc.node == node && (loc.name == name || strings.HasPrefix(loc.name, name+"/")) {
				return true
			}
		}
		return false
	}
}

// nodes returns the nodes whose files were damaged, sorted.
func (l *damageLog) nodes() []int {
	set := map[int]bool{}
	for loc := range l.files {
		set[loc.node] = true
	}
	return slices.Sorted(maps.Keys(set))
}

// maxScrubDuration is how long a scrub may take. A scrub is a node's background check of all its files.
const maxScrubDuration = 3 * time.Minute

// undetectedElsewhere reports whether any node but the given one may have undetected damage in the file's partition.
//
// Damage counts as undetected until maxScrubDuration has passed, because some damage is found only by a scrub. For
// example, a node keeps a digest for each group of keys. When this tool deletes a key file, the group's digest no
// longer matches the files. The mismatch remains even if the key is written again.
func (l *damageLog) undetectedElsewhere(node int, name string) bool {
	for loc, d := range l.files {
		if loc.node != node && partitionOf(loc.name) == partitionOf(name) && time.Since(d.damagedAt) < maxScrubDuration {
			return true
		}
	}
	return false
}

// checkAllRepaired returns an error that lists all unrepaired damage, or nil if there is none.
func (t *targets) checkAllRepaired(ctx context.Context) error {
	var errs []error
	sorted := slices.SortedFunc(maps.Keys(t.damage.files), func(a, b fileLocation) int { return cmp.Or(a.node-b.node, cmp.Compare(a.name, b.name)) })
	for _, loc := range sorted {
		d := t.damage.files[loc]
		if d.repaired {
			continue
		}
		if err := t.checkRepaired(loc, d); err != nil {
			errs = append(errs, fmt.Errorf("%s of %s is not repaired (%s): %w", loc.name, t.members[loc.node], d.desc, err))
			continue
		}
		d.repaired = true
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	for _, i := range t.damage.nodes() {
		for _, metric := range []string{"estorajed_store_damaged_files", "estorajed_store_suspect_leaves"} {
			errs = append(errs, t.members[i].checkResponse(ctx, "metrics", http.StatusOK, "\n"+metric+" 0\n"))
		}
	}
	return errors.Join(errs...)
}

const replicationFactor = 3

var errCopyMissing = errors.New("the key still exists in the cluster, but the node's copy is missing or is older than the record that was damaged")

// checkRepaired returns nil if a damaged file is considered repaired. One of these conditions must hold:
//   - The node has an intact copy of the key that is at least as new as the damaged one.
//   - No node has a file for the key any more.
//   - The partition has moved, and other nodes hold all copies.
func (t *targets) checkRepaired(loc fileLocation, d *fileDamage) error {
	path := t.members[loc.node].DataPath
	names, err := filesOfKey(path, loc.name)
	if err != nil {
		return err
	}
	intact := false
	for _, name := range names {
		got, err := examine(path, name)
		switch {
		case errors.Is(err, fs.ErrNotExist): // the node has just replaced the file
		case err != nil:
			return err
		default:
			intact = intact || !got.ballot.Less(d.ballot)
		}
	}
	if intact {
		return nil
	}
	otherHolders := 0
	for i, m := range t.members {
		files, err := filesOfKey(m.DataPath, loc.name)
		if err != nil {
			return err
		}
		if i != loc.node && len(files) > 0 {
			otherHolders++
		}
	}
	if purged := len(names) == 0 && otherHolders == 0; !purged && otherHolders < replicationFactor {
		return errCopyMissing
	}
	return nil
}
