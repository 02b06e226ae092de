package quota

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
)

// atEachShare runs a test at nodes that hold few copies or none, long after their latest count.
func atEachShare(t *testing.T, test func(t *testing.T, r *rig)) {
	for _, share := range []float64{0, 0.001, 0.75} {
		t.Run(fmt.Sprint("share ", share), func(t *testing.T) {
			runRig(t, "", "f/=40MiB", true, func(r *rig) {
				r.become(share, 200*time.Millisecond)
				r.pass(20 * time.Second)
				test(t, r)
			})
		})
	}
}

// fill writes up to 80 MiB, until the first refusal.
func (r *rig) fill() {
	for i := 0; i < 80 && r.put(fmt.Sprint("f/", i), mib-blockBytes) == nil; i++ {
	}
}

func (r *rig) wantUsed(want int64) {
	r.t.Helper()
	if got := r.used("f/"); got != want {
		r.t.Errorf("the prefix uses %.2f MiB, want %d", float64(got)/mib, want/mib)
	}
}

func TestQuotaHoldsAtANodeWithoutTheCopies(t *testing.T) {
	atEachShare(t, func(_ *testing.T, r *rig) {
		r.elsewhere("f/other", 31*mib-blockBytes)
		r.fill()
		r.wantUsed(40 * mib)
	})
}

func TestDeleteGivesRoomAtANodeWithoutTheCopies(t *testing.T) {
	atEachShare(t, func(_ *testing.T, r *rig) {
		r.fill()
		r.elsewhere("f/0", -1)
		r.mustPut("f/new", mib-blockBytes)
	})
}

func TestOverwritesTakeNoRoomAtANodeWithoutTheCopies(t *testing.T) {
	atEachShare(t, func(_ *testing.T, r *rig) {
		r.become(r.config.Share(), time.Hour) // so no count corrects the figure
		for range 80 {
			r.mustPut("f/same", mib)
		}
		r.mustPut("f/new", 30*mib)
	})
}

func TestQuotaHoldsAtANodeThatIsDrainedAfterItsCount(t *testing.T) {
	runRig(t, "", "f/=40MiB", true, func(r *rig) {
		r.become(1, time.Second)
		r.pass(20 * time.Second)
		r.become(0, time.Second)
		r.pass(2 * time.Second)
		r.fill()
		r.wantUsed(40 * mib)
	})
}

func TestFirstWriteWaitsForTheFirstCount(t *testing.T) {
	for _, before := range []string{"", "f/=none", "=1GiB"} {
		runRig(t, "f/=never", before, true, func(r *rig) {
			r.become(1, time.Second)
			r.elsewhere("f/other", 40*mib-blockBytes)
			r.reload("", "f/=40MiB")
			if err := r.put("f/small", small); !isExceeded(err) {
				t.Errorf("after the quota %q: got %v", before, err)
			}
		})
	}
}

func TestNodeThatCannotCountAdmitsOneQuotaAndWaitsOnce(t *testing.T) {
	runRig(t, "", "", true, func(r *rig) {
		r.listErr = errors.New("no majority")
		r.reload("", "f/=40MiB")
		began := time.Now()
		r.fill()
		if r.wantUsed(40 * mib); time.Since(began) > 7*time.Second {
			t.Errorf("the writes took %v", time.Since(began))
		}
	})
}

func TestCacheEvictsAtANodeWithoutCopies(t *testing.T) {
	runRig(t, "c/=30d", "c/=8MiB,evict", false, func(r *rig) {
		r.become(0, 200*time.Millisecond)
		r.pass(20 * time.Second)
		for i := range 200 {
			r.mustPut(fmt.Sprint("c/", i), mib/4)
			if used := r.used("c/"); used > 8*mib || i > 40 && used < 5*mib {
				t.Fatalf("after %d writes the cache uses %d bytes", i, used)
			}
		}
	})
}

// A node that joins or leaves holds few partitions. One large value in them says little about the others.
func TestOneCopyAtANodeWithFewPartitionsIsNoFlood(t *testing.T) {
	for _, quota := range []string{"f/=40MiB", "f/=40MiB,evict"} {
		runRig(t, "f/=30d", quota, false, func(r *rig) {
			for i := range 30 {
				r.mustPut(fmt.Sprint("f/", i), mib-blockBytes)
			}
			r.become(1.0/32, 200*time.Millisecond)
			r.pass(2 * time.Minute)
			for _, k := range []key.Key{"f/asks for a count", "f/comes during the count"} {
				r.elsewhere(k, mib-blockBytes)
				rec, _, _ := r.Read(t.Context(), k, false)
				r.Replaced(inventory.Summary{Key: k}, inventory.SummaryOf(k, &rec))
				r.pass(50 * time.Millisecond)
			}
			if got := r.Status()[1].QuotaUsed; got > 34*mib {
				t.Errorf("%s: the estimate is %d MiB, want about 32", quota, got/mib)
			}
			r.pass(time.Minute)
			r.wantUsed(32 * mib)
		})
	}
}
