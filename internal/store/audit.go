package store

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
	"github.com/estorajed/estorajed/internal/store/keyfile"
)

// An audit checks some leaves of a partition's digest against the key files, while writes continue. The digest is an
// array of hashes, called leaves. Each leaf is the XOR of the hashes of a group of records.
//
// The audit compares the digest and the files as they were when the audit began. This is called the initial state. No
// lock freezes the files, but every durable journal entry records the state that it replaces (Entry.Prior). So the
// audit can reconstruct each key's initial state:
//   - If a record was durable but not yet in its key file when the audit began, that record is the initial state.
//   - Otherwise, if entries for the key become durable during the audit, the first entry's Prior is the initial state.
//   - Without such an entry, the key's file still holds the initial state, because no file changes without an entry.
//
// The audit may find that a leaf differs from the hash computed from its files. The leaf is then marked as suspect
// until a journal.ClearSuspect entry corrects it. That correction can come later, despite further writes: a write
// changes both hashes alike, so their difference stays the same. The difference changes only when the leaf is corrected
// or its partition is discarded.
type audit struct {
	s      *Store
	part   int
	wanted func(leaf int) bool
	gen    uint32
	folder string
	// inMemory holds the initial state of the keys whose files do not show it: marked copies, and records that await
	// writeback. A purged key has an entry of kind None.
	inMemory map[key.Key]inventory.Entry
	// useCache allows reading from the page cache. A listing sets it. A search for damage must not.
	useCache bool

	// The store's lock guards the fields below, except audit.files. The maps are indexed by key hash.
	digest         [leafCount]uint64 // the digest when the audit began
	tally          journal.Tally     // the partition's record and byte counts when the audit began
	shares         map[uint64]share  // each key's initial state
	touched        []key.Key         // keys with entries that became durable during the audit
	hasNewer       map[uint64]bool   // keys that have entries newer than their initial state
	unreadable     map[uint64]bool   // keys that have an unreadable file
	discarded      bool              // the partition was discarded
	tallyCorrected bool              // the partition's tally was corrected during the audit
	provisional    bool              // the audit's result holds only if the queued journal entries become durable
	inconclusive   [leafCount]bool   // leaves that concurrent changes made impossible to check

	files []listedFile // files not examined yet
}

// A share is what one record adds to its leaf of the digest, and to the partition's record and byte counts.
type share struct {
	journal.Prior
	contribution  uint64
	overridesFile bool // the share comes from memory or a journal entry, so the key's file is ignored
}

func shareOf(hash uint64, prior journal.Prior, overridesFile bool) share {
	return share{prior, recordHash(hash, prior.Ballot), overridesFile}
}

// audit starts an audit of the leaves for which wanted returns true. The caller must close the audit. This method lists
// the partition's folders, but reads no file yet.
func (s *Store) audit(part int, wanted func(leaf int) bool) (*audit, error) {
	// List tombstones first: audit.next reads the list backwards, and must see values before tombstones.
	return s.auditFolders(part, wanted, register.Tombstone, register.Data)
}

// auditFolders is audit, but lists only the folders of some kinds of record.
func (s *Store) auditFolders(part int, wanted func(leaf int) bool, kinds ...register.Kind) (*audit, error) {
	a := &audit{
		s: s, part: part, wanted: wanted, inMemory: make(map[key.Key]inventory.Entry),
		shares: make(map[uint64]share), hasNewer: make(map[uint64]bool), unreadable: make(map[uint64]bool),
	}
	s.mu.Lock()
	p := &s.m.state.parts[part]
	a.gen, a.folder, a.digest, a.tally = p.gen, folderName(part, p.gen), p.leaves(), p.Tally
	for k, m := range s.m.state.trust.marks {
		if m.part == part && wanted(m.leaf) {
			hash, _ := s.cfg.Locate(k)
			a.shares[hash] = shareOf(hash, m.prior, true)
			a.inMemory[k] = inventory.Entry{Key: k, Ballot: m.prior.Ballot, Kind: m.prior.Kind, Length: m.prior.Length, Damaged: true}
		}
	}
	for sl := range s.m.slotsOf[part] {
		if it := sl.durable; it != nil && it.Kind != journal.MarkDamaged && it.Gen == a.gen && wanted(leafOf(it.hash)) {
			a.shares[it.hash] = shareOf(it.hash, journal.PriorOf(&it.Rec), true)
			a.inMemory[it.Key] = s.inventoryEntry(it.Key, &it.Rec)
		}
	}
	s.audits = append(s.audits, a)
	s.mu.Unlock()
	if err := a.listFiles(kinds); err != nil {
		a.close()
		return nil, err
	}
	return a, nil
}

