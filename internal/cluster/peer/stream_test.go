package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// A patternReader is a generated body in which each byte is computed from its offset. It records how far it has been
// read.
type patternReader struct {
	length   int64
	offset   atomic.Int64
	closed   atomic.Bool
	finalErr error // returned at the end instead of io.EOF
	release  chan struct{}
	blockAt  int64 // from this offset on, Read blocks until the release channel (if any) is closed
}

func (p *patternReader) Read(b []byte) (int, error) {
	offset := p.offset.Load()
	if p.release != nil && offset >= p.blockAt {
		<-p.release
	}
	n := min(int64(len(b)), p.length-offset)
	for i := range n {
		b[i] = byte((offset + i) * 31 >> 3)
	}
	p.offset.Add(n)
	if n == 0 && len(b) > 0 {
		if p.finalErr != nil {
			return 0, p.finalErr
		}
		return 0, io.EOF
	}
	return int(n), nil
}

func (p *patternReader) Seek(offset int64, _ int) (int64, error) {
	p.offset.Store(offset)
	return offset, nil
}

func (p *patternReader) Close() error {
	p.closed.Store(true)
	return nil
}

// patternBytes returns the bytes that a patternReader generates between two offsets.
func patternBytes(from, to int64) []byte {
	p := &patternReader{length: to}
	p.offset.Store(from)
	b, _ := io.ReadAll(p)
	return b
}

const mebibyte = 1 << 20

// serveBody makes a node's replica and coordinator return body for every key.
func serveBody(server *node, body *patternReader) {
	serve := func(context.Context, key.Key) (register.Record, io.ReadSeekCloser, error) {
		return dataRecord(int(body.length)), body, nil
	}
	server.local.read, server.local.get = serve, serve
}

func TestValuesAreStagedCompletely(t *testing.T) {
	server, peer := startPair(t, nil)
	server.local.stage = func(_ context.Context, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
		b, err := io.ReadAll(body)
		if size >= 0 && size != int64(len(b)) {
			t.Errorf("received %d bytes, want the announced %d", len(b), size)
		}
		v := register.Value{Length: int64(len(b)), Sum: xxhash.Sum64(b), Stage: id}
		if len(b) <= register.InlineMax {
			v.Inline, v.Stage = b, register.Stamp{}
		}
		return v, err
	}
	for _, length := range []int64{0, 1, register.InlineMax, register.InlineMax + 1, 3 * mebibyte} {
		for _, size := range []int64{length, -1} {
			v, err := peer.Stage(t.Context(), stampAt(5, 1), &patternReader{length: length}, size)
			if err != nil || v.Length != length || v.Sum != xxhash.Sum64(patternBytes(0, length)) {
				t.Fatalf("%d bytes: %v, %v", length, v, err)
			}
			if long := length > register.InlineMax; long != (v.Stage == stampAt(5, 1)) || long == (v.Inline != nil) {
				t.Errorf("%d bytes: got %v; want long values staged and short values inline", length, v)
			}
		}
	}
}

