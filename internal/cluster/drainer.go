package cluster

import (
	"context"
	"fmt"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A drainer intercepts all requests to this node's etcd, so that etcd can stop gracefully. When etcd is about to stop,
// the drainer refuses new requests, ends streams, and waits for requests in flight. Without the drainer, etcd would
// wait for clients to end their watches, which they never do. If a request panics, the drainer recovers and calls
// onPanic, which stops etcd. The process keeps running.
type drainer struct {
	streamCtx     context.Context // canceled by drainer.shut
	cancelStreams context.CancelFunc
	onPanic       func(error)

	mu       sync.Mutex
	isShut   bool
	inFlight sync.WaitGroup // counts requests in flight; none is added once isShut is set
}

func newDrainer(onPanic func(error)) *drainer {
	d := &drainer{onPanic: onPanic}
	d.streamCtx, d.cancelStreams = context.WithCancel(context.Background())
	return d
}

// options returns the gRPC options that make etcd's server pass all requests through the drainer.
func (d *drainer) options() []grpc.ServerOption {
	return []grpc.ServerOption{grpc.ChainUnaryInterceptor(d.interceptUnary), grpc.ChainStreamInterceptor(d.interceptStream)}
}

// shut refuses new requests and ends all streams. The returned channel is closed when no request is under way.
func (d *drainer) shut() <-chan struct{} {
	d.mu.Lock()
	d.isShut = true
	d.mu.Unlock()
	d.cancelStreams()
	drained := make(chan struct{})
	go func() {
		d.inFlight.Wait()
		close(drained)
	}()
	return drained
}

// enter admits a request. Once the drainer is shut, enter returns an error instead. That error makes the client retry
// with the etcd of another node.
func (d *drainer) enter() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.isShut {
		return status.Error(codes.Unavailable, "etcdserver: this voter is stopping")
	}
	d.inFlight.Add(1)
	return nil
}

// leave marks a request as finished. If the request panicked, leave recovers and stores an error in *err.
func (d *drainer) leave(err *error) {
	if cause := recover(); cause != nil {
		*err = status.Errorf(codes.Unavailable, "etcdserver: panic: %v", cause)
		d.onPanic(fmt.Errorf("etcd panicked: %v", cause))
	}
	d.inFlight.Done()
}

func (d *drainer) interceptUnary(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (response any, err error) {
	if err := d.enter(); err != nil {
		return nil, err
	}
	defer d.leave(&err)
	return next(ctx, request)
}

func (d *drainer) interceptStream(srv any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) (err error) {
	if err := d.enter(); err != nil {
		return err
	}
	defer d.leave(&err)
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	defer context.AfterFunc(d.streamCtx, cancel)()
	return next(srv, boundStream{stream, ctx})
}

// A boundStream is a stream whose context is canceled when the drainer is shut.
type boundStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s boundStream) Context() context.Context { return s.ctx }
