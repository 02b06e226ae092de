package daemon

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// tuneRuntime adjusts GOMAXPROCS and GOGC. A value that is set in the environment stays unchanged.
func tuneRuntime(getenv func(string) string) {
	if runtime.GOMAXPROCS(0) == 1 && getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(2) // with GOMAXPROCS=1, a request that waits for the disk would block all others
	}
	if getenv("GOGC") == "" {
		startGCTuner()
	}
}

// The daemon tries to let the heap grow by at least heapHeadroom bytes between garbage collections.
// By default, Go collects whenever the heap has doubled. The daemon's live heap is small, so under load it would double
// many times a second.
const heapHeadroom = 64 << 20

// startGCTuner adjusts the GC percentage after each garbage collection, based on the size of the live heap.
func startGCTuner() {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	var afterGC func(*[16]byte)
	afterGC = func(*[16]byte) {
		metrics.Read(sample)
		debug.SetGCPercent(gcPercent(sample[0].Value.Uint64()))
		// Allocate a dummy object that nothing refers to. The next collection finds it and runs its finalizer, which is
		// afterGC again.
		runtime.SetFinalizer(new([16]byte), afterGC)
	}
	afterGC(nil)
}

// gcPercent returns the GOGC value for a live heap of this size. The result is Go's default of 100, or higher if that
// is needed to allow heapHeadroom bytes between collections.
func gcPercent(live uint64) int {
	return int(max(100, heapHeadroom*100/max(live, heapHeadroom/maxGCFactor)))
}

// maxGCFactor caps gcPercent at 100*maxGCFactor. A cap is needed because gcPercent divides by the size of the live
// heap, which is reported as 0 before the first collection.
const maxGCFactor = 16

// memoryLimit returns the least of the machine's memory, the cgroup's limit and GOMEMLIMIT, in bytes.
func memoryLimit() uint64 {
	least := uint64(debug.SetMemoryLimit(-1))
	for _, limit := range []memlimit.Provider{memlimit.FromSystem, memlimit.FromCgroup} {
		if bytes, err := limit(); err == nil && bytes > 0 {
			least = min(least, bytes)
		}
	}
	return least
}

// cacheSizeFor returns the default of -cache-size. The heap grows to twice what is live, and the manual promises that
// 1 GiB is enough for a node.
func cacheSizeFor(memory uint64) int64 { return int64(min(max(memory/8, 1<<20), 256<<20)) }
