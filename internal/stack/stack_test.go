package stack

import (
	"testing"
	"unsafe"
)

// After Grow, calls that fit into the reserved space do not make the runtime move the stack. Without Grow, the same
// calls do move it.
func TestGrow(t *testing.T) {
	for _, grows := range []bool{true, false} {
		moved := make(chan bool)
		go func() {
			if grows {
				Grow()
			}
			var here byte
			before := uintptr(unsafe.Pointer(&here))
			dig(room * 3 / 4 / frame)
			moved <- uintptr(unsafe.Pointer(&here)) != before
		}()
		if <-moved == grows {
			t.Errorf("Grow called: %v, stack moved: %v; want it to move only without Grow", grows, !grows)
		}
	}
}

const frame = 256 // minimum stack usage of one call of dig, in bytes

//go:noinline
func dig(depth int) byte {
	var some [frame]byte
	if depth > 0 {
		some[depth%frame] = dig(depth - 1)
	}
	return some[depth%frame]
}

func BenchmarkDeepCallsInNewGoroutine(b *testing.B) {
	for _, grows := range []bool{false, true} {
		name := "default"
		if grows {
			name = "grown"
		}
		b.Run(name, func(b *testing.B) {
			done := make(chan bool)
			for b.Loop() {
				go func() {
					if grows {
						Grow()
					}
					dig(room / frame / 2)
					done <- true
				}()
				<-done
			}
		})
	}
}
