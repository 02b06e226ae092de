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

	"github.com/estorajed/estorajed/internal/register"
)

// A damageLog records which key files this tool has damaged so far.
type damageLog struct {
	last  int // the node whose files were damaged last
	files map[fileLocation]*fileDamage
}

// nobody is the node number that means 'no node'.
const nobody = -1

// A fileLocation identifies a file on a node.
type fileLocation struct {
	node int    // zero-based index
	name string // relative to the data directory
}

// A fileDamage is the latest damage to a file.
type fileDamage struct {
	what     string
	ballot   register.Stamp // the ballot of the record that the file held
	at       time.Time
	repaired bool
}

func newDamageLog() *damageLog {
	return &damageLog{last: nobody, files: map[fileLocation]*fileDamage{}}
}

func (h *damageLog) add(node int, f keyFile, what string, at time.Time) {
	h.last = node
	h.files[fileLocation{node, f.name}] = &fileDamage{what: what, ballot: f.ballot, at: at}
}

// of returns a predicate that reports whether a file of the given node was damaged. Given a partition's folder instead
// of a file, the predicate reports whether any file in the folder was damaged.
func (h *damageLog) of(node int) func(name string) bool {
	return func(name string) bool {
		for at := range h.files {
			if at.node == node && (at.name == name || strings.HasPrefix(at.name, name+"/")) {
				return true
			}
		}
		return false
	}
}

// nodes returns the nodes whose files were damaged, sorted.
func (h *damageLog) nodes() []int {
	all := map[int]bool{}
	for at := range h.files {
		all[at.node] = true
	}
	return slices.Sorted(maps.Keys(all))
}

// scrubbedWithin is how long a scrub may take to read everything.
const scrubbedWithin = 3 * time.Minute

// doubtfulElsewhere reports whether another node may still have undetected damage in the named file's partition. After
// a key file is deleted, the digest leaf that covers the key no longer matches the files on disk. Writing the key again
// does not fix the mismatch, and only a scrub detects it. Damage is therefore treated as undetected until
// scrubbedWithin has passed.
func (h *damageLog) doubtfulElsewhere(node int, name string) bool {
	for at, w := range h.files {
		if at.node != node && partitionOf(at.name) == partitionOf(name) && time.Since(w.at) < scrubbedWithin {
			return true
		}
	}
	return false
}

// unrepaired returns an error that lists the damage that is not repaired yet, or nil if there is none.
func (s *targets) unrepaired(ctx context.Context) error {
	var errs []error
	inOrder := slices.SortedFunc(maps.Keys(s.damage.files), func(a, b fileLocation) int { return cmp.Or(a.node-b.node, cmp.Compare(a.name, b.name)) })
	for _, at := range inOrder {
		w := s.damage.files[at]
		if w.repaired {
			continue
		}
		if err := s.checkRepaired(at, w); err != nil {
			errs = append(errs, fmt.Errorf("%s of %s is not repaired (%s): %w", at.name, s.members[at.node], w.what, err))
			continue
		}
		w.repaired = true
	}
	ctx, cancel := context.WithTimeout(ctx, statusPatience)
	defer cancel()
	for _, i := range s.damage.nodes() {
		for _, metric := range []string{"estorajed_store_damaged_files", "estorajed_store_suspect_leaves"} {
			errs = append(errs, s.members[i].checkResponse(ctx, "metrics", http.StatusOK, "\n"+metric+" 0\n"))
		}
	}
	return errors.Join(errs...)
}

const copiesOfKey = 3

var errVanished = errors.New("the node's copy is missing or is older than the record that it held before the damage, although the key still exists in the cluster")

// checkRepaired returns nil if a damaged file is considered repaired. One of these conditions must hold:
//   - The node has an intact copy of the key that is at least as new as the damaged one.
//   - No node has a file for the key any more.
//   - The partition has moved, and other nodes hold all copies.
func (s *targets) checkRepaired(at fileLocation, w *fileDamage) error {
	path := s.members[at.node].DataPath
	names, err := filesOf(path, at.name)
	if err != nil {
		return err
	}
	sound := false
	for _, name := range names {
		got, err := examine(path, name)
		switch {
		case errors.Is(err, fs.ErrNotExist): // the node has just replaced the file
		case err != nil:
			return err
		default:
			sound = sound || !got.ballot.Less(w.ballot)
		}
	}
	if sound {
		return nil
	}
	holders := 0
	for _, m := range s.members {
		names, err := filesOf(m.DataPath, at.name)
		if err != nil {
			return err
		}
		if len(names) > 0 {
			holders++
		}
	}
	if holders > 0 && holders < copiesOfKey {
		return errVanished
	}
	return nil
}
