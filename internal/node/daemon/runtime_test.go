package daemon

import (
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"testing"
)

func TestGCPercentFollowsLiveHeap(t *testing.T) {
	for _, tc := range []struct {
		live uint64
		want int
	}{
		{0, 1600},
		{4 << 20, 1600},
		{16 << 20, 400},
		{64 << 20, 100},
		{1 << 30, 100},
	} {
		if got := gcPercent(tc.live); got != tc.want {
			t.Errorf("GC target for a live heap of %d bytes: %d %%, want %d %%", tc.live, got, tc.want)
		}
	}
}

// This test counts the garbage collections of a process that allocates a lot and keeps little.
func TestGarbageCollectionsAreRare(t *testing.T) {
	const allocated = 1 << 30
	if os.Getenv("ALLOCATE") != "" {
		startGCTuner()
		for range allocated >> 10 {
			sink = make([]byte, 1<<10)
		}
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		os.Stdout.WriteString(strconv.Itoa(int(m.NumGC)))
		os.Exit(0)
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestGarbageCollectionsAreRare$")
	cmd.Env = append(os.Environ(), "ALLOCATE=1")
	out, err := cmd.Output()
	n, _ := strconv.Atoi(string(out))
	if err != nil || n < 1 || n > 2*allocated/heapHeadroom {
		t.Errorf("%q collections for %d bytes, %v; want about %d", out, allocated, err, allocated/heapHeadroom)
	}
}

var sink []byte

func TestKilledDatabaseCheckReportsNoDamage(t *testing.T) {
	for script, want := range map[string]string{
		"exit 0":                     "",
		"echo page 7; exit 1":        "db: page 7",
		"echo panic: page 7; exit 2": "db: panic: page 7",
		"kill -KILL $$":              "", // as the kernel does when memory is short
	} {
		got := ""
		if err := findDamage("db", exec.Command("sh", "-c", script)); err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", script, got, want)
		}
	}
	if err := findDamage("db", exec.Command("/nowhere/reader")); err != nil {
		t.Errorf("child process that cannot start: got %v, want no damage reported", err)
	}
}
