package simulation

// A turn is a coordinator's lock on a key that it is writing, with the queue of writes that wait for the lock.
type turn struct {
	queue []*waiter
}

type waiter struct {
	begin func(leave func())
	gone  bool
}

// takeTurn serializes the writes of a key at one coordinator. It calls begin once the write holds the lock, or giveUp
// if the wait times out.
func (w *world) takeTurn(n *node, c *checker, begin func(leave func()), giveUp func()) {
	leave := func() { w.leaveTurn(n, c) }
	t := n.turns[c]
	if t == nil {
		n.turns[c] = &turn{}
		begin(leave)
		return
	}
	mine := &waiter{begin: begin}
	t.queue = append(t.queue, mine)
	w.scheduleOn(n, patience, func() {
		if !mine.gone {
			mine.gone = true
			giveUp()
		}
	})
}

func (w *world) leaveTurn(n *node, c *checker) {
	t := n.turns[c]
	for len(t.queue) > 0 {
		next := t.queue[0]
		t.queue = t.queue[1:]
		if !next.gone {
			next.gone = true
			next.begin(func() { w.leaveTurn(n, c) })
			return
		}
	}
	delete(n.turns, c)
}
