package coordinator

import "sync"

// An inbox queues the replicas' replies to one operation's messages. Adding a reply must never block, because the
// goroutine that adds it also delivers the replies of other operations. The queue holds at most one reply for each
// message that the operation has sent.
type inbox struct {
	ready chan struct{} // holds a token while replies are queued; capacity 1

	mu      sync.Mutex // guards the fields below
	replies []*reply
	closed  bool // the operation has ended, so new replies are dropped

	repliesBuf [membersMax / 2]*reply // backing array for replies, to save an allocation
}

func (in *inbox) init() { in.ready, in.replies = make(chan struct{}, 1), in.repliesBuf[:0] }

// put adds a reply to the queue.
func (in *inbox) put(resp *reply) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.closed {
		resp.discard()
		return
	}
	if in.replies = append(in.replies, resp); len(in.replies) == 1 {
		in.ready <- struct{}{}
	}
}

// take removes the oldest reply from the queue. The caller must first have received the token from in.ready.
func (in *inbox) take() *reply {
	in.mu.Lock()
	defer in.mu.Unlock()
	resp := in.replies[0]
	if in.replies = in.replies[1:]; len(in.replies) > 0 {
		in.ready <- struct{}{}
	}
	return resp
}

// close drops the queued replies, and all that arrive later.
func (in *inbox) close() {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, resp := range in.replies {
		resp.discard()
	}
	in.closed, in.replies = true, nil
}

// discard closes the reader of the reply's value, if there is one.
func (resp *reply) discard() {
	if resp.body != nil {
		resp.body.Close()
	}
}
