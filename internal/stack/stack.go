// Package stack grows a short-lived goroutine's stack once, before its work begins.
//
// A new goroutine has a small stack. When the stack is too small, the runtime moves it to one of twice the size and
// adjusts every frame on it. An operation with deep calls pays for several such moves, each more expensive than the one
// before. A pool of goroutines does not help, since the garbage collector shrinks the stacks of waiting goroutines. But
// a move costs almost nothing while the stack is almost empty. So the goroutine calls Grow first.
package stack

// room is the number of stack bytes to reserve, which is more than the deepest operation uses. Together with a
// goroutine's initial frames, it results in a 16 KiB stack.
const room = 12 << 10

// Grow makes the stack of the calling goroutine as large as an operation needs. Call it before anything else.
func Grow() { grow(false) }

// grow has a large frame, so the runtime enlarges the stack at the call. Grow passes false, so the array is never
// zeroed.
//
//go:noinline
func grow(use bool) {
	if use {
		var all [room]byte
		touch(&all)
	}
}

//go:noinline
func touch(*[room]byte) {}
