package repair

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// newHints returns an empty set of hints. A hint records that a replica missed a write of a key.
func newHints() hints { return hints{queues: map[ring.NodeID]*hintQueue{}} }

func TestHintsAreUniqueAndOrdered(t *testing.T) {
	h := newHints()
	for _, k := range []key.Key{"a", "b", "a", "c", "b"} {
		if !h.add(2, k) {
			t.Fatalf("the hint for %q was refused", k)
		}
	}
	if n := h.countPending(2); n != 3 {
		t.Errorf("%d hints are pending, want 3", n)
	}
	first := h.take(2, 2)
	if !slices.Equal(first, []key.Key{"a", "b"}) {
		t.Errorf("the first take returned %q, want a and b", first)
	}
	if !h.add(2, "a") { // the replica misses the key again while it is being replayed
		t.Error("the second hint for key a was refused")
	}
	h.markDelivered(2, "a", 1)
	h.requeue(2, "b")
	if rest := h.take(2, 9); !slices.Equal(rest, []key.Key{"c", "a", "b"}) {
		t.Errorf("the second take returned %q, want c, a and b", rest)
	}
	if n := h.countPending(2); n != 3 {
		t.Errorf("%d hints are pending while they are replayed, want 3", n)
	}
	h.drop(2, "c")
	h.markDelivered(2, "a", 20)
	if q := h.removeIfEmpty(2); q != nil {
		t.Errorf("the queue is drained while a key is being replayed: %+v", q)
	}
	h.markDelivered(2, "b", 300)
	if q := h.removeIfEmpty(2); q == nil || q.result != (ReplayResult{Keys: 3, Failed: 1, Bytes: 321}) {
		t.Errorf("removeIfEmpty returned %+v, want 3 keys replayed, 1 left and 321 bytes", q)
	}
	if h.countPending(2) != 0 || len(h.queues) != 0 || h.take(2, 1) != nil {
		t.Errorf("hints remain after the queue was drained: %+v", h.queues)
	}
}

func TestHintsAreBounded(t *testing.T) {
	h := newHints()
	for i := range hintsMax {
		if !h.add(2, key.Key(fmt.Sprint(i))) {
			t.Fatalf("hint %d was refused below the limit", i)
		}
	}
	if h.add(2, "one more") {
		t.Error("a hint beyond hintsMax was accepted; want it refused")
	}
	if !h.add(2, "7") || !h.add(3, "one more") {
		t.Error("a duplicate hint or a hint for another node was refused; want both accepted")
	}
	for _, k := range h.take(2, 1) {
		h.markDelivered(2, k, 0)
	}
	if !h.add(2, "one more") {
		t.Error("a hint was refused although a replayed hint had freed a slot")
	}
	h = newHints()
	long := strings.Repeat("x", key.Max-8)
	n := 0
	for h.add(2, key.Key(fmt.Sprintf("%s%08d", long, n))) {
		n++
	}
	if n != hintBytesMax/key.Max {
		t.Errorf("%d long keys fit, want %d", n, hintBytesMax/key.Max)
	}
}

func TestRefusedHintIsRetriedAFewTimes(t *testing.T) {
	h := newHints()
	h.add(2, "k")
	h.add(2, "other")
	for try := 1; try <= hintTriesMax; try++ {
		if keys := h.take(2, 2); !slices.Contains(keys, "k") {
			t.Fatalf("attempt %d: take returned %q, want it to include k", try, keys)
		}
		h.requeue(2, "other") // as if the replica were unreachable, which does not count towards hintTriesMax
		if kept := h.retryOrDrop(2, "k"); kept != (try < hintTriesMax) {
			t.Errorf("after refusal %d of %d: kept is %v; want the hint dropped only at the last refusal", try, hintTriesMax, kept)
		}
	}
	if n := h.countPending(2); n != 1 {
		t.Errorf("%d hints are pending, want only the hint for the other key", n)
	}
	h.add(2, "k")
	h.take(2, 2)
	if !h.retryOrDrop(2, "k") {
		t.Error("a renewed hint was dropped at its first refusal; want its count of attempts reset")
	}
}

func TestBacklogGrowsOnlyWhileItsNodeIsUp(t *testing.T) {
	q, now := &hintQueue{}, time.Now()
	for i, step := range []struct {
		pending   int
		up, grows bool
	}{{10, false, false}, {90, false, false}, {99, true, false}, {50, true, false}, {60, true, true}, {hintsMax, true, true}, {hintsMax, true, true}, {hintsMax, false, false}} {
		q.inFlight, now = step.pending, now.Add(trendPeriod)
		if q.noteTrend(now, step.up); q.grows != step.grows {
			t.Errorf("step %d, %+v: grows is %v", i, step, q.grows)
		}
	}
}
