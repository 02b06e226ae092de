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

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/store"
	"github.com/estorajed/estorajed/internal/store/disk"
	"github.com/estorajed/estorajed/internal/testing/harness"
)

// The type filed describes the record in a test node's key file.
type filed struct {
	ballot    int // 0 if there is no record
	tombstone bool
}

const damagedKey = key.Key("cold/0")

// holding returns a node that stores the record f for damagedKey. The node's metrics report *suspects as the number of
// suspect leaves.
func holding(t *testing.T, number int, f filed, suspects *int) *member {
	t.Helper()
	metrics := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte("# of a test\nestorajed_store_damaged_files 0\nestorajed_store_suspect_leaves " + strconv.Itoa(*suspects) + "\n")) // if this fails, the test notices
	}))
	t.Cleanup(metrics.Close)
	at := metrics.Listener.Addr().(*net.TCPAddr)
	m := &member{number: number, Daemon: &harness.Daemon{DataPath: t.TempDir(), Host: at.IP.String(), Ports: harness.Ports{API: at.Port}}}
	m.writes(t, f)
	return m
}

// writes runs a store in the node's data directory to write f to the key file of damagedKey.
func (m *member) writes(t *testing.T, f filed) {
	t.Helper()
	files, err := disk.Open(m.DataPath)
	if err != nil {
		t.Fatal(err)
	}
	defer files.Close()
	s, err := store.Open(store.Config{FS: files, Partitions: 1, Locate: func(key.Key) (uint64, int) { return 7, 0 }})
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
		other       filed // what the other node has
		damageFiles func(t *testing.T, path string)
		anew        filed // what the node writes afterwards
		suspects    int
		want        bool
	}{
		{"a file that is missing", filed{ballot: 5}, remove, filed{}, 0, false},
		{"a file that is missing everywhere", filed{}, remove, filed{}, 0, true},
		{"a truncated file", filed{ballot: 5}, func(t *testing.T, path string) {
			if err := os.Truncate(path, 3); err != nil {
				t.Fatal(err)
			}
		}, filed{}, 0, false},
		{"a file that was restored", filed{ballot: 5}, remove, filed{ballot: 6}, 0, true},
		{"a key that was deleted meanwhile", filed{ballot: 6, tombstone: true}, remove, filed{ballot: 6, tombstone: true}, 0, true},
		{"a record older than the one that was damaged", filed{ballot: 5}, remove, filed{ballot: 4}, 0, false},
		{"a leaf that is still suspect", filed{ballot: 5}, remove, filed{ballot: 6}, 1, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			none := 0
			m, other := holding(t, 0, filed{ballot: 5}, &tc.suspects), holding(t, 1, tc.other, &none)
			found, bad, err := examineAll(m.DataPath)
			if err != nil || len(found) != 1 || len(bad) > 0 {
				t.Fatalf("found %v, bad %v, %v; want exactly one intact key file", found, bad, err)
			}
			tc.damageFiles(t, filepath.Join(m.DataPath, found[0].name))
			m.writes(t, tc.anew)
			s := &targets{members: []*member{m, other}, damage: newDamageLog()}
			s.damage.add(0, found[0], "damaged", time.Now())

			if err := s.unrepaired(t.Context()); (err == nil) != tc.want {
				t.Errorf("repaired: %v, want %v (%v)", err == nil, tc.want, err)
			}
			aimed := s.keepDamageAtOneNode(t.Context(), step{faults: []fault{{kind: damaged, nodes: []int{1}}}})
			if another := aimed.faults[0].nodes[0] == 1; another != tc.want {
				t.Errorf("another node may be damaged: %v, want %v", another, tc.want)
			}
		})
	}
}

func TestPartitionIsDamagedAtOneNodeAtATime(t *testing.T) {
	h := newDamageLog()
	h.add(0, keyFile{name: "keys/p0311.g1/k-a"}, "deleted", time.Now())
	h.add(0, keyFile{name: "keys/p0007.g1/k-a"}, "deleted", time.Now().Add(-scrubbedWithin))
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
		if got := h.doubtfulElsewhere(tc.node, tc.name); got != tc.want {
			t.Errorf("%s at node %d: %v, want %v", tc.name, tc.node, got, tc.want)
		}
	}
	if of := h.of(1); of("keys/p0311.g1/k-a") || !h.of(0)("keys/p0311.g1/k-a") {
		t.Error("a file damaged at node 0 is attributed wrongly; want it reported for node 0 only")
	}
}
