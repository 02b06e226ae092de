//go:build mutants

package listing

import (
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/mutation"
)

// A mutant is a deliberate bug in the code of lists, and the test that must catch it. The test is in package api if the
// file is, and otherwise in this package.
type mutant struct {
	name, file, old, new, caughtBy string
}

var mutants = []mutant{
	{"the highest end is used", "replication/listing/merge.go", "if endsBefore(a.end, d.end) {", "if a == r.answers[0] || endsBefore(d.end, a.end) {", "TestOnlyKeysBelowTheLowestEndAreDecided"},
	{"a folder is dropped with its first key", "replication/listing/merge.go", "Undecided: !exists}", "Undecided: candidate.Undecided}", "TestFolderOutlivesItsFirstKey"},
	{"the highest ballot wins", "replication/listing/merge.go", "if v.Ballot == candidate.Ballot {", "if !candidate.Ballot.Less(v.Ballot) {", "TestRecordAtOneReplicaDecidesNothing"},
	{"a tombstone and no record agree", "replication/listing/merge.go", "if v.Ballot == candidate.Ballot {", "if v.Ballot == candidate.Ballot || v.Kind != register.Data && candidate.Kind != register.Data {", "TestTombstoneAndNoRecordNeedARead"},
	{"a partition without a quorum is passed over", "replication/listing/round.go", "; !r.hasQuorum(whole) {", "; !r.hasQuorum(whole) && p == 0 {", "TestEveryPartitionNeedsAQuorum"},
	{"a majority of the nodes is taken for a quorum", "replication/listing/round.go", "return votes.Verdict() == ring.Won", "return 2*len(r.answers) > len(r.held)", "TestEveryPartitionNeedsAQuorum"},
	{"the next holders are not waited for", "replication/listing/round.go", "r.table.Sets[leaf.Partition].Votes()", "ring.Set{Current: r.table.Sets[leaf.Partition].Current}.Votes()", "TestMovingPartitionNeedsBothMajorities"},
	{"the next holders need not agree", "replication/listing/merge.go", "same := set.Votes()", "same := ring.Set{Current: set.Current}.Votes()", "TestMovingPartitionNeedsBothMajorities"},
	{"a joining node votes", "replication/listing/merge.go", " || a.abstains[leaf.Partition]:", ":", "TestNodeThatDiscardsAPartitionHasNoVote"},
	{"a discard during the scan goes unnoticed", "replication/replica/scan.go", "	abstains = append(abstains, s.abstentions(table)...)\n", "", "TestNodeThatDiscardsAPartitionHasNoVote"},
	{"departed nodes vote", "replication/listing/merge.go", "set := r.table.Sets[leaf.Partition]", "set := r.table.Sets[0]", "TestDepartedNodesHaveNoVote"},
	{"the epoch is not checked after the scan", "replication/replica/scan.go", "after != epoch {", "false {", "TestScanUnderAChangingTableDoesNotCount"},
	{"a suspect leaf votes", "replication/listing/merge.go", "case a.suspect[leaf]:", "case false:", "TestLostFilesAreNotTakenForDeletes"},
	{"a damaged copy votes for no record", "replication/listing/merge.go", "case shown != &noRecord && shown.Ballot.IsZero():", "case false:", "TestCopiesWithoutABallotDoNotAgree"},
	{"a folder shows that hidden keys exist", "replication/listing/merge.go", "d := Decision{end: inventory.PrefixEnd(c.ranges[0])}", "d := Decision{}", "TestListWithinPrefixesShowsNothingElse"},
	{"an error ends the stream cleanly", "api/list.go", "	})\n	if err != nil {", "	})\n	if err != nil && x.status == 0 {", "TestListThatFailsLaterIsCutOff"},
	{"a token lists beyond its prefix", "api/authorize.go", "confineQuery(&x.listing.query,", "confineQuery(new(x.listing.query),", "TestListIsConfinedToWhatTheTokenMayRead"},
}

func (m mutant) changes() []mutation.Change {
	return []mutation.Change{{File: m.file, Old: m.old, New: m.new}}
}

func TestMutants(t *testing.T) {
	for _, m := range mutation.Select(t, mutants, mutant.changes) {
		t.Run(m.name, func(t *testing.T) {
			pkg := "replication/listing"
			if strings.HasPrefix(m.file, "api/") {
				pkg = "api"
			}
			out, _ := mutation.Run(t, pkg, mutation.Build(t, pkg, m.changes()...), "^"+m.caughtBy+"$", time.Minute)
			if !strings.Contains(out, "--- FAIL: "+m.caughtBy) {
				t.Errorf("%s does not catch the bug:\n%s", m.caughtBy, out)
			}
		})
	}
}
