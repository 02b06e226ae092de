package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc"

	"github.com/estorajed/estorajed/internal/base/valueio"
	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// fetch returns the peer's own copy of k. If the "coordinated" argument is true, fetch returns the result of a
// linearizable read instead. The value is streamed as the caller reads it, and later writes to the key do not affect
// it. The context limits only this call: the stream lasts until the returned reader is closed.
func (p *Peer) fetch(ctx context.Context, k key.Key, coordinated bool) (register.Record, io.ReadSeekCloser, error) {
	s, err := p.beginTransfer()
	if err != nil {
		return register.Record{}, nil, fmt.Errorf("fetch from %v: %w", p.name(), err)
	}
	f := &fetchReader{session: s}
	if s.handshake.GetPaced() {
		f.window.pool = p.peers.fetchWindows
	}
	var cancel context.CancelCauseFunc
	f.ctx, cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	f.cancel = func() { cancel(nil); f.window.close(); s.endTransfer() }
	f.stallTimer = newWatchdog(p.peers.stallTimeout, func() { cancel(errStalled) })
	stop := context.AfterFunc(ctx, func() { cancel(ctx.Err()) })
	p.peers.config.Events.reportMessage(KindFetch, true)
	first := &wire.Wanted{Key: []byte(k), Coordinated: coordinated}
	first.Traceparent, first.Tracestate = p.peers.inject(ctx)
	rec, err := f.open(first)
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		f.cancel()
		return register.Record{}, nil, fmt.Errorf("fetch from %v: %w", p.name(), err)
	}
	p.peers.config.Events.reportMessage(KindFetch, false)
	if !rec.Present() {
		f.cancel()
		return *rec, nil, nil
	}
	f.length = rec.Value.Length
	return *rec, f, nil
}

// A fetchReader streams a value from a peer on demand, in chunks called pieces. The peer sends no piece before the
// first Read. After a Seek, the next Read asks the peer to continue from the new offset.
type fetchReader struct {
	session    *session
	ctx        context.Context
	cancel     func()
	stallTimer *watchdog
	stream     grpc.BidiStreamingClient[wire.Wanted, wire.Given]
	window     fetchWindow
	start      int64 // offset of the latest request
	length     int64
	offset     int64  // offset of the next byte that Read returns
	streaming  bool   // the peer was asked to stream from the current offset
	seq        uint32 // sequence number of the latest request; pieces for earlier requests are dropped
	rest       []byte // unread part of the last piece
	err        error  // first error from Read; later Reads return the same error
	closed     bool
}

func (f *fetchReader) open(req *wire.Wanted) (rec *register.Record, err error) {
	s := f.session
	if f.stream, err = s.bulkClient.Fetch(s.withHandshake(f.ctx, s.handshake.GetStart())); err != nil {
		return nil, s.transferError(f.ctx, err)
	}
	var resp *wire.Given
	err = f.stallTimer.guard(func() (err error) {
		if err = f.stream.Send(req); err == nil || errors.Is(err, io.EOF) {
			resp, err = f.stream.Recv()
		}
		return err
	})
	if err != nil {
		return nil, s.transferError(f.ctx, err)
	}
	if resp.GetFault() != nil {
		return nil, decodeFault(resp.GetFault())
	}
	if rec, err = decodeRecord(resp.GetCopy().GetRecord()); err != nil {
		return nil, s.peer.reportMalformed(err)
	}
	return rec, nil
}

func (f *fetchReader) Read(b []byte) (int, error) {
	switch {
	case f.closed:
		return 0, errReaderClosed
	case f.err != nil:
		return 0, f.err
	case f.offset >= f.length:
		return 0, io.EOF
	case len(b) == 0:
		return 0, nil
	}
	for len(f.rest) == 0 {
		if err := f.receivePiece(); err != nil {
			f.err = fmt.Errorf("reading a value from %v, at byte %d of %d: %w", f.session.peer.name(), f.offset, f.length, err)
			return 0, f.err
		}
	}
	n := copy(b, f.rest)
	f.rest = f.rest[n:]
	f.offset += int64(n)
	return n, nil
}

var errReaderClosed = errors.New("the value's reader is closed")

// receivePiece waits for the next piece. If necessary, it first asks the peer to stream from the current offset.
func (f *fetchReader) receivePiece() error {
	return f.stallTimer.guard(func() error {
		if !f.streaming || f.window.due(f.offset, f.length) {
			if !f.streaming {
				f.seq, f.start, f.streaming = f.seq+1, f.offset, true
				f.window.size, f.window.limit = 0, 0 // the wait after a seek says nothing of the link
			}
			if err := f.stream.Send(&wire.Wanted{Number: f.seq, Offset: f.start, Limit: f.window.move(f.offset)}); err != nil && !errors.Is(err, io.EOF) {
				return f.session.transferError(f.ctx, err)
			}
		}
		began := time.Now()
		resp, err := f.stream.Recv()
		f.window.waited += time.Since(began)
		if err != nil {
			return f.session.transferError(f.ctx, err)
		}
		if resp.GetNumber() != f.seq {
			return nil // drop this piece: it was requested before the last Seek
		}
		f.rest = resp.GetPiece()
		switch {
		case resp.GetFault() != nil:
			return decodeFault(resp.GetFault())
		case len(f.rest) == 0:
			return io.ErrUnexpectedEOF
		case int64(len(f.rest)) > f.length-f.offset:
			return f.session.peer.reportMalformed(malformed("the received data exceeds the value's length"))
		}
		return nil
	})
}