// listFiles collects the names of the files that may belong to the wanted leaves.
func (a *audit) listFiles(kinds []register.Kind) error {
	for _, kind := range kinds {
		err := a.s.fs.Walk(parent(listedFile{kind: kind}.path(a.folder)), func(name string) error {
			k, known, err := key.FromFileName(name)
			if err == nil && known {
				if hash, part := a.s.cfg.Locate(k); part == a.part && !a.wanted(leafOf(hash)) {
					return nil
				}
			}
			a.files = append(a.files, listedFile{name, kind})
			return nil
		})
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return diskError("list a partition's folder", err)
		}
	}
	return nil
}

func (a *audit) close() {
	a.s.mu.Lock()
	defer a.s.mu.Unlock()
	a.s.audits = slices.DeleteFunc(a.s.audits, func(b *audit) bool { return a == b })
}

// A listedFile is the name of a file in a partition's value folder or tombstone folder.
type listedFile struct {
	name string
	kind register.Kind
}

func (f listedFile) path(folder string) string {
	if f.kind == register.Tombstone {
		folder += "/" + deletedDir
	}
	return folder + "/" + f.name
}

// A fileReport is what an audit found out about one file.
type fileReport struct {
	path   string
	key    key.Key // "" if neither the file's name nor its contents identify the key
	rec    register.Record
	damage error // *register.DamageError
	stray  bool  // the file belongs to no key, or to a key of another partition
	wanted bool  // the key belongs to the wanted leaves
}

// next checks one file. It reads the whole file if readValues is set, and otherwise only the file's trailer. It returns
// more == false if no file was left to check.
func (a *audit) next(readValues bool, pace func(bytes int64) error) (report fileReport, more bool, err error) {
	if len(a.files) == 0 {
		return fileReport{}, false, nil
	}
	f := a.files[len(a.files)-1]
	if report, err = a.checkFile(f, readValues, pace); err != nil {
		return report, true, err
	}
	a.files = a.files[:len(a.files)-1]
	return report, true, nil
}

func (a *audit) checkFile(f listedFile, readValues bool, pace func(bytes int64) error) (fileReport, error) {
	report := fileReport{path: f.path(a.folder)}
	k, known, err := key.FromFileName(f.name)
	switch {
	case err != nil:
		report.stray = !isInternalName(f.name)
		return report, nil
	case known:
		report.key = k
	default:
		if k, err = a.readKey(report.path); err != nil || k == "" {
			report.damage = err
			return report, ignoreDamage(err)
		}
		report.key = k
	}
	hash, part := a.s.cfg.Locate(report.key)
	if part != a.part {
		report.stray = true
		return report, nil
	}
	if report.wanted = a.wanted(leafOf(hash)); !report.wanted {
		return report, nil
	}
	report.rec, err = a.s.readConsistent(report.key, func() (register.Record, error) {
		if readValues {
			return a.s.verifyFile(report.path, report.key, pace)
		}
		return a.s.readTrailer(report.path, report.key, !a.useCache)
	})
	if report.damage = err; ignoreDamage(err) != nil {
		return report, err
	}
	if report.damage != nil {
		a.s.mu.Lock()
		a.unreadable[hash] = true
		a.s.mu.Unlock()
	} else if report.rec.Kind != register.None {
		a.s.mu.Lock()
		// If a key has both a value file and a tombstone file, the value file is read first and takes precedence.
		if _, counted := a.shares[hash]; !counted {
			a.shares[hash] = shareOf(hash, journal.PriorOf(&report.rec), false)
		}
		a.s.mu.Unlock()
	}
	return report, nil
}

// readKey reads the key from inside a file, for files whose name is only a hash of the key. It returns "" if there is
// no such file.
func (a *audit) readKey(path string) (key.Key, error) {
	f, err := a.s.fs.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if isCorruption(err) {
		return "", damageError(path, err)
	}
	if err != nil {
		return "", diskError("open a key file", err)
	}
	defer f.Close()
	if !a.useCache {
		f.DropCache()
	}
	t, err := keyfile.ReadTrailer(f)
	if err == nil && a.s.fileName(t.Key) != path[len(parent(path))+1:] {
		err = fmt.Errorf("the file belongs to a different key, %q", string(t.Key))
	}
	if err != nil {
		return "", damageError(path, err)
	}
	return t.Key, nil
}

// readConsistent reads a key's file. A concurrent write can make the file look damaged. If that write has finished,
// readConsistent reads the file again. If the write is still pending, readConsistent returns the zero Record and no
// error. The audit then skips the file, and takes the key's initial state from memory or from a journal entry.
func (s *Store) readConsistent(k key.Key, read func() (register.Record, error)) (register.Record, error) {
	for {
		before, _ := s.view(k)
		rec, err := read()
		after, _ := s.view(k)
		switch {
		case !isDamage(err), before.seq == after.seq && before.unwritten == nil && after.unwritten == nil:
			return rec, err
		case after.unwritten != nil:
			return register.Record{}, nil
		}
	}
}

