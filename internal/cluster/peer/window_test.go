package peer

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// stallDisk makes all uploads to the node wait until the test ends, and counts them.
func stallDisk(t *testing.T, server *node) *atomic.Int32 {
	stalled := new(atomic.Int32)
	server.local.stage = func(context.Context, register.Stamp, io.Reader, int64) (register.Value, error) {
		stalled.Add(1)
		<-t.Context().Done()
		return register.Value{}, errOther
	}
	return stalled
}

// barrier returns once the peer has received what its bulk connection has sent so far.
func barrier(t *testing.T, p *Peer) {
	t.Helper()
	if _, _, err := p.fetch(t.Context(), "k", false); err != nil {
		t.Fatal(err)
	}
}

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // the first only ages the pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestStalledDiskHoldsOneWideWindowAndNoAbandonedUpload(t *testing.T) {
	const uploads = 8
	server, peer := startPair(t, nil)
	stallDisk(t, server)
	before := liveHeap()
	for range 4 {
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		bodies := make([]patternReader, uploads)
		read := func() (sum int64) {
			for i := range bodies {
				sum += bodies[i].offset.Load()
			}
			return sum
		}
		for i := range bodies {
			bodies[i].length = 64 * mebibyte
			wg.Go(func() { _, _ = peer.Stage(ctx, stampAt(1, 1), &bodies[i], -1) })
		}
		const limit = wideWindow + uploads*(streamWindow+pieceBytes)
		poll.UntilTrue(t, testTimeout, "the window is full", func() bool { return read() >= limit })
		if barrier(t, peer); read() > limit {
			t.Errorf("%d bytes were read, want at most %d", read(), limit)
		}
		cancel()
		wg.Wait()
	}
	poll.Until(t, testTimeout, func() error {
		if held := liveHeap() - before; held > wideWindow {
			return fmt.Errorf("the ended uploads still hold %d MiB", held/mebibyte)
		}
		return nil
	})
}

func TestOlderSenderKeepsItsNarrowWindow(t *testing.T) {
	server, peer := startPair(t, nil)
	stallDisk(t, server)
	address, _ := peer.peers.config.Address(2)
	conn, err := peer.peers.newClient(address, streamWindow, peer.peers.dial)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	stream, err := wire.NewPeerClient(conn).Stage(peer.link.Load().session.withHandshake(ctx, 0))
	sent := 0
	for ; err == nil; sent += pieceBytes {
		err = stream.Send(&wire.Upload{Staging: &wire.Staging{Size: -1}, Piece: make([]byte, pieceBytes)})
	}
	if sent > 3*streamWindow {
		t.Errorf("a stalled node took %d bytes", sent)
	}
}

func TestFetchWindowGrowsOnlyForAReaderThatWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := semaphore.NewWeighted(fetchWindowsMax)
		read := func(w *fetchWindow, waits bool) (ahead int64) {
			for offset, end := w.dueAt, w.dueAt+64*mebibyte; offset < end; offset += pieceBytes {
				if before := w.limit; w.due(offset, 1<<40) && w.move(offset) < before || offset >= w.limit {
					t.Fatalf("at %d, the limit went from %d to %d", offset, before, w.limit)
				}
				if time.Sleep(time.Millisecond); waits {
					w.waited += time.Millisecond
				}
				ahead = w.limit - offset
			}
			return ahead
		}
		windows, total := make([]fetchWindow, 16), int64(0)
		for i := range windows {
			windows[i].pool = pool
			ahead := read(&windows[i], true)
			if total += ahead; i == 0 && ahead < wideWindow*3/4 || total > fetchWindowsMax+int64(i+1)*streamWindow {
				t.Fatalf("reader %d is %d bytes ahead, and all are %d", i, ahead, total)
			}
		}
		if ahead := read(&windows[0], false); ahead > streamWindow {
			t.Errorf("a slow reader is %d bytes ahead", ahead)
		}
		for i := range windows {
			windows[i].close()
		}
		if !pool.TryAcquire(fetchWindowsMax) {
			t.Error("the pool was not returned")
		}
	})
}

func TestPeerSendsNothingBeyondTheLimit(t *testing.T) {
	server, peer := startPair(t, nil)
	value := &patternReader{length: 64 * mebibyte}
	serveBody(server, value)
	_, body, err := peer.fetch(t.Context(), "k", false)
	if err != nil {
		t.Fatal(err)
	}
	defer body.Close()
	if _, err := body.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	poll.UntilTrue(t, testTimeout, "the first window is sent", func() bool { return value.offset.Load() >= initialFetchWindow })
	for range 20 {
		_, _ = peer.Table(t.Context()) // time for the peer to go on
	}
	if sent := value.offset.Load(); sent > initialFetchWindow {
		t.Errorf("the peer has sent %d bytes", sent)
	}
}

func TestLongReadNeedsOneQuorum(t *testing.T) {
	for _, replaced := range []bool{false, true} {
		server, peer := startPair(t, nil)
		var gets atomic.Int32
		rec := dataRecord(mebibyte)
		server.local.get = func(context.Context, key.Key) (register.Record, io.ReadSeekCloser, error) {
			gets.Add(1)
			return rec, &patternReader{length: mebibyte}, nil
		}
		server.local.read = func(context.Context, key.Key) (register.Record, io.ReadSeekCloser, error) {
			own := rec
			if replaced { // and perhaps never chosen
				own.Version.Time++
			}
			return own, &patternReader{length: mebibyte}, nil
		}
		got, body, err := peer.Get(t.Context(), "k")
		if err != nil || body.Close() != nil || got.Version != rec.Version || (gets.Load() == 2) != replaced {
			t.Errorf("replaced %v: got version %v after %d reads, %v", replaced, got.Version, gets.Load(), err)
		}
	}
}
