package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/hang"
)

// DiskHangs reports whether the disk of the data directory has stopped answering.
func (n *Node) DiskHangs() bool { return n.disk.Err() != nil }

func (n *Node) logDiskChange(hung bool) {
	if hung {
		n.logger.Error("the disk does not answer, so this node has left the rotation until it does", "data", n.config.Directory.Path, "waited", hang.Timeout.String())
	} else {
		n.logger.Info("the disk answers again")
	}
}

// hungStopGrace is the time for the last responses, when a node stops while its disk hangs.
const hungStopGrace = 2 * time.Second

// awaitStop waits for the result of a node that is stopping. An orderly stop needs the disk, so awaitStop gives up if
// the disk hangs. That is as safe as a crash.
func (n *Node) awaitStop(stopped <-chan error) error {
	for {
		select {
		case err := <-stopped:
			return err
		case <-n.disk.Hung():
		}
		select {
		case err := <-stopped:
			return err
		case <-time.After(n.config.DrainDelay + hungStopGrace):
		}
		if err := n.disk.Err(); err != nil {
			return fmt.Errorf("%w, so the node stops without a checkpoint; the next start replays the journal", err)
		}
	}
}

// write carries out a client's write. If the disk begins to hang, it leaves the write behind and returns an error.
func (n *Node) write(ctx context.Context, p *parts, k key.Key, change register.Change, body io.Reader, size int64) (register.Outcome, error) {
	lent := &lentBody{body: body, left: size}
	if body != nil {
		body = lent
	}
	outcome, err := hang.Call(n.disk, func() (register.Outcome, error) { return p.coord.Write(ctx, k, change, body, size) }, nil)
	if errors.Is(err, hang.ErrAbandoned) && (body == nil || lent.revoke()) {
		err = &register.UnknownError{Cause: err}
	}
	return outcome, err
}

// A lentBody is a request's body that a write may read only until the request is answered.
type lentBody struct {
	mu   sync.Mutex // guards the fields below; held during a read
	body io.Reader  // nil once revoked
	left int64      // bytes not read yet; negative while their number is unknown
}

func (b *lentBody) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.body == nil {
		return 0, register.ErrHung
	}
	n, err := b.body.Read(p)
	if b.left -= int64(n); err == io.EOF {
		b.left = 0
	}
	return n, err
}

// revoke makes all further reads fail. It reports whether the whole value was read; if not, it cannot be written.
func (b *lentBody) revoke() (complete bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.body = nil
	return b.left == 0
}
