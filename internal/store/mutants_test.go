//go:build mutants

package store

import (
	"cmp"
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/mutation"
)

// A mutant is a deliberate bug, made by replacing mutant.old with mutant.new in one source file. By default,
// TestSimulation must catch the bug. Some bugs need a dedicated test, for example because they show only in a certain
// interleaving of goroutines.
type mutant struct {
	name, file, old, new string
	caughtBy             string // name prefix of the tests that must catch the bug; empty for TestSimulation
}

var mutants = []mutant{
	{name: "recovery trusts the page cache after a failed sync", file: "recover.go", old: "	f.DropCache()\n", new: ""},
	{name: "read does not retry when it finds no file", file: "read.go", old: "upToDate := rec.Kind != register.None && ", new: "upToDate := ", caughtBy: "TestReadFindsRecordWhoseFileMoves"},
	{name: "Head reports a half-written file as damaged", file: "cache.go", old: "	if st.seq != v.seq {", new: "	if false {", caughtBy: "TestReadDuringOverwriteReportsNoDamage"},
	{name: "Read reports a half-written value as damaged", file: "read.go", old: "err != nil && !isDamage(err) {", new: "err != nil {", caughtBy: "TestReadDuringOverwriteReportsNoDamage"},
	{name: "audit reports a half-written file as damaged", file: "audit.go", old: "case !isDamage(err), before.seq == after.seq && before.unwritten == nil && after.unwritten == nil:", new: "case true, before.seq == after.seq:", caughtBy: "TestReadDuringOverwriteReportsNoDamage"},
	{name: "listing omits records that were in memory", file: "audit.go", old: "			a.inMemory[it.Key] = s.inventoryEntry(it.Key, &it.Rec)\n", new: "", caughtBy: "TestListingOverlapsBackgroundWork"},
	{name: "listing omits keys that are written meanwhile", file: "audit.go", old: "			a.touched = append(a.touched, it.Key)\n", new: "", caughtBy: "TestListingHasEveryKey"},
	{name: "listing shows the file of a purged key", file: "list.go", old: "inMemory || !report.wanted", new: "inMemory && a.inMemory[report.key].Kind != register.None || !report.wanted", caughtBy: "TestListingShowsNoReplacedRecord"},
	{name: "audit of a suspect leaf reads the page cache", file: "audit.go", old: "report.key, !a.useCache)", new: "report.key, false)", caughtBy: "TestListingReadsThePageCacheButAuditReadsTheDisk"},
	{name: "new file created in place under a hashed name", file: "keyfile_inline.go", old: "s.cfg.SyncEach || !namesKey(target)", new: "s.cfg.SyncEach", caughtBy: "TestKillWhileCreatingFileLeavesNoDamage"},
	{name: "half-written new file taken for complete", file: "keyfile_inline.go", old: "overwrites the file\n		return false", new: "overwrites the file\n		return true", caughtBy: "TestFullDiskLeavesNoHalfWrittenFile"},
	{name: "half-written new file kept on a full disk", file: "keyfile_inline.go", old: "_ = s.removeFile(target) //", new: "//", caughtBy: "TestFullDiskLeavesNoHalfWrittenFile"},
	{name: "tombstone file not opened after a delete", file: "commit.go", old: "s.tombstones[it.Part].Store(tombstonesPossible)", new: "_ = 0"},
	{name: "file of a replayed tombstone not opened", file: "store.go", old: "s.tombstones[it.Part].Store(tombstonesPossible)", new: "_ = 0"},
	{name: "tombstone files from before the start not opened", file: "read.go", old: "err == nil || errors.Is(err, fs.ErrNotExist)", new: "err == nil || true", caughtBy: "TestWrongTallyHidesNoTombstone"},
	{name: "large file overwritten in place", file: "keyfile_inline.go", old: "size <= register.InlineMax\n", new: "size <= 100*register.InlineMax\n", caughtBy: "TestReadOfReplacedLargeValueFinishes"},
	{name: "overwritten file not truncated", file: "keyfile_inline.go", old: "err == nil && size > int64(len(b)) {", new: "err != nil {", caughtBy: "TestSmallRecordOverwritesExistingFile"},
	{name: "read caches a stale record", file: "cache.go", old: "if s.stripe(v.hash).seq == v.seq {", new: "if true {", caughtBy: "TestStaleRecordIsNotCached"},
	{name: "stale result of Head kept in memory", file: "cache.go", old: "	if st.seq != v.seq {", new: "	if false {", caughtBy: "TestStaleRecordIsNotCached"},
	{name: "write leaves the key's old version in the cache", file: "commit.go", old: "			s.heads.Invalidate(it.Key)", new: "			_ = 0", caughtBy: "TestVersionIsReadFromItsFileOnlyOnce"},
	{name: "write leaves the key's old value in the cache", file: "commit.go", old: "			s.cache.Invalidate(it.Key)", new: "			_ = 0", caughtBy: "TestLargeValueEvictsCachedSmallOne"},
	{name: "failed sync retried", file: "commit.go", old: "err = f.Sync()\n", new: "if err = f.Sync(); err != nil {\n			err = f.Sync()\n		}\n", caughtBy: "TestFailedSyncStopsAllLaterWrites"},
	{name: "queued writes get no answer after the store fails", file: "run.go", old: "	s.failQueued(err)\n", new: "", caughtBy: "TestFailureAnswersAllQueuedWrites"},
	{name: "writers waiting for journal space not woken", file: "commit.go", old: "if s.m.hasRoom() { // entries", new: "if false { // entries", caughtBy: "TestRefusedWritersAreWokenWhenThereIsRoom"},
	{name: "segment grows beyond its allocated space", file: "machine.go", old: "cur.end+m.queuedBytes < m.limits.segmentBytes", new: "cur.end+m.queuedBytes < 1000*m.limits.segmentBytes", caughtBy: "TestFullJournalRefusesWritesAtOnce"},
	{name: "file trusted although the disk lost its last write", file: "sync.go", old: "	if f, ok := r.sinceSync[hash]; ok {", new: "\tif true {\n\t\treturn journal.Prior{}\n\t}\n\tif f, ok := r.sinceSync[hash]; ok {", caughtBy: "TestRevertedFileIsNotTakenForNewest"},
	{name: "key readable after its sync failed", file: "machine.go", old: "	if m.failed == nil {\n\t\treturn nil\n\t}\n\tif s := m.slots[k]; s == nil", new: "	if true {\n\t\treturn nil\n\t}\n\tif s := m.slots[k]; s == nil", caughtBy: "TestKeyWithFailedSyncCannotBeRead"},
	{"no sync before the acknowledgement", "commit.go", "err = f.Sync()\n", "err = nil\n", ""},
	{"key file written before its journal entry is durable", "commit.go", "_, err := f.WriteAt(buf, b.header.At.Offset)", `for _, it := range b.items {
		if it.Kind == journal.Put || it.Kind == journal.Staged {
			_ = s.writeFile(fileJob{it.Key, it, folderName(it.Part, it.Gen)})
		}
	}
	_, err := f.WriteAt(buf, b.header.At.Offset)`, ""},
	{"journal dropped before the checkpoint's sync", "checkpoint.go", "return s.syncFiles()", "return nil", ""},
	{"journal dropped before the checkpoint is saved", "checkpoint.go", "return s.saveCheckpoint(&st.snapshot)", "return s.dropSegments([]uint64{st.snapshot.firstSegment - 1})", ""},
	{"journal dropped before its records have files", "checkpoint.go", "if m.checkpointBacklog() > 0 {", "if m.checkpointBacklog() < 0 {", ""},
	{"replay replaces a record with one that has a lower ballot", "recover.go", "!s.durable.Rec.Ballot.Less(e.Rec.Ballot)", "s.durable.Rec.Ballot.Less(e.Rec.Ballot)", ""},
	{"discard is not written to the journal", "journal/entry.go", "b = append(b, byte(e.Kind))\n\tif e.Kind == Ceiling {", "if e.Kind == Discard {\n\t\treturn binary.LittleEndian.AppendUint64(append(b, byte(Ceiling)), 0)\n\t}\n\tb = append(b, byte(e.Kind))\n\tif e.Kind == Ceiling {", ""},
	{"staging cleared before the replay", "recover.go", "if err := journal.Trim(parsed); err != nil {", "if err := s.clearStaging(&stats); err != nil {\n\t\treturn stats, err\n\t}\n\tif err := journal.Trim(parsed); err != nil {", ""},
	{"staged value not synced", "stage.go", "if err := s.syncFile(st.file, name); err != nil {\n\t\treturn err\n\t}", "", ""},
	{"staging folder not synced", "stage.go", "if err := s.stagingSyncs.do(func() error { return s.syncDir(stagingDir) }); err != nil {\n\t\treturn err\n\t}", "", ""},
	{"recovery serves journal entries without syncing them", "recover.go", "if err := f.Sync(); err != nil {", "if err := error(nil); err != nil {", ""},
	{"torn batch treated as complete", "journal/batch.go", "le.Uint32(b[4:]) != crc32.Update(salt, castagnoli, b[8:length])", "false", ""},
	{"segment used before its directory entry is durable", "checkpoint.go", "err = s.syncDir(journal.Dir)", "err = nil", ""},
	{name: "backup copy of a damaged checkpoint ignored", file: "snapshot.go", old: "	state, err := decodeSnapshot(b)\n	if err != nil {\n		return snapshot{}, damage", new: "	state, err := decodeSnapshot(b)\n	if true {\n		return snapshot{}, damage", caughtBy: "TestDamagedCheckpointIsReadFromItsCopy"},
	{"checkpoint not synced before its rename", "snapshot.go", "err = s.syncFile(f, temp)", "err = nil", ""},
	{"file of a replaced tombstone left behind", "machine.go", "it.mayHaveOtherFile = it.recovered || it.Damaged ||", "it.mayHaveOtherFile = it.Damaged ||", ""},
	{"staged value renamed into a folder that is not durable", "keyfile_write.go", "if err := s.syncDir(keysDir); err != nil {\n\t\treturn err\n\t}", "", ""},
	{"purge is not written to the journal", "journal/entry.go", "	b = append(b, byte(e.Kind))\n	if e.Kind == Ceiling {", "	if e.Kind == Purge {\n		return binary.LittleEndian.AppendUint64(append(b, byte(Ceiling)), 0)\n	}\n	b = append(b, byte(e.Kind))\n	if e.Kind == Ceiling {", ""},
	{"purge removes a newer record", "write.go", "if it.Damaged || !s.m.holdsTombstone(k, ballot, it.Prior) {", "if false {", ""},
	{"purge removes the tombstone file but leaves the old value file", "write.go", "[]register.Kind{register.Data, register.Tombstone}", "[]register.Kind{register.Tombstone}", ""},
	{"replay ignores purges", "recover.go", "	if e.HasKey() {", "	if e.Kind == journal.Purge {\n		return\n	}\n	if e.HasKey() {", ""},
	{"replayed purge does not remove the key's files", "write.go", "	case it.recovered:\n", "	case it.recovered:\n		return nil\n	case it.recovered:\n", ""},
	{"damage mark forgotten at restart", "snapshot.go", "		d.marks[k] = m\n	}\n	for range", "		_, _ = k, m\n	}\n	for range", "TestScrubDetectsChangedFiles"},
	{"suspect leaf forgotten at restart", "snapshot.go", "		d.suspects[leafID] = &suspectLeaf{trusted: t}\n		d.trustedKeys += n\n	}\n	if len(b)", "	}\n	if len(b)", ""},
	{"file quarantined without a damage mark", "machine.go", "		m.state.trust.mark(it)\n", "", "TestScrubDetectsChangedFiles"},
	{"vanished files not noticed", "scrub.go", "		if diffs[leaf] == 0 {", "		if true {", "TestScrubDetectsChangedFiles"},
	{"vanished files of a suspect leaf not noticed", "audit.go", "sh.contribution != want", "false && sh.contribution != want", "TestVanishedFileOfSuspectLeafIsDetected"},
	{"Recheck entry does not revoke trust in its keys", "machine.go", "			m.state.trust.recheck(inventory.LeafID{Partition: it.Part, Leaf: it.Leaf}, it.Hashes, m.unwrittenShares(it.Part, it.Leaf), it.segment)\n", "", "TestVanishedFileOfSuspectLeafIsDetected"},
	{"suspect leaf cleared despite stale files", "trust.go", "	case len(a.staleHashes(leafID.Leaf)) > 0:", "	case false:", ""},
	{"clearing a suspect leaf does not correct the record counts", "machine.go", "			m.state.parts[it.Part].Subtract(it.Surplus)\n", "", ""},
	{"scrub relies on queued writes without waiting until they are durable", "scrub.go", "	if !provisional {", "	if true || !provisional {", "TestScrubDoesNotCountPendingWrites"},
	{"audit ignores concurrent writes", "commit.go", "		a.observe(it)\n", "		_ = a\n", ""},
	{"intact copy marked as damaged without a recheck", "damage.go", "		if isDamage(err) {\n			return seq, nil", "		if true {\n			return seq, nil", "TestCopyRewritten"},
	{"replaced record not removed from the digest", "digest.go", "recordHash(hash, old.Ballot)^recordHash(hash, rec.Ballot)", "recordHash(hash, rec.Ballot)", ""},
	{"dropped staged value still tracked", "stage.go", "	delete(s.staged, id)\n", "", ""},
	{"staged file named after its upload", "stage.go", "	it.Rec.Value.Stage = register.Stamp{Time: register.Time(s.lastStageID.Add(1))}\n", "", "TestRepeatedUploadKeepsItsBytes"},
	{"ids of staged files repeat after a start", "recover.go", "s.lastStageID.Store(next << 32)", "", "TestRepeatedUploadKeepsItsBytes"},
	{"staged value never expires", "stage.go", "now.Sub(st.stagedAt) >= register.StageTTL", "now.Sub(st.stagedAt) < 0", ""},
	{"staged value expires too early", "stage.go", "now.Sub(st.stagedAt) >= register.StageTTL", "now.Sub(st.stagedAt) >= 0", "TestStagedValueExpiresWithoutAccept"},
	{"file of a dropped staged value left behind", "stage.go", "		_ = s.fs.Remove(uploadPath(id)) // recovery", "		_ = 0 // recovery", ""},
	{"records are readable before they are durable", "machine.go", "m.queuedBytes += it.Size()", "m.queuedBytes += it.Size()\n\tif it.Key != \"\" {\n\t\tm.slots[it.Key].durable, it.segment = it, m.currentSegment().id\n\t\tm.currentSegment().unwritten++\n\t}", ""},
	{name: "index ignores the generation", file: "index_state.go", old: " || gen < s.generations[part].Load()", new: "", caughtBy: "TestIndexSimulation"},
	{name: "scan does not read the frozen table", file: "index_scan.go", old: "if l.frozen != nil {", new: "if false {", caughtBy: "TestIndexSimulation"},
	{name: "run written after the checkpoint is saved", file: "checkpoint.go", old: "\t\ts.flushIndex()\n\t\treturn s.syncFiles()\n\tcase phaseSaving:\n", new: "\t\treturn s.syncFiles()\n\tcase phaseSaving:\n\t\tdefer s.flushIndex()\n", caughtBy: "TestIndexSimulation"},
	{name: "partial merge drops the entries of removed records", file: "index/folder.go", old: "v.walk(meta.From > 0,", new: "v.walk(meta.From > 0 && (len(v.Runs) == 0 || meta.To.Segment == 0),", caughtBy: "TestIndexSimulation"},
	{name: "rebuilt run placed as the newest", file: "index_build.go", old: "slices.Concat(index.Runs{run}, l.runs)", new: "slices.Concat(l.runs, index.Runs{run})", caughtBy: "TestIndexSimulation"},
	{name: "gap in the chain of runs accepted", file: "index/folder.go", old: "if reached != checkpoint {", new: "if len(runs) == 0 {", caughtBy: "TestIndexSimulation"},
	{name: "checksum of a run not checked", file: "index/run.go", old: "!= checksum(r.salt, e.offset, b) {", new: "!= checksum(r.salt, e.offset, b) && false {", caughtBy: "TestIndexSimulation"},
	{name: "rebuilt index has no entry for a damaged file", file: "index_build.go", old: "\t\te = index.Unknown(k, a.part, a.gen)\n", new: "\t\treturn\n", caughtBy: "TestIndexBuildVouches"},
	{name: "build of the index overlooks lost files", file: "index_build.go", old: "err := sc.compareDigest(ctx); err != nil", new: "err := error(nil); err != nil", caughtBy: "TestIndexBuildVouches"},
	{name: "build of the index overlooks pending records", file: "index_build.go", old: "for _, k := range pending {", new: "for _, k := range pending[:0] {", caughtBy: "TestIndexSimulation"},
	{name: "run not synced before its rename", file: "index/folder.go", old: "err = r.file.Sync(); err == nil", new: "err == nil", caughtBy: "TestIndexSimulation"},
	{name: "index vouches for a cleared leaf unchecked", file: "index_state.go", old: "l.unverified[leafID], l.checkDue = l.additions, true", new: "_ = leafID", caughtBy: "TestIndexForgets"},
	{name: "scrub does not check the index", file: "scrub.go", old: "\t\tsc.s.requestIndexCheck()\n", new: "", caughtBy: "TestIndexIsChecked"},
}

