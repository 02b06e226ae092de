package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/estorajed/estorajed/internal/peer/wire"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/valueio"
)

// Stage uploads a value ahead of the write that will use it. The peer stores the value under the given ID. The size
// argument is the value's length, or -1 if unknown. Stage reads the body piece by piece, as fast as the peer accepts
// the pieces. Stage may fail with the body's read error, a *DownError or a context error. It also returns errors from
// the peer's replica, such as register.ErrFull and ErrFailed.
func (p *Peer) Stage(ctx context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	s, err := p.beginTransfer()
	if err != nil {
		return register.Value{}, fmt.Errorf("stage the value on %v: %w", p.name(), err)
	}
	defer s.endTransfer()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	u := &upload{session: s, ctx: ctx, stallTimer: newWatchdog(p.peers.stallTimeout, func() { cancel(errStalled) })}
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
	stallTimer *watchdog
	stream     grpc.ClientStreamingClient[wire.Upload, wire.Staged]

	mu   sync.Mutex   // held while a piece is sent
	next *wire.Upload // message for the next piece; nil after the last piece, or after an error
	err  error        // error from the latest send
}

func (u *upload) run(id register.Stamp, body io.Reader, size int64) (v register.Value, err error) {
	u.stream, err = u.session.bulkClient.Stage(u.session.withHandshake(u.ctx, u.session.handshake.GetStart()))
	if err != nil {
		return v, u.session.transferError(u.ctx, err)
	}
	buffer := piecePool.Get().(*[pieceBytes]byte)
	defer piecePool.Put(buffer)
	staging := &wire.Staging{Time: uint64(id.Time), Node: uint32(id.Node), Size: size}
	staging.Traceparent, staging.Tracestate = u.session.peer.peers.inject(u.ctx)
	u.next = &wire.Upload{Staging: staging}
	done := make(chan struct{})
	defer close(done)
	go u.keepAlive(done)
	for {
		n, eof, err := valueio.Fill(body, buffer[:])
		if err != nil {
			return v, err // Stage cancels the stream, so the peer does not treat the partial value as complete
		}
		if err := u.send(buffer[:n], eof); err != nil || eof {
			return u.close(err)
		}
	}
}

// send sends one piece of the value. An empty piece with last == false is a keepalive.
func (u *upload) send(piece []byte, last bool) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.next == nil {
		return u.err
	}
	u.next.Piece = piece
	u.err = u.stallTimer.guard(func() error { return u.stream.Send(u.next) })
	if u.next = nil; !last && u.err == nil {
		u.next = &wire.Upload{}
	}
	return u.err
}

// keepAlive sends empty pieces at regular intervals, in case reading the body blocks. The HTTP client that sends the
// body may pause for minutes, but the peer aborts an upload that is silent for too long.
func (u *upload) keepAlive(done <-chan struct{}) {
	ticker := time.NewTicker(u.session.peer.peers.stallTimeout / 3)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			if u.send(nil, false) != nil {
				return // upload.run gets the same error when it sends the next piece
			}
		case <-done:
			return
		}
	}
}

// close waits for the peer's answer. sendErr is the error from the last send; io.EOF means that the peer has already
// answered.
func (u *upload) close(sendErr error) (v register.Value, err error) {
	if sendErr != nil && !errors.Is(sendErr, io.EOF) {
		return v, u.session.transferError(u.ctx, sendErr)
	}
	var staged *wire.Staged
	err = u.stallTimer.guard(func() (err error) {
		staged, err = u.stream.CloseAndRecv()
		return err
	})
	if err != nil {
		return v, u.session.transferError(u.ctx, err)
	}
	if staged.GetFault() != nil {
		return v, decodeFault(staged.GetFault())
	}
	return decodeValue(staged.GetValue())
}

// Stage is the server side of Peer.Stage. It stores the value at this node's replica.
func (s *server) Stage(stream grpc.ClientStreamingServer[wire.Upload, wire.Staged]) error {
	return s.runWithWatchdog(func(stallTimer *watchdog) error {
		body := &uploadReader{stream: stream, stallTimer: stallTimer}
		if err := body.receivePiece(); err != nil {
			return err
		}
		staging := body.piece.GetStaging()
		if staging == nil {
			return &refusal{ReasonMalformed, "the upload does not start with a staging ID"}
		}
		s.peers.config.Events.reportMessage(KindStage, false)
		ctx := stream.Context()
		if staging.GetTraceparent() != "" {
			ctx = s.peers.extract(ctx, staging.GetTraceparent(), staging.GetTracestate())
		}
		v, err := s.peers.config.Local.Stage(ctx, decodeStamp(staging.GetTime(), staging.GetNode()), body, staging.GetSize())
		if body.streamErr != nil {
			return body.streamErr // the stream has failed, so no answer can be sent
		}
		s.peers.config.Events.reportMessage(KindStage, true)
		if err != nil {
			return stream.SendAndClose(&wire.Staged{Fault: encodeFault(err)})
		}
		return stream.SendAndClose(&wire.Staged{Value: encodeValue(&v)})
	})
}

// An uploadReader is an io.Reader for a value that arrives on an upload stream.
type uploadReader struct {
	stream     grpc.ClientStreamingServer[wire.Upload, wire.Staged]
	stallTimer *watchdog
	piece      *wire.Upload
	rest       []byte // unread part of piece
	streamErr  error  // error that interrupted the stream
}

func (r *uploadReader) receivePiece() (err error) {
	err = r.stallTimer.guard(func() error {
		r.piece, err = r.stream.Recv()
		return err
	})
	r.rest = r.piece.GetPiece()
	return err
}

func (r *uploadReader) Read(p []byte) (int, error) {
	for len(r.rest) == 0 {
		if r.streamErr != nil {
			return 0, r.streamErr
		}
		if err := r.receivePiece(); err == io.EOF {
			return 0, io.EOF
		} else if err != nil {
			r.streamErr = err
		}
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
