package peer

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
)

// Stage is the server side of Peer.Stage. It stores the value at this node's replica.
//
// A disk that stalls must not keep the stream, and the bytes that it has buffered, after the upload has ended. So the
// replica works on another goroutine, which reaches the stream only through a pointer that is cleared on return.
func (s *server) Stage(stream wire.Peer_StageServer) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	body := &uploadReader{stallTimer: newWatchdog(s.peers.stallTimeout, cancel)}
	body.stream.Store(&stream)
	defer body.stream.Store(nil)
	result := make(chan *wire.Staged, 1)
	s.wg.Go(func() { result <- s.stage(ctx, body) })
	select {
	case staged := <-result:
		if staged == nil {
			return body.err
		}
		s.peers.config.Events.reportMessage(KindStage, true)
		return stream.Send(staged)
	case <-ctx.Done():
		return status.Error(codes.DeadlineExceeded, errStalled.Error())
	case <-stream.Context().Done():
		return stream.Context().Err()
	}
}

// stage passes an upload to the replica. It returns nil if the stream has failed.
func (s *server) stage(ctx context.Context, body *uploadReader) *wire.Staged {
	if body.err = body.receivePiece(); body.err != nil {
		return nil
	}
	staging := body.staging
	s.peers.config.Events.reportMessage(KindStage, false)
	if staging.GetTraceparent() != "" {
		ctx = s.peers.extract(ctx, staging.GetTraceparent(), staging.GetTracestate())
	}
	v, err := s.peers.config.Local.Stage(ctx, decodeStamp(staging.GetTime(), staging.GetNode()), body, staging.GetSize())
	if err == nil && ctx.Err() != nil {
		s.peers.config.Local.Unstage(v) // the sender has given up
	}
	switch {
	case body.err != nil && body.err != io.EOF:
		return nil
	case err != nil:
		return &wire.Staged{Fault: encodeFault(err)}
	}
	return &wire.Staged{Value: encodeValue(&v)}
}

// An uploadReader is an io.Reader for a value that arrives on an upload stream.
type uploadReader struct {
	stream     atomic.Pointer[wire.Peer_StageServer]
	stallTimer *watchdog
	staging    *wire.Staging
	rest       []byte // unread part of the latest piece
	pieces     int
	length     int64 // bytes received
	whole      bool  // the sender has marked the last piece
	err        error // what ended the stream
}

func (r *uploadReader) Read(p []byte) (int, error) {
	for len(r.rest) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		r.err = r.receivePiece()
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// receivePiece returns io.EOF only after the whole value. A stream that merely ends is no proof of that.
func (r *uploadReader) receivePiece() error {
	stream := r.stream.Load()
	if stream == nil {
		return context.Canceled
	}
	return r.stallTimer.guard(func() error {
		m, err := (*stream).Recv()
		switch {
		case err == io.EOF && (r.staging.GetPaced() && !r.whole || r.length < r.staging.GetSize()):
			return fmt.Errorf("the upload was cut off after %d bytes: %w", r.length, context.Canceled)
		case status.Code(err) == codes.Canceled:
			return context.Canceled // the sender's failure, not the store's
		case err != nil:
			return err
		case r.staging == nil:
			if r.staging = m.GetStaging(); r.staging == nil {
				return &refusal{ReasonMalformed, "the upload does not start with a staging ID"}
			}
		}
		r.rest, r.whole = m.GetPiece(), m.GetLast()
		r.length += int64(len(r.rest))
		if len(r.rest) == 0 || r.whole || !r.staging.GetPaced() {
			return nil
		}
		if r.pieces++; r.pieces%piecesPerAck == 0 {
			_ = (*stream).Send(&wire.Staged{Taken: piecesPerAck}) // the next Recv reports a broken stream
		}
		return nil
	})
}
