package daemon

import (
	"runtime/debug"
	"testing"
)

func TestCacheFollowsTheMemory(t *testing.T) {
	for memory, want := range map[uint64]int64{1: 1 << 20, 256 << 20: 32 << 20, 1 << 30: 128 << 20, 1 << 40: 256 << 20} {
		if got := cacheSizeFor(memory); got != want {
			t.Errorf("with %d bytes of memory, the cache has %d, want %d", memory, got, want)
		}
	}
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(200 << 20))
	if got := memoryLimit(); got != 200<<20 {
		t.Errorf("with GOMEMLIMIT=200MiB, the limit is %d", got)
	}
}
