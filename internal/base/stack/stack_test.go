package stack

import (
	"testing"
	"unsafe"
)

// After Grow, calls that fit into the reserved space do not make the runtime move the stack. Without Grow, the same
// calls do move it.
func TestGrow(t *testing.T) {
	for _, callGrow := range []bool{true, false} {
		moved := make(chan bool)
		go func() {
			if callGrow {
				Grow()
			}
			var marker byte
			before := uintptr(unsafe.Pointer(&marker))
			recurse(reserveBytes * 3 / 4 / frameBytes)
			moved <- uintptr(unsafe.Pointer(&marker)) != before
		}()
		if <-moved == callGrow {
			t.Errorf("Grow called: %v, stack moved: %v; want it to move only without Grow", callGrow, callGrow)
		}
	}
}

const frameBytes = 256 // minimum stack usage of one call of recurse, in bytes

//go:noinline
func recurse(depth int) byte {
	var buf [frameBytes]byte
	if depth > 0 {
		buf[depth%frameBytes] = recurse(depth - 1)
	}
	return buf[depth%frameBytes]
}

func BenchmarkDeepCallsInNewGoroutine(b *testing.B) {
	for _, callGrow := range []bool{false, true} {
		name := "default"
		if callGrow {
			name = "grown"
		}
		b.Run(name, func(b *testing.B) {
			done := make(chan bool)
			for b.Loop() {
				go func() {
					if callGrow {
						Grow()
					}
					recurse(reserveBytes / frameBytes / 2)
					done <- true
				}()
				<-done
			}
		})
	}
}
