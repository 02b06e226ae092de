// Package stack saves the CPU time that short-lived goroutines spend on growing their stacks.
//
// A new goroutine has a small stack. When the stack is too small, the runtime moves it to an area twice as large and
// adjusts every frame. An operation with deep calls pays for several such moves, each more expensive than the one
// before. Grow replaces them with one cheap move, made while the stack is almost empty. A Pool avoids that move too, by
// reusing goroutines. Without this package, three nodes take 7 % more processor time for a write, and 2 % for a read.
package stack

import "sync"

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

// idleMax limits the idle goroutines in a Pool. If that many are idle, a goroutine ends after its task.
const idleMax = 256

// A Pool runs tasks on goroutines that it reuses. Most tasks thus avoid the cost of growing a new stack. A task never
// waits for another: if no goroutine is idle, the Pool starts a new one. The zero value is ready to use.
//
// Each garbage collection halves the stack of an idle goroutine. A Pool therefore helps only if its goroutines run many
// tasks between two collections, as they do under load.
type Pool struct {
	mu     sync.Mutex    // guards the fields below
	idle   []chan func() // each idle goroutine waits on one of these channels for its next task
	closed bool
}

// Go runs task on another goroutine, like the go statement. It prefers the goroutine that became idle last, whose stack
// is most likely still in the CPU's cache.
func (p *Pool) Go(task func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := len(p.idle) - 1
	if last < 0 {
		go p.work(task)
		return
	}
	p.idle[last] <- task // never blocks: the channel is empty and has room for one task
	p.idle = p.idle[:last]
}

// work runs the given task, and then those that Go sends to this goroutine.
func (p *Pool) work(task func()) {
	Grow()
	tasks := make(chan func(), 1)
	for ; task != nil; task = <-tasks {
		task()
		if !p.addIdle(tasks) {
			return
		}
	}
}

// addIdle offers a goroutine for reuse. It returns false if the goroutine should end instead.
func (p *Pool) addIdle(tasks chan func()) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || len(p.idle) >= idleMax {
		return false
	}
	p.idle = append(p.idle, tasks)
	return true
}

// Close makes each goroutine end as soon as it is idle. Close does not wait for them. Go still works afterwards, but
// starts a new goroutine for each task.
func (p *Pool) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, tasks := range p.idle {
		close(tasks)
	}
	p.idle, p.closed = nil, true
}
