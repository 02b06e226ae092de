package listing

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/replica"
)

// A testCluster has nodes named a, b, c and so on, whose indexes are maps. They answer through replica.Scanner.
type testCluster struct {
	table *ring.Table
	nodes map[ring.NodeID]*testNode
	// readResults has the result of a linearizable read of each key. A missing key is absent.
	readResults map[key.Key]inventory.Summary
	readErr     error

	mu    sync.Mutex // guards table while a list runs, and the fields below
	reads int
	scans int
}

type testNode struct {
	index      map[key.Key]inventory.Summary
	suspect    []inventory.LeafID
	indexed    []inventory.LeafID
	joining    map[int]bool // partitions that the node is discarding
	err        error        // the answer to every scan
	hangs      bool
	entriesMax int    // if not 0, scans end after this many entries
	duringScan func() // runs before the index is read
}

func ids(names string) (nodes []ring.NodeID) {
	for _, name := range names {
		nodes = append(nodes, ring.NodeID(name))
	}
	return nodes
}

// newTestCluster makes one partition for each set. "abc" is a set at rest, and "abc>abd" one that moves.
func newTestCluster(sets ...string) *testCluster {
	c := &testCluster{table: &ring.Table{Epoch: 1}, nodes: map[ring.NodeID]*testNode{}, readResults: map[key.Key]inventory.Summary{}}
	for _, set := range sets {
		current, next, _ := strings.Cut(set, ">")
		c.table.Sets = append(c.table.Sets, ring.Set{Epoch: 1, Current: ids(current), Next: ids(next)})
	}
	for _, id := range ids("abcdefg") {
		c.nodes[id] = &testNode{index: map[key.Key]inventory.Summary{}, joining: map[int]bool{}}
	}
	return c
}

func testHash(k key.Key) uint64 { return key.Hash(k, 1) }

func (c *testCluster) leafOf(k key.Key) inventory.LeafID {
	return inventory.LeafID{Partition: ring.Partition(testHash(k), len(c.table.Sets)), Leaf: inventory.LeafOf(testHash(k), inventory.LeafCount)}
}

func summaryOf(k key.Key, kind register.Kind, time register.Time) inventory.Summary {
	stamp := register.Stamp{Time: time, Node: 1}
	return inventory.Summary{Key: k, Kind: kind, Ballot: stamp, Version: stamp, Length: int64(time)}
}

func value(k key.Key, time register.Time) inventory.Summary { return summaryOf(k, register.Data, time) }

func tombstone(k key.Key, time register.Time) inventory.Summary {
	return summaryOf(k, register.Tombstone, time)
}

// store puts records into the indexes of the named nodes.
func (c *testCluster) store(names string, records ...inventory.Summary) {
	for _, id := range ids(names) {
		for _, s := range records {
			c.nodes[id].index[s.Key] = s
		}
	}
}

// choose is like store, and also makes reads return the records.
func (c *testCluster) choose(names string, records ...inventory.Summary) {
	c.store(names, records...)
	for _, s := range records {
		c.readResults[s.Key] = s
	}
}

func (c *testCluster) fail(names string, err error) {
	for _, id := range ids(names) {
		c.nodes[id].err = err
	}
}

func (c *testCluster) stop(names string) { c.fail(names, register.ErrUnreachable) }

func (c *testCluster) loseFiles(names string, k key.Key) {
	for _, id := range ids(names) {
		c.nodes[id].suspect = append(c.nodes[id].suspect, c.leafOf(k))
	}
}

// scan is the contract of the store's index.
func (n *testNode) scan(r inventory.ScanRequest) (inventory.Scan, error) {
	if n.duringScan != nil {
		n.duringScan()
	}
	s, skipped := inventory.Scan{Suspect: n.suspect, Indexed: n.indexed}, ""
	for _, k := range slices.Sorted(maps.Keys(n.index)) {
		folder := inventory.Folder(string(k), r.Prefix, r.Delimiter)
		if string(k) < r.From || !strings.HasPrefix(string(k), r.Prefix) || folder != "" && folder == skipped {
			continue
		}
		if count := len(s.Entries); count == r.Limit || count > 0 && count == n.entriesMax {
			s.End = string(k)
			break
		}
		if s.Entries = append(s.Entries, n.index[k]); n.index[k].Kind == register.Data {
			skipped = folder
		}
	}
	return s, nil
}

func (c *testCluster) currentTable() *ring.Table {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.table
}

func (c *testCluster) scan(ctx context.Context, id ring.NodeID, epoch uint64, r inventory.ScanRequest) (inventory.ScanAnswer, error) {
	c.mu.Lock()
	c.scans++
	c.mu.Unlock()
	time.Sleep(time.Duration(id)) // answers arrive in the order of the names, so that a bug shows in every run
	n := c.nodes[id]
	if n.hangs {
		<-ctx.Done()
		return inventory.ScanAnswer{}, ctx.Err()
	}
	if n.err != nil {
		return inventory.ScanAnswer{}, n.err
	}
	scanner := replica.Scanner{Node: id, Table: c.currentTable, Index: n.scan, Epoch: func(p int) uint64 {
		if n.joining[p] {
			return 0
		}
		return 1
	}}
	return scanner.Scan(epoch, r)
}

func (c *testCluster) read(_ context.Context, k key.Key) (register.Record, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reads++
	s := c.readResults[k]
	return register.Record{Kind: s.Kind, Ballot: s.Ballot, Version: s.Version, Value: register.Value{Length: s.Length}}, c.readErr
}

// list runs a list in virtual time, and joins its pages.
func (c *testCluster) list(t *testing.T, q Query) (all Page, err error) {
	synctest.Test(t, func(t *testing.T) {
		name := func(id ring.NodeID) string { return string(rune(id)) }
		l := New(Config{Table: c.currentTable, Hash: testHash, Scan: c.scan, Read: c.read, Name: name})
		err = l.List(t.Context(), q, func(p Page) error {
			all = Page{Items: append(all.Items, p.Items...), MayLackKeys: all.MayLackKeys || p.MayLackKeys}
			return nil
		})
	})
	return all, err
}

// describe returns a list's keys, followed by its marks, its warning or its error.
func describe(p Page, err error) string {
	var words []string
	for _, item := range p.Items {
		if words = append(words, string(item.Key)); item.Damaged {
			words = append(words, "(damaged)")
		} else if item.Unsettled {
			words = append(words, fmt.Sprintf("(unsettled %d)", item.Length))
		}
	}
	if p.MayLackKeys {
		words = append(words, "(may lack keys)")
	}
	if err != nil {
		words = append(words, err.Error())
	}
	return strings.Join(words, " ")
}

func (c *testCluster) expect(t *testing.T, q Query, want string) {
	t.Helper()
	if got := describe(c.list(t, q)); got != want {
		t.Errorf("%+v:\n got %s\nwant %s", q, got, want)
	}
}

func (c *testCluster) expectNoQuorum(t *testing.T, detail string) {
	t.Helper()
	p, err := c.list(t, Query{})
	if _, ok := err.(*UnavailableError); !ok || len(p.Items) > 0 || !strings.Contains(err.Error(), detail) {
		t.Errorf("got %s; want no quorum, with %q", describe(p, err), detail)
	}
}
