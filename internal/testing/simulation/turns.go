package simulation

// A turn is a coordinator's lock on a key that it is writing, with the queue of writes that wait for the lock.
type turn struct {
	queue []*waiter
}

type waiter struct {
	begin    func(release func())
	finished bool
}

// takeTurn serializes the writes of a key at one coordinator. It calls begin once the write holds the lock, or giveUp
// if the wait times out.
func (w *world) takeTurn(n *node, c *checker, begin func(release func()), giveUp func()) {
	release := func() { w.releaseTurn(n, c) }
	t := n.turns[c]
	if t == nil {
		n.turns[c] = &turn{}
		begin(release)
		return
	}
	self := &waiter{begin: begin}
	t.queue = append(t.queue, self)
	w.scheduleOn(n, operationTimeout, func() {
		if !self.finished {
			self.finished = true
			giveUp()
		}
	})
}

func (w *world) releaseTurn(n *node, c *checker) {
	t := n.turns[c]
	for len(t.queue) > 0 {
		next := t.queue[0]
		t.queue = t.queue[1:]
		if !next.finished {
			next.finished = true
			next.begin(func() { w.releaseTurn(n, c) })
			return
		}
	}
	delete(n.turns, c)
}