func TestStagingWaitsForDisk(t *testing.T) {
	server, peer := startPair(t, nil)
	release := make(chan struct{})
	server.local.stage = func(_ context.Context, _ register.Stamp, body io.Reader, _ int64) (register.Value, error) {
		<-release
		n, err := io.Copy(io.Discard, body)
		return register.Value{Length: n}, err
	}
	body := &patternReader{length: 64 * mebibyte}
	done := make(chan error, 1)
	go func() {
		v, err := peer.Stage(t.Context(), stampAt(1, 1), body, body.length)
		if err == nil && v.Length != body.length {
			err = fmt.Errorf("the server received %d bytes, want the whole body", v.Length)
		}
		done <- err
	}()
	poll.Until(t, testTimeout, func() error {
		if body.offset.Load() < wideWindow-streamWindow {
			return errors.New("the client has not read a wide window of the body")
		}
		return nil
	})
	for range 100 {
		runtime.Gosched()
		if bytesRead := body.offset.Load(); bytesRead > wideWindow+2*streamWindow {
			t.Fatalf("%d bytes of the body were read while the disk was blocked, want about one wide window", bytesRead)
		}
	}
	if n := peer.status().Streams; n != 1 {
		t.Errorf("%d streams are open, want 1", n)
	}
	close(release)
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func TestManyLongValuesUseLittleMemory(t *testing.T) {
	server, peer := startPair(t, nil)
	server.local.stage = func(_ context.Context, _ register.Stamp, body io.Reader, _ int64) (register.Value, error) {
		n, err := io.Copy(io.Discard, body)
		return register.Value{Length: n}, err
	}
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	const streams, valueSize = 16, 24 * mebibyte
	errs := make(chan error, streams)
	for range streams {
		go func() {
			_, err := peer.Stage(t.Context(), stampAt(1, 1), &patternReader{length: valueSize}, valueSize)
			errs <- err
		}()
	}
	for range streams {
		if err := <-errs; err != nil {
			t.Error(err)
		}
	}
	runtime.ReadMemStats(&after)
	if grown := int64(after.HeapSys) - int64(before.HeapSys); grown > 128*mebibyte {
		t.Errorf("the heap grew by %d MiB for %d concurrent values (%d MiB in total), want at most 128 MiB", grown/mebibyte, streams, streams*valueSize/mebibyte)
	}
}

func TestFailedBodyEndsStaging(t *testing.T) {
	server, peer := startPair(t, nil)
	serverErr := make(chan error, 1)
	server.local.stage = func(_ context.Context, _ register.Stamp, body io.Reader, _ int64) (register.Value, error) {
		_, err := io.Copy(io.Discard, body)
		serverErr <- err
		return register.Value{}, err
	}
	for _, fault := range []error{errOther, io.ErrUnexpectedEOF} {
		// The body exceeds what can be in flight, so the server starts reading before the body fails.
		_, err := peer.Stage(t.Context(), stampAt(1, 1), &patternReader{length: 2 * wideWindow, finalErr: fault}, -1)
		if !errors.Is(err, fault) {
			t.Errorf("Stage returned %v, want the injected error", err)
		}
		if err := <-serverErr; err == nil {
			t.Error("the server read a truncated value without an error")
		}
	}
}

func TestRefusedStagingStopsReadingBody(t *testing.T) {
	server, peer := startPair(t, nil)
	server.local.stage = func(_ context.Context, _ register.Stamp, body io.Reader, _ int64) (register.Value, error) {
		_, _ = io.CopyN(io.Discard, body, 1000)
		return register.Value{}, register.ErrFull
	}
	body := &patternReader{length: 64 * mebibyte}
	if _, err := peer.Stage(t.Context(), stampAt(1, 1), body, body.length); !errors.Is(err, register.ErrFull) {
		t.Errorf("Stage returned %v, want the injected error", err)
	}
	if bytesRead := body.offset.Load(); bytesRead > wideWindow+2*streamWindow {
		t.Errorf("%d bytes of a refused value were read, want at most about one wide window", bytesRead)
	}
}

func TestStalledStreamIsCutOff(t *testing.T) {
	server, peer := startPair(t, nil)
	peer.peers.stallTimeout = time.Second
	release := make(chan struct{})
	defer close(release)
	server.local.stage = func(ctx context.Context, _ register.Stamp, _ io.Reader, _ int64) (register.Value, error) {
		select {
		case <-ctx.Done():
		case <-release:
		}
		return register.Value{}, ctx.Err()
	}
	if _, err := peer.Stage(t.Context(), stampAt(1, 1), &patternReader{length: 64 * mebibyte}, -1); !errors.Is(err, errStalled) {
		t.Errorf("stage: %v", err)
	}
	serveBody(server, &patternReader{length: 64 * mebibyte, blockAt: mebibyte, release: release})
	_, body, err := peer.Read(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	defer body.Close()
	if n, err := io.Copy(io.Discard, body); n > 2*mebibyte || !errors.Is(err, errStalled) {
		t.Errorf("fetch: read %d bytes, then got %v; want errStalled within 2 MiB", n, err)
	}
}

// A client may pause an upload or download for minutes. The stream between the nodes is then idle, but must stay open.
func TestPausingClientKeepsItsStream(t *testing.T) {
	network := newNetwork(t)
	server, client := network.start(network.config(2, 1)), network.start(network.config(1, 1))
	server.Peers.stallTimeout, client.Peers.stallTimeout = time.Second, time.Second
	peer := waitUp(t, client.To(2))
	serveBody(server, &patternReader{length: 4 * mebibyte})
	_, body, err := peer.Read(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	defer body.Close()
	if _, err := io.CopyN(io.Discard, body, 10); err != nil {
		t.Fatal(err)
	}
	server.local.stage = func(_ context.Context, _ register.Stamp, body io.Reader, _ int64) (register.Value, error) {
		n, err := io.Copy(io.Discard, body)
		return register.Value{Length: n}, err
	}
	for name, blockAt := range map[string]int64{"before the first byte": 0, "in the middle": mebibyte} {
		release := make(chan struct{})
		pause := time.AfterFunc(3*time.Second, func() { close(release) })
		defer pause.Stop()
		v, err := peer.Stage(t.Context(), stampAt(1, 1), &patternReader{length: 2 * mebibyte, blockAt: blockAt, release: release}, -1)
		if err != nil || v.Length != 2*mebibyte {
			t.Errorf("an upload that pauses %s: %d bytes, %v", name, v.Length, err)
		}
	}
	if n, err := io.Copy(io.Discard, body); err != nil || n != 4*mebibyte-10 {
		t.Errorf("a reader that pauses: %d bytes, %v", n, err)
	}
}

// The peer refuses a value while the client has paused its upload. So the first send that fails is a keep-alive, not
// data.
func TestUploadThatFailedDuringAPauseStopsReading(t *testing.T) {
	server, peer := startPair(t, nil)
	peer.peers.stallTimeout = time.Second
	release := make(chan struct{})
	server.local.stage = func(context.Context, register.Stamp, io.Reader, int64) (register.Value, error) {
		time.AfterFunc(time.Second, func() { close(release) }) // the length of the client's pause
		return register.Value{}, register.ErrFull
	}
	body := &patternReader{length: 64 * mebibyte, release: release}
	if _, err := peer.Stage(t.Context(), stampAt(1, 1), body, -1); !errors.Is(err, register.ErrFull) {
		t.Errorf("the error is %v, want %v", err, register.ErrFull)
	}
	if body.offset.Load() == body.length {
		t.Error("the whole body was read, although the peer had refused it")
	}
}

// On the server, the watchdog's callback closes a channel. Closing it twice panics, so a second call would crash the
// node.
func TestWatchdogFiresOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		w := newWatchdog(time.Second, func() { calls.Add(1) })
		for range 2 {
			_ = w.guard(func() error {
				<-time.After(time.Minute)
				return nil
			})
		}
		if calls.Load() != 1 {
			t.Errorf("the callback ran %d times, want once", calls.Load())
		}
	})
}