// Seek moves to another offset. Bytes already in flight for the old offset are discarded; they amount to one
// flow-control window at most.
func (f *fetchReader) Seek(offset int64, whence int) (int64, error) {
	offset, err := valueio.Position(f.offset, f.length, offset, whence)
	if err != nil {
		return offset, err
	}
	if offset != f.offset {
		f.offset, f.rest, f.streaming = offset, nil, false
	}
	return offset, nil
}

func (f *fetchReader) Close() error {
	if !f.closed {
		f.closed = true
		f.cancel()
	}
	return nil
}

// Fetch streams a value to another node. By default it sends this node's own copy. If the request sets Coordinated, it
// sends the result of a linearizable read instead.
func (s *server) Fetch(stream grpc.BidiStreamingServer[wire.Wanted, wire.Given]) error {
	return s.runWithWatchdog(func(stallTimer *watchdog) error {
		var first *wire.Wanted
		err := stallTimer.guard(func() (err error) {
			first, err = stream.Recv()
			return err
		})
		if err != nil {
			return err
		}
		k, err := decodeKey(first.GetKey())
		if err != nil {
			return &refusal{ReasonMalformed, err.Error()}
		}
		s.peers.config.Events.reportMessage(KindFetch, false)
		ctx := stream.Context()
		if first.GetTraceparent() != "" {
			ctx = s.peers.extract(ctx, first.GetTraceparent(), first.GetTracestate())
		}
		read := s.peers.config.Local.Read
		if first.GetCoordinated() {
			read = s.peers.config.Local.Get
		}
		rec, body, err := read(ctx, k)
		if body != nil {
			defer body.Close()
		}
		s.peers.config.Events.reportMessage(KindFetch, true)
		if err != nil {
			return stream.Send(&wire.Given{Fault: encodeFault(err)})
		}
		rec.Value.Inline, rec.Value.Stage = nil, register.Stamp{}
		if err := stream.Send(&wire.Given{Copy: &wire.Copy{Record: encodeRecord(&rec)}}); err != nil || body == nil {
			return err
		}
		vs := &valueSender{server: s, stream: stream, body: body, requests: make(chan *wire.Wanted, 1)}
		s.wg.Go(vs.receiveRequests)
		return vs.run()
	})
}

// A valueSender sends a value to another node. It has no timeout, so the receiving node may read as slowly as it likes.
// The stream ends when that node closes its reader. If that node hangs, its connection times out, which also ends the
// stream.
type valueSender struct {
	*server
	stream   grpc.BidiStreamingServer[wire.Wanted, wire.Given]
	body     io.ReadSeeker
	requests chan *wire.Wanted // holds only the latest request; closed when no more requests can arrive
}

// receiveRequests keeps the latest request in vs.requests, and drops earlier ones.
func (vs *valueSender) receiveRequests() {
	defer close(vs.requests)
	for {
		req, err := vs.stream.Recv()
		if err != nil {
			return
		}
		select {
		case <-vs.requests:
		default:
		}
		vs.requests <- req
	}
}

// run sends the value from the requested offset on, up to the requested limit. Between pieces, it takes new requests.
func (vs *valueSender) run() error {
	buffer := piecePool.Get().(*[pieceBytes]byte)
	defer piecePool.Put(buffer)
	var req *wire.Wanted
	var offset int64
	var err error
	for eof := true; ; {
		if eof || req.GetLimit() > 0 && offset >= req.GetLimit() || len(vs.requests) > 0 {
			next, open := <-vs.requests
			if !open {
				return nil
			}
			if req == nil || next.GetNumber() != req.GetNumber() {
				offset, eof = next.GetOffset(), false
				_, err = vs.body.Seek(offset, io.SeekStart)
			}
			req = next
			continue
		}
		resp := &wire.Given{Number: req.GetNumber()}
		var n int
		if err == nil {
			n, eof, err = valueio.Fill(vs.body, buffer[:])
		}
		resp.Piece, offset = buffer[:n], offset+int64(n)
		if err != nil && n == 0 {
			resp.Fault, eof = encodeFault(err), true
		}
		if sendErr := vs.stream.Send(resp); sendErr != nil {
			return sendErr
		}
	}
}
