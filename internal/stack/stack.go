// Package stack saves the CPU time that short-lived goroutines spend on growing their stacks.
//
// A new goroutine has a small stack. When the stack is too small, the runtime moves it to an area twice as large and
// adjusts every frame. An operation with deep calls pays for several such moves, each more expensive than the one
// before. Grow replaces them with one cheap move, made while the stack is almost empty. A Pool avoids that move too, by
// reusing goroutines.
package stack

// reserveBytes is the number of stack bytes to reserve. It exceeds the stack use of the deepest operation. To fit these
// bytes and the goroutine's initial frames, the runtime allocates a 16 KiB stack.
const reserveBytes = 12 << 10

// Grow enlarges the calling goroutine's stack enough for the deepest operation. Call it at the start of the goroutine.
func Grow() { grow(false) }

// grow has a large frame, so the runtime enlarges the stack at the call. The array below exists only to make the frame
// large. The frame has room for the array even if touchFrame is false. Grow passes false to avoid the cost of zeroing
// the array.
//
//go:noinline
func grow(touchFrame bool) {
	if touchFrame {
		var buf [reserveBytes]byte
		touch(&buf)
	}
}

//go:noinline
func touch(*[reserveBytes]byte) {}
