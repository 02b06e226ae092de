package node

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/hang"
)

// The readiness type delays or refuses key requests until the node can serve them. The API opens before the node knows
// its cluster, so that clients can see what the node is waiting for. Requests for keys are refused until the cluster is
// known. After a restart, the node reads its cluster's settings from disk, but needs a moment to connect to its peers.
// A load balancer may not have noticed the restart, and may still send requests here. So during that moment, requests
// wait instead of failing. Requests also wait while the node checks with its peers that its own data directory is not
// outdated (rollback.go). If that check takes longer than two seconds, requests stop waiting and are refused.
type readiness struct{ *Node }

func (r readiness) Write(ctx context.Context, k key.Key, change register.Change, body io.Reader, size int64) (register.Outcome, error) {
	parts, err := r.awaitReady(ctx)
	if err != nil {
		return register.Outcome{}, err
	}
	outcome, err := r.write(ctx, parts, k, change, body, size)
	if _, unknown := errors.AsType[*register.UnknownError](err); err == nil || unknown {
		r.history.lastWrite.Store(int64(time.Since(r.history.opened)))
	}
	return outcome, err
}

func (r readiness) Read(ctx context.Context, k key.Key, eventual bool) (register.Record, io.ReadSeekCloser, error) {
	parts, err := r.awaitReady(ctx)
	if err != nil {
		return register.Record{}, nil, err
	}
	return parts.coord.Read(ctx, k, eventual)
}

func (r readiness) awaitReady(ctx context.Context) (*parts, error) {
	parts := r.parts.Load()
	if parts == nil || r.refusal.Load() != nil {
		return nil, r.notReadyError()
	}
	if r.serving() {
		return parts, nil
	}
	select {
	case <-r.peersReady:
		return r.awaitReady(ctx) // a refusal may have come meanwhile
	case <-r.startupWaitDone:
		return nil, r.notReadyError()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (r readiness) notReadyError() error { return &register.NotReadyError{Why: r.waitReason()} }

// writable returns an error if a write of the given size would be refused now. It runs for each write, so it only
// asks the parts that would refuse it.
func (n *Node) writable(size int64) error {
	parts := n.parts.Load()
	if parts == nil {
		return readiness{n}.notReadyError()
	}
	if err := parts.replica.Unfit(); err != nil {
		return err
	}
	if parts.repair.PurgesBehind() {
		return register.ErrPurgesBehind
	}
	disk := n.disk
	if size <= register.InlineMax {
		disk = nil // only the check of a long value asks the disk
	}
	_, err := hang.Call(disk, func() (struct{}, error) { return struct{}{}, parts.store.Writable(size) }, nil)
	if errors.Is(err, register.ErrFull) && len(n.view.Load().Members) > 1 {
		return nil // other nodes may have space, so attempt the write
	}
	return err
}
