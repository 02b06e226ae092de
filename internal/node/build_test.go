package node

import "testing"

func TestWaitersLeaveConnectionsAndFilesForOthers(t *testing.T) {
	for descriptors, want := range map[uint64][3]int{
		160: {80, 52, 5}, 8192: {4096, 2713, 271}, 19_192: {15_096, 10_000, 1000}, 1 << 63: {15_096, 10_000, 1000},
	} {
		if l := apiLimits(descriptors); [3]int{l.Connections, l.Polls, l.Streams} != want {
			t.Errorf("%d descriptors: %d connections, %d polls, %d streams; want %v", descriptors, l.Connections, l.Polls, l.Streams, want)
		}
	}
}