func TestAbandonedValueIsClosed(t *testing.T) {
	server, peer := startPair(t, nil)
	source := &patternReader{length: 64 * mebibyte}
	serveBody(server, source)
	_, body, err := peer.Read(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := body.Read(make([]byte, 10)); err != nil { // the rest stays unread
		t.Fatal(err)
	}
	body.Close()
	poll.Until(t, testTimeout, func() error {
		if !source.closed.Load() {
			return errors.New("the server has not closed the value")
		}
		return nil
	})
}

func TestSilentUploadIsCutOff(t *testing.T) {
	network := newNetwork(t)
	server := network.start(network.config(2, 1))
	server.Peers.stallTimeout = time.Second // the client's keepAlive sends only every 10 s
	peer := waitUp(t, network.start(network.config(1, 1)).To(2))
	ended := make(chan error, 1)
	server.local.stage = func(_ context.Context, _ register.Stamp, body io.Reader, _ int64) (register.Value, error) {
		_, err := io.Copy(io.Discard, body)
		ended <- err
		return register.Value{}, err
	}
	release := make(chan struct{})
	staged := make(chan error, 1)
	go func() {
		_, err := peer.Stage(t.Context(), stampAt(1, 1), &patternReader{length: 64 * mebibyte, blockAt: mebibyte, release: release}, -1)
		staged <- err
	}()
	if err := <-ended; err == nil {
		t.Error("the server read a truncated value without an error")
	}
	close(release)
	if err := <-staged; err == nil {
		t.Error("Stage of a truncated value succeeded; want an error")
	}
}

func TestStreamsEndWithTheirSession(t *testing.T) {
	server, peer, px, _ := startProxiedPair(t)
	source := &patternReader{length: 64 * mebibyte}
	serveBody(server, source)
	_, body, err := peer.Read(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	defer body.Close()
	began := make(chan struct{})
	server.local.stage = func(ctx context.Context, _ register.Stamp, body io.Reader, _ int64) (register.Value, error) {
		close(began)
		<-ctx.Done()
		return register.Value{}, ctx.Err()
	}
	staged := make(chan error, 1)
	go func() {
		_, err := peer.Stage(t.Context(), stampAt(1, 1), &patternReader{length: 64 * mebibyte}, -1)
		staged <- err
	}()
	<-began
	px.setSilent(true)
	if err := <-staged; !isDown(err) {
		t.Errorf("stage: %v", err)
	}
	if _, err := io.Copy(io.Discard, body); !isDown(err) {
		t.Errorf("fetch: %v, want a DownError", err)
	}
}

func isDown(err error) bool {
	_, ok := errors.AsType[*DownError](err)
	return ok
}

func TestTimedHeartbeatsContinueDuringLongTransfers(t *testing.T) {
	server, peer, _, seen := startProxiedPair(t)
	serveBody(server, &patternReader{length: 1 << 40})
	stop := make(chan struct{})
	errs := make(chan error, 4)
	for range cap(errs) {
		_, body, err := peer.Read(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			defer body.Close()
			b := make([]byte, pieceBytes)
			for {
				select {
				case <-stop:
					errs <- nil
					return
				default:
				}
				if _, err := body.Read(b); err != nil {
					errs <- err
					return
				}
			}
		}()
	}
	end := time.Now().Add(3 * DownAfter)
	for time.Now().Before(end) {
		if _, err := peer.Ask(t.Context(), "k", register.Message{Phase: register.Look}); err != nil {
			t.Error(err)
		}
	}
	close(stop)
	for range cap(errs) {
		if err := <-errs; err != nil {
			t.Error(err)
		}
	}
	if got := seen.String(); got != "[]" {
		t.Errorf("the peer went down (%v), want it to stay up", got)
	}
}
