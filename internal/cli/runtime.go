package cli

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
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