func (m *mutant) change() mutation.Change {
	return mutation.Change{File: "store/" + m.file, Old: m.old, New: m.new}
}

// TestMutants checks that the simulation, or the test named by the mutant, catches each of these bugs.
func TestMutants(t *testing.T) {
	for _, m := range mutation.Select(t, mutants, func(m mutant) []mutation.Change { return []mutation.Change{m.change()} }) {
		t.Run(m.name, func(t *testing.T) {
			out, failed := runMutant(t, m)
			caught := `after \d+ seeds seed \d+ fails|panic: store: |panic: test timed out`
			if m.caughtBy != "" {
				caught += "|--- FAIL: " + m.caughtBy
			}
			found := regexp.MustCompile(caught).FindString(out)
			if !failed || found == "" {
				t.Fatalf("not caught, or only by an unrelated failure (failed: %v):\n%s", failed, out)
			}
			t.Logf("caught: %s", found)
		})
	}
}

func runMutant(t *testing.T, m mutant) (string, bool) {
	limit := 75 * time.Second
	if m.caughtBy != "" {
		limit = 30 * time.Second // a mutant may make the test hang
	}
	search := limit - 15*time.Second // it must end before the limit, because a timeout counts as caught
	binary := mutation.Build(t, "store", m.change())
	return mutation.Run(t, "store", binary, "^"+cmp.Or(m.caughtBy, "TestSimulation$"), limit, "-base=1", fmt.Sprint("-seconds=", search.Seconds()))
}
