package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/base/valueio"
	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/register"
)

// Stage uploads a value ahead of the write that will use it. The peer stores the value under the given ID. The size
// argument is the value's length, or -1 if unknown. Stage reads the body piece by piece, as fast as the peer accepts
// the pieces. Stage may fail with the body's read error, a *DownError or a context error. It also returns errors from
// the peer's replica, such as register.ErrFull and ErrFailed.
func (p *Peer) Stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	if p.lossy.Load() {
		return register.Value{}, errLossy
	}
	s, err := p.beginTransfer()
	if err != nil {
		return register.Value{}, fmt.Errorf("stage the value on %v: %w", p.name(), err)
	}
	defer s.endTransfer()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	u := &upload{session: s, ctx: ctx, cancel: cancel, stallTimer: newWatchdog(p.peers.stallTimeout, func() { cancel(errStalled) }), ended: make(chan struct{})}
	u.window.own, u.window.pool = make(chan struct{}, piecesPerAck), s.uploadWindow
	p.peers.config.Events.reportMessage(KindStage, true)
	v, err := u.run(id, body, size)
	if err != nil {
		return register.Value{}, fmt.Errorf("stage the value on %v: %w", p.name(), err)
	}
	p.peers.config.Events.reportMessage(KindStage, false)
	return v, nil
}

// An upload is one value on its way to a peer.
type upload struct {
	session    *session
	ctx        context.Context
	cancel     context.CancelCauseFunc
	stallTimer *watchdog
	stream     wire.Peer_StageClient
	window     uploadWindow

	ended     chan struct{} // closed when the two fields below are set
	result    *wire.Staged
	streamErr error

	mu  sync.Mutex // held while a message is sent
	err error      // error from the latest send; io.EOF also after the last piece
}

func (u *upload) run(id register.Stamp, body io.Reader, size int64) (v register.Value, err error) {
	u.stream, err = u.session.bulkClient.Stage(u.session.withHandshake(u.ctx, u.session.handshake.GetStart()))
	if err != nil {
		return v, u.session.transferError(u.ctx, err)
	}
	go u.receive()
	defer func() {
		u.cancel(nil)
		<-u.ended
		u.window.release(u.window.borrowed.Load())
	}()
	staging := &wire.Staging{Time: uint64(id.Time), Node: uint32(id.Node), Size: size, Paced: u.session.handshake.GetPaced()}
	staging.Traceparent, staging.Tracestate = u.session.peer.peers.inject(u.ctx)
	buffer := piecePool.Get().(*[pieceBytes]byte)
	defer piecePool.Put(buffer)
	// The header goes ahead alone, because the write's accept must not overtake it by much.
	err = u.send(&wire.Upload{Staging: staging})
	go u.keepAlive()
	for err == nil {
		n, eof, readErr := valueio.Fill(body, buffer[:])
		if readErr != nil {
			return v, readErr // this cancels the stream, so the peer does not treat the partial value as complete
		}
		err = u.send(&wire.Upload{Piece: buffer[:n], Last: eof})
	}
	return u.awaitResult(err)
}

// send sends one message. It returns io.EOF if no more can follow.
func (u *upload) send(m *wire.Upload) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.err != nil {
		return u.err
	}
	u.err = u.stallTimer.guard(func() error {
		if len(m.GetPiece()) > 0 && u.session.handshake.GetPaced() {
			if err := u.window.acquire(u.ended); err != nil {
				return err
			}
		}
		return u.stream.Send(m)
	})
	if m.GetLast() && u.err == nil { // only now: older releases take a closed stream for a whole value
		u.err = cmp.Or(u.stream.CloseSend(), io.EOF)
	}
	return u.err
}

// receive reads the peer's acknowledgements, and then its result.
func (u *upload) receive() {
	defer close(u.ended)
	for {
		if u.result, u.streamErr = u.stream.Recv(); u.result.GetTaken() == 0 {
			return
		}
		u.window.release(int64(u.result.GetTaken()))
	}
}

// keepAlive sends empty pieces at regular intervals, in case reading the body blocks. The HTTP client that sends the
// body may pause for minutes, but the peer aborts an upload that is silent for too long.
func (u *upload) keepAlive() {
	for range sleep.Every(u.ctx, u.session.peer.peers.stallTimeout/3) {
		if u.send(&wire.Upload{}) != nil {
			return // upload.run gets the same error when it sends the next piece
		}
	}
}

// awaitResult waits for the peer's answer. sendErr is the error from the last send.
func (u *upload) awaitResult(sendErr error) (v register.Value, err error) {
	if err = sendErr; errors.Is(sendErr, io.EOF) {
		err = u.stallTimer.guard(func() error {
			<-u.ended
			return u.streamErr
		})
	}
	if err != nil {
		return v, u.session.transferError(u.ctx, err)
	}
	if u.result.GetFault() != nil {
		return v, decodeFault(u.result.GetFault())
	}
	return decodeValue(u.result.GetValue())
}
