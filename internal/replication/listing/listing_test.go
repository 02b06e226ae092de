package listing

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// Node a ends early because of its tombstones. Its silence about z must not count as 'no record'.
func TestOnlyKeysBelowTheLowestEndAreDecided(t *testing.T) {
	c := newTestCluster("abc")
	c.choose("ac", tombstone("d1", 1), tombstone("d2", 1), tombstone("d3", 1), value("z", 1))
	c.nodes['a'].entriesMax = 2
	c.stop("c")
	c.expect(t, Query{}, "z")
}

func TestFolderOutlivesItsFirstKey(t *testing.T) {
	c := newTestCluster("abc")
	c.choose("abc", value("f/1", 1), value("f/2", 1), value("g/1", 1), value("h", 1))
	c.choose("ab", tombstone("f/1", 2), tombstone("g/1", 2))
	c.expect(t, Query{Delimiter: "/"}, "f/ h")
	c.stop("a")
	c.expect(t, Query{Delimiter: "/"}, "f/ h")
}

func TestRecordAtOneReplicaDecidesNothing(t *testing.T) {
	c := newTestCluster("abc")
	c.choose("abc", value("kept", 1))
	c.store("a", tombstone("kept", 2), value("never", 2))
	c.expect(t, Query{}, "kept")
	if c.reads > 0 {
		t.Errorf("%d reads, although b and c agree", c.reads)
	}
}

func TestTombstoneAndNoRecordNeedARead(t *testing.T) {
	c := newTestCluster("abc")
	c.choose("ac", value("k", 1))
	c.store("a", tombstone("k", 2))
	c.stop("c")
	c.expect(t, Query{}, "k") // the read finds that c is back
}

func TestEveryPartitionNeedsAQuorum(t *testing.T) {
	c := newTestCluster("abc", "cde")
	c.stop("de")
	c.expectNoQuorum(t, "partition 1 (d: not reached; e: not reached)")
}

func TestMovingPartitionNeedsBothMajorities(t *testing.T) {
	c := newTestCluster("abc>cde")
	c.stop("de")
	c.expectNoQuorum(t, "partition 0")

	c = newTestCluster("abc>cde")
	c.store("ab", value("k", 1))
	c.expect(t, Query{}, "")
	if c.reads != 1 {
		t.Errorf("%d reads; the old majority alone must not decide", c.reads)
	}
}

func TestNodeThatDiscardsAPartitionHasNoVote(t *testing.T) {
	c := newTestCluster("abc")
	c.choose("ac", value("k", 1))
	c.nodes['a'].duringScan = func() { c.nodes['a'].joining[0], c.nodes['a'].index = true, nil }
	c.expect(t, Query{}, "k")
	c.stop("c")
	c.expectNoQuorum(t, "a: it is discarding")
}

func TestDepartedNodesHaveNoVote(t *testing.T) {
	c := newTestCluster("abc", "def")
	k := key.Key("k")
	for c.leafOf(k).Partition != 1 {
		k += "k"
	}
	c.store("abc", value(k, 1)) // deleted and purged since they left
	c.expect(t, Query{}, "")
}

func TestScanUnderAChangingTableDoesNotCount(t *testing.T) {
	c := newTestCluster("a")
	c.choose("ab", value("k", 1))
	c.nodes['a'].duringScan = sync.OnceFunc(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.table, c.nodes['a'].index = &ring.Table{Epoch: 2, Sets: []ring.Set{{Epoch: 1, Current: ids("b")}}}, nil
	})
	c.expect(t, Query{}, "k")
}

func TestNodesThatCannotAnswerAreNamed(t *testing.T) {
	c := newTestCluster("abc", "abd")
	c.choose("abcd", value("k", 1))
	c.fail("cd", inventory.ErrScanUnsupported)
	c.expect(t, Query{}, "k")
	c.fail("b", inventory.ErrIndexBuilding)
	c.expectNoQuorum(t, "(b: its index of keys is being built; c: its release cannot list keys); upgrade c, d")
}

func TestHungNodeDelaysNoList(t *testing.T) {
	c := newTestCluster("abc")
	c.choose("abc", value("k", 1))
	c.nodes['a'].hangs = true
	c.expect(t, Query{}, "k")
	c.nodes['b'].hangs = true
	c.expectNoQuorum(t, "a: no answer in time; b: no answer in time")
}

func TestLostFilesAreNotTakenForDeletes(t *testing.T) {
	c := newTestCluster("abc")
	c.choose("c", value("k", 1))
	c.loseFiles("a", "k")
	c.expect(t, Query{}, "k")
	c.stop("c")
	c.expectNoQuorum(t, "a: it has lost files")
}

func TestCopiesWithoutABallotDoNotAgree(t *testing.T) {
	c := newTestCluster("abc")
	c.choose("c", value("k", 1))
	c.store("ab", inventory.Summary{Key: "k"})
	c.expect(t, Query{}, "k")
}

func TestSoleReplicaWithLostFilesListsWithAWarning(t *testing.T) {
	c := newTestCluster("a")
	c.choose("a", value("f/damaged", 1), tombstone("deleted", 1), value("sound", 1))
	c.loseFiles("a", "f/damaged")
	c.loseFiles("a", "deleted")
	c.readErr = &register.DamageError{}
	c.expect(t, Query{}, "f/damaged (damaged) sound (may lack keys)")
	c.expect(t, Query{Delimiter: "/"}, "f/ sound (may lack keys)")
}

