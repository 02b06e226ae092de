package replica

import (
	"context"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// A write goes on once a majority has staged its value. So an accept may reach a slower replica before the bytes do. It
// then waits for them, with the key's turn, as it would for a slow disk.
const (
	overtakeMax = 2 * time.Second // by how much an accept may precede the start of its upload
	// yieldAfter is how long a prepare waits behind such an accept. No other replica has answered it by then, so the
	// key needs this one. The accept then gives up. So does a fetch, if the prepare's write does not need the old value.
	yieldAfter = 1 * time.Second
)

// The uploads type tracks the long values that are being staged, and the accepts that wait for them.
type uploads struct {
	mu      sync.Mutex                       // guards the fields below
	ended   map[register.Stamp]chan struct{} // by staging ID; closed when the upload ends, and kept for overtakeMax
	begun   chan struct{}                    // closed when the next upload begins; made on demand
	waiting map[key.Key]func(overwrite bool) // ends the wait of the request that has the key's turn
}

// begin notes an upload, unless it is known already. The caller must call end.
func (u *uploads) begin(id register.Stamp) (end func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.ended[id] != nil {
		return func() {}
	}
	ended := make(chan struct{})
	u.ended[id] = ended
	if u.begun != nil {
		close(u.begun)
		u.begun = nil
	}
	return func() {
		close(ended)
		time.AfterFunc(overtakeMax, func() {
			u.mu.Lock()
			defer u.mu.Unlock()
			delete(u.ended, id)
		})
	}
}

// await waits for the end of an upload. It returns false if the upload does not begin within patience. The caller holds
// the key's turn.
func (u *uploads) await(ctx context.Context, k key.Key, id register.Stamp, patience time.Duration) bool {
	ctx, done := u.interruptible(ctx, k, false)
	defer done()
	beginCtx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		u.mu.Lock()
		if u.begun == nil {
			u.begun = make(chan struct{})
		}
		ended, begun := u.ended[id], u.begun
		u.mu.Unlock()
		if ended != nil {
			select {
			case <-ended:
			case <-ctx.Done():
			}
			return true
		}
		select {
		case <-begun:
		case <-beginCtx.Done():
			return false
		}
	}
}

// interruptible returns a context that u.interrupt ends. The caller holds the key's turn, and must call done.
func (u *uploads) interruptible(ctx context.Context, k key.Key, onlyToOverwrite bool) (_ context.Context, done func()) {
	ctx, cancel := context.WithCancel(ctx)
	u.mu.Lock()
	defer u.mu.Unlock()
	u.waiting[k] = func(overwrite bool) {
		if overwrite || !onlyToOverwrite {
			cancel()
		}
	}
	return ctx, func() {
		cancel()
		u.mu.Lock()
		defer u.mu.Unlock()
		delete(u.waiting, k)
	}
}

func (u *uploads) interrupt(k key.Key, overwrite bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if end := u.waiting[k]; end != nil {
		end(overwrite)
	}
}
