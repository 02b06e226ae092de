package main

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store"
	"github.com/estorajed/estorajed/internal/store/disk"
	"github.com/estorajed/estorajed/internal/testing/harness"
)

// A testRecord describes the record in a test node's key file.
type testRecord struct {
	ballot    int // 0 if there is no record
	tombstone bool
}

const damagedKey = key.Key("cold/0")

// newMemberWithRecord returns a node that stores the record f for damagedKey. The node's metrics report *suspects as
// the number of suspect leaves.
func newMemberWithRecord(t *testing.T, number int, f testRecord, suspects *int) *member {
	t.Helper()
	metrics := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte("# of a test\nestorajed_store_damaged_files 0\nestorajed_store_suspect_leaves " + strconv.Itoa(*suspects) + "\n")) // if this fails, the test notices
	}))
	t.Cleanup(metrics.Close)
	addr := metrics.Listener.Addr().(*net.TCPAddr)
	m := &member{index: number, Daemon: &harness.Daemon{DataPath: t.TempDir(), Host: addr.IP.String(), Ports: harness.Ports{API: addr.Port}}}
	m.client = harness.NewClient(m, 1)
	m.writeRecord(t, f)
	return m
}

// writeRecord runs a store in the node's data directory to write f to the key file of damagedKey.
func (m *member) writeRecord(t *testing.T, f testRecord) {
	t.Helper()
	fsys, err := disk.Open(m.DataPath)
	if err != nil {
		t.Fatal(err)
	}
	defer fsys.Close()
	s, err := store.Open(store.Config{FS: fsys, Partitions: 1, Locate: func(key.Key) (uint64, int) { return 7, 0 }})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	if f.ballot > 0 {
		ballot := register.Stamp{Time: register.Time(f.ballot), Node: 1}
		rec := register.Record{Ballot: ballot, Version: ballot, Kind: register.Tombstone}
		if !f.tombstone {
			rec.Kind, rec.Value = register.Data, register.Value{Length: 5, Inline: []byte("value")}
		}
		if err := s.Put(t.Context(), damagedKey, 1, rec); err != nil {
			t.Error(err)
		}
	}
	stop() // on shutdown, the store writes all pending key files
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

func TestCheckRepaired(t *testing.T) {
	remove := func(t *testing.T, path string) {
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
	for _, tc := range []struct {
		name        string
		other       testRecord // what the other nodes have
		damageFiles func(t *testing.T, path string)
		rewritten   testRecord // what the node writes afterwards
		suspects    int
		want        bool
	}{
		{"a file that is missing", testRecord{ballot: 5}, remove, testRecord{}, 0, false},
		{"a file that is missing everywhere", testRecord{}, remove, testRecord{}, 0, true},
		{"a truncated file", testRecord{ballot: 5}, func(t *testing.T, path string) {
			if err := os.Truncate(path, 3); err != nil {
				t.Fatal(err)
			}
		}, testRecord{}, 0, false},
		{"a file that was restored", testRecord{ballot: 5}, remove, testRecord{ballot: 6}, 0, true},
		{"a key that was deleted meanwhile", testRecord{ballot: 6, tombstone: true}, remove, testRecord{ballot: 6, tombstone: true}, 0, true},
		{"a record older than the one that was damaged", testRecord{ballot: 5}, remove, testRecord{ballot: 4}, 0, false},
		{"a leaf that is still suspect", testRecord{ballot: 5}, remove, testRecord{ballot: 6}, 1, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			noSuspects := 0
			m, other := newMemberWithRecord(t, 0, testRecord{ballot: 5}, &tc.suspects), newMemberWithRecord(t, 1, tc.other, &noSuspects)
			found, bad, err := examineAll(m.DataPath)
			if err != nil || len(found) != 1 || len(bad) > 0 {
				t.Fatalf("found %v, bad %v, %v; want exactly one intact key file", found, bad, err)
			}
			tc.damageFiles(t, filepath.Join(m.DataPath, found[0].name))
			m.writeRecord(t, tc.rewritten)
			third := newMemberWithRecord(t, 2, tc.other, &noSuspects)
			tg := &targets{members: []*member{m, other, third}, damage: newDamageLog()}
			tg.damage.add(0, found[0], "damaged", time.Now())

			if err := tg.checkAllRepaired(t.Context()); (err == nil) != tc.want {
				t.Errorf("repaired: %v, want %v (%v)", err == nil, tc.want, err)
			}
			redirected := tg.keepDamageAtOneNode(t.Context(), step{faults: []fault{{kind: filesDamaged, nodes: []int{1}}}})
			if otherAllowed := redirected.faults[0].nodes[0] == 1; otherAllowed != tc.want {
				t.Errorf("another node may be damaged: %v, want %v", otherAllowed, tc.want)
			}
		})
	}
}

func TestPartitionIsDamagedAtOneNodeAtATime(t *testing.T) {
	l := newDamageLog()
	l.add(0, keyFile{name: "keys/p0311.g1/k-a"}, "deleted", time.Now())
	l.add(0, keyFile{name: "keys/p0007.g1/k-a"}, "deleted", time.Now().Add(-maxScrubDuration))
	for _, tc := range []struct {
		node int
		name string
		want bool
	}{
		{1, "keys/p0311.g2/deleted/k-b", true},
		{0, "keys/p0311.g1/k-b", false},
		{1, "keys/p0312.g1/k-a", false},
		{1, "keys/p0007.g1/k-b", false},
	} {
		if got := l.undetectedElsewhere(tc.node, tc.name); got != tc.want {
			t.Errorf("%s at node %d: %v, want %v", tc.name, tc.node, got, tc.want)
		}
	}
	if wasDamaged := l.damagedOn(1); wasDamaged("keys/p0311.g1/k-a") || !l.damagedOn(0)("keys/p0311.g1/k-a") {
		t.Error("a file damaged at node 0 is attributed wrongly; want it reported for node 0 only")
	}
}