func TestSoleReplicaThatNamesItsLostKeysListsWithoutAWarning(t *testing.T) {
	for nodes, want := range map[string]string{"a": "lost (damaged) sound", "ab": "lost (damaged) sound (may lack keys)"} {
		c := newTestCluster(nodes)
		c.choose(nodes, value("lost", 1), value("sound", 1))
		c.loseFiles(nodes, "lost")
		c.nodes['a'].indexed, c.readErr = c.nodes['a'].suspect, &register.DamageError{}
		c.expect(t, Query{}, want)
	}
}

func TestFailedReadEndsTheListUnlessOnlyDamageIsTheCause(t *testing.T) {
	damage := &register.DamageError{Where: "/secret/path", What: "bad sum"}
	for _, tc := range []struct {
		err  error
		want string
	}{
		{&register.QuorumError{Replicas: 3, Answered: 1, Damaged: 2, Cause: damage}, "k (damaged)"},
		{&register.QuorumError{Replicas: 3, Answered: 3, Cause: damage}, "k (damaged)"},
		{&register.QuorumError{Replicas: 3, Answered: 1, Damaged: 1, Cause: damage}, "the keys cannot be listed: no quorum for partition 0 (a key had to be read: damaged: bad sum)"},
		{register.ErrOverload, register.ErrOverload.Error()},
	} {
		c := newTestCluster("abc")
		c.store("ab", inventory.Summary{Key: "k"})
		c.readErr = tc.err
		c.expect(t, Query{}, tc.want)
	}
}

func TestListWithinPrefixesShowsNothingElse(t *testing.T) {
	c := newTestCluster("a")
	c.choose("a", value("a/hidden", 1), value("a/y/1", 1), value("b/hidden", 1), value("c::d", 1), value("photos/1", 1), value("photos2", 1))
	within := []string{"photos/", "a/x/", "a/y/", "b/x", "c:", "photos/1"}
	c.expect(t, Query{Within: within}, "a/y/1 c::d photos/1")
	c.expect(t, Query{Within: within, Delimiter: "/"}, "a/ c::d photos/")
	c.expect(t, Query{Within: within, Delimiter: "::"}, "a/y/1 c:: photos/1")
	c.expect(t, Query{Within: []string{}}, "")
}

func TestPageCostsOneRoundAndTombstonesFewMore(t *testing.T) {
	c := newTestCluster("abc", "bcd", "cda", "dab")
	for i := range 3000 {
		for _, s := range []inventory.Summary{tombstone(key.Key(fmt.Sprint("gone/", i)), 1), value(key.Key(fmt.Sprint("kept/", i)), 1)} {
			for _, id := range c.table.Sets[c.leafOf(s.Key).Partition].Current {
				c.choose(string(rune(id)), s)
			}
		}
	}
	for q, rounds := range map[*Query]int{{Prefix: "kept/", Limit: 1000}: 1, {Limit: 1}: 7} {
		c.scans = 0
		if p, err := c.list(t, *q); err != nil || len(p.Items) != q.Limit || c.scans > 4*rounds || c.reads > 0 {
			t.Errorf("%+v: %d keys, %v, after %d scans and %d reads; want %d rounds", q, len(p.Items), err, c.scans, c.reads, rounds)
		}
	}
}

func TestListEndsWithItsCaller(t *testing.T) {
	c := newTestCluster("a")
	c.choose("a", value("1", 1), value("2", 1))
	c.nodes['a'].entriesMax = 1
	l := New(Config{Table: c.currentTable, Hash: testHash, Scan: c.scan, Read: c.read})
	full := errors.New("the output is full")
	if err := l.List(t.Context(), Query{}, func(Page) error { return full }); err != full {
		t.Errorf("got %v, want the error of yield", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if err := l.List(ctx, Query{}, func(Page) error { cancel(); return nil }); err != context.Canceled {
		t.Errorf("got %v, want the error of the context", err)
	}
}

func TestFullDisksStopNoListThatAdmitsUnsettledKeys(t *testing.T) {
	c := newTestCluster("abc")
	c.store("abc", value("agreed", 1), value("deleted", 1), value("replaced", 1))
	c.store("bc", value("f/new", 2), tombstone("deleted", 2), value("replaced", 2))
	c.stop("b")
	c.readErr = &register.QuorumError{Cause: register.ErrFull, Detail: "a has a full disk"}
	c.expect(t, Query{Unsettled: true}, "agreed f/new (unsettled 2) replaced (unsettled 2)")
	c.expect(t, Query{Unsettled: true, Delimiter: "/"}, "agreed f/ replaced (unsettled 2)")
	c.expectNoQuorum(t, "a has a full disk")

	c.readErr = &register.QuorumError{Cause: register.ErrUnreachable}
	if p, err := c.list(t, Query{Unsettled: true}); err == nil {
		t.Errorf("a read failed for another reason, but the list is %s", describe(p, err))
	}
	c.readErr = &register.QuorumError{Cause: register.ErrFull}
	c.store("c", inventory.Summary{Key: "replaced"}) // the only other vote may be outdated
	if p, err := c.list(t, Query{Unsettled: true}); err == nil {
		t.Errorf("a key has no quorum of votes, but the list is %s", describe(p, err))
	}
}

func TestEstimateReadsNoKeyOnWhichAQuorumHasVoted(t *testing.T) {
	c := newTestCluster("abc")
	c.store("abc", value("agreed", 1), value("deleted", 1))
	c.store("bc", value("new", 2), tombstone("deleted", 2), tombstone("purged", 2))
	c.stop("b")
	c.readErr = errors.New("a key was read")
	c.expect(t, Query{Estimate: true}, "agreed new (unsettled 2)")
}
