package main

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// tuneRuntime changes two defaults of Go's runtime, unless the environment sets them.
func tuneRuntime(getenv func(string) string) {
	if runtime.GOMAXPROCS(0) == 1 && getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(2) // on a single core, all requests would stop while one of them waits for the disk
	}
	if getenv("GOGC") == "" {
		enlargeHeap()
	}
}

// heapRoom is how many bytes may be allocated between two garbage collections, even if the live heap is small. The
// daemon's live heap is small and bounded, so by Go's default it would be collected many times a second under load.
const heapRoom = 64 << 20

// enlargeHeap adjusts the GC percentage after each garbage collection, based on the size of the live heap.
func enlargeHeap() {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	var collected func(*[16]byte)
	collected = func(*[16]byte) {
		metrics.Read(sample)
		debug.SetGCPercent(gcPercent(sample[0].Value.Uint64()))
		runtime.SetFinalizer(new([16]byte), collected) // the next collection finds this object dead, and calls collected
	}
	collected(nil)
}

// gcPercent returns the GOGC value for a live heap of this size. It exceeds Go's default of 100 where heapRoom needs
// more.
func gcPercent(live uint64) int {
	return int(max(100, heapRoom*100/max(live, heapRoom/gcShareMost)))
}

// gcShareMost limits gcPercent to this many times the live heap. Before the first collection, the live heap reads as 0.
const gcShareMost = 16