// observe notifies the audit of an entry just before the entry takes effect. The caller holds the store's lock.
func (a *audit) observe(it *item) {
	if it.Part != a.part {
		return
	}
	switch {
	case it.Kind == journal.Discard:
		a.discarded = true
	case it.Kind == journal.ClearSuspect || it.Kind == journal.Recheck:
		a.inconclusive[it.Leaf] = true
		a.tallyCorrected = a.tallyCorrected || it.Kind == journal.ClearSuspect
	case it.HasKey() && a.wanted(leafOf(it.hash)):
		if !a.hasNewer[it.hash] {
			a.touched = append(a.touched, it.Key)
		}
		a.hasNewer[it.hash] = true
		if it.Kind == journal.MarkDamaged && it.Prior.Ballot.IsZero() && a.shares[it.hash].overridesFile {
			a.inconclusive[leafOf(it.hash)] = true // without a ballot, the damaged copy's share cannot be computed
		}
		if !a.shares[it.hash].overridesFile {
			a.shares[it.hash] = shareOf(it.hash, it.Prior, true)
		}
	}
}

// differences returns, for each leaf, the XOR of two hashes: the stored one, and the one computed from the files. So 0
// means that the leaf matches its files. Inconclusive leaves also get 0. valid is false if the partition was discarded.
// The caller must have checked all files with audit.next, and must hold the store's lock.
func (a *audit) differences() (diffs [leafCount]uint64, valid bool) {
	if a.discarded || a.s.m.gens[a.part] != a.gen {
		return diffs, false
	}
	if f := a.s.m.inFlight; f != nil {
		a.assumeDurable(f.items)
	}
	a.assumeDurable(a.s.m.queue)
	diffs = a.digest
	for hash, sh := range a.shares {
		diffs[leafOf(hash)] ^= sh.contribution
	}
	for leaf := range diffs {
		if a.inconclusive[leaf] || !a.wanted(leaf) {
			diffs[leaf] = 0
		}
	}
	return diffs, true
}

// surplus returns the partition's tally minus the tally computed from its files. The audit must cover all leaves. ok is
// false if an unreadable file is not yet marked as damaged, or if the tally was corrected during the audit. The caller
// must have checked all files, and holds the store's lock.
func (a *audit) surplus() (diff journal.Tally, ok bool) {
	diff = a.tally
	for hash, sh := range a.shares {
		if a.unreadable[hash] && !sh.overridesFile {
			return journal.Tally{}, false
		}
		diff.Count(sh.Kind, sh.Length, -1)
	}
	for hash := range a.unreadable {
		if _, counted := a.shares[hash]; !counted {
			return journal.Tally{}, false
		}
	}
	return diff, !a.tallyCorrected
}

// assumeDurable treats queued entries as if they were already durable. The caller holds the store's lock.
//
// Suppose that a key's file is missing, and an entry for that key is queued. Once durable, the entry removes the key's
// previous record (Entry.Prior) from the digest. If the audit reported that record as missing, correcting the leaf
// would remove the record a second time.
func (a *audit) assumeDurable(items []*item) {
	for _, it := range items {
		a.provisional = a.provisional || it.HasKey() && it.Part == a.part
		a.observe(it)
	}
}

// staleHashes checks the trusted keys of a suspect leaf: those that were rewritten after the leaf became suspect. A
// trusted key is stale if its file lacks the key's latest write. staleHashes returns the hashes of the stale keys. Keys
// written during the audit are left for a later audit, because their new records may not have reached the files yet.
// The caller must have checked all files, and holds the store's lock.
func (a *audit) staleHashes(leaf int) (hashes []uint64) {
	susp := a.s.m.state.trust.suspects[inventory.LeafID{Partition: a.part, Leaf: leaf}]
	if susp == nil || a.inconclusive[leaf] {
		return nil
	}
	for hash, want := range susp.trusted {
		if sh := a.shares[hash]; !a.hasNewer[hash] && (sh.contribution != want || a.unreadable[hash] && !sh.overridesFile) {
			hashes = append(hashes, hash)
		}
	}
	slices.Sort(hashes)
	return hashes
}

// hasUnrepairedFile reports whether a suspect leaf still has a file from before the leaf became suspect. Copies that
// are marked as damaged are ignored. The caller must have checked all files, and holds the store's lock.
func (a *audit) hasUnrepairedFile(leaf int) bool {
	susp := a.s.m.state.trust.suspects[inventory.LeafID{Partition: a.part, Leaf: leaf}]
	isUnrepaired := func(hash uint64) bool {
		_, trusted := susp.trusted[hash]
		return leafOf(hash) == leaf && !trusted && !a.hasNewer[hash] && !a.shares[hash].overridesFile
	}
	for hash := range a.shares {
		if isUnrepaired(hash) {
			return true
		}
	}
	for hash := range a.unreadable {
		if isUnrepaired(hash) {
			return true
		}
	}
	return false
}
