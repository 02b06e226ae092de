package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/store"
)

func TestRefusalOfALongValueIsTold(t *testing.T) {
	for _, tc := range []struct {
		name          string
		after         time.Duration
		refused, want int64
	}{
		{"until there is room", time.Hour, 4 << 20, 4 << 20},
		{"an oversized value, at first", time.Second, 1 << 40, 1 << 40},
		{"an oversized value, later", oversizedFor, 1 << 40, 0},
	} {
		var d fullDetector
		now, s := time.Unix(1e9, 0), store.Status{Refusals: 1, RefusedBytes: tc.refused, Usage: store.Usage{ReserveBytes: 1 << 30}}
		d.refusedBytes(s, now)
		if got := d.refusedBytes(s, now.Add(tc.after)); got != tc.want {
			t.Errorf("%s: got %d, want %d", tc.name, got, tc.want)
		}
	}
}

func TestSweepReliesOnNoReplicaThatMayLackKeys(t *testing.T) {
	first := ring.NewPartitions([]int{0})
	for _, report := range []health.Report{{}, {Ready: true, Full: true}, {Ready: true, Incomplete: first}, {Ready: true, Damaged: first}} {
		if holdsAllCopies(report, 0) {
			t.Errorf("the sweep is left to %+v", report)
		}
	}
	if !holdsAllCopies(health.Report{Ready: true, Incomplete: first}, 1) {
		t.Error("two replicas sweep a complete partition")
	}
}

func TestLargestFoldersAreFoundAmongMany(t *testing.T) {
	const block = 4 << 10
	entries := []inventory.Summary{{Key: "gone/k", Kind: register.Tombstone}}
	add := func(k string, blocks int64) {
		entries = append(entries, inventory.Summary{Key: key.Key(k), Kind: register.Data, Length: (blocks - 1) * block})
	}
	for i := range int64(100) {
		add(fmt.Sprintf("f%d/k", i), 1+i)
		add(fmt.Sprint("f", i), 2)
	}
	add("t m/a/b/c/k", 300)
	add("t m/a/k", 1)
	add("t m/k", 1)
	slices.SortFunc(entries, func(a, b inventory.Summary) int { return strings.Compare(string(a.Key), string(b.Key)) })
	got, err := largestFolders(t.Context(), func(r inventory.ScanRequest) (inventory.Scan, error) {
		rest := entries[slices.IndexFunc(entries, func(e inventory.Summary) bool { return string(e.Key) >= r.From }):]
		if len(rest) > 7 {
			return inventory.Scan{Entries: rest[:7], End: string(rest[7].Key)}, nil
		}
		return inventory.Scan{Entries: rest}, nil
	})
	want := []apitypes.Folder{{Keys: 100, Bytes: 200 * block}, {Path: "t%20m/", Keys: 3, Bytes: 302 * block}}
	for i := int64(99); len(want) <= largestPerDepth; i-- {
		want = append(want, apitypes.Folder{Path: fmt.Sprintf("f%d/", i), Keys: 1, Bytes: (1 + i) * block})
	}
	want = append(want, apitypes.Folder{Path: "t%20m/a/", Keys: 2, Bytes: 301 * block}, apitypes.Folder{Path: "t%20m/a/b/", Keys: 1, Bytes: 300 * block})
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v\nwant %v", got, err, want)
	}
}

func TestDiskIsFullWhileItRefusesWrites(t *testing.T) {
	var d fullDetector
	now := time.Unix(1e9, 0)
	for _, step := range []struct {
		name     string
		after    time.Duration
		refusals int64
		free     int64
		want     bool
	}{
		{"nothing was refused", 0, 0, 1, false},
		{"a long value was refused", 0, 1, 1, true},
		{"a moment later", time.Second, 1, 1, true},
		{"space was freed", time.Second, 1, fullRoom, false},
		{"only a very long value was refused", time.Second, 2, 50 << 20, false},
		{"another refusal", time.Second, 3, 1, true},
		{"no refusal for a while", fullFor, 3, 1, false},
	} {
		now = now.Add(step.after)
		s := store.Status{Refusals: step.refusals}
		s.Usage.Free = step.free
		if got := d.full(s, now); got != step.want {
			t.Errorf("%s: full = %v", step.name, got)
		}
	}
}
