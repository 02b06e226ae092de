package peer

import (
	"bytes"
	"context"
	"errors"
	"io"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestLongValuesAreFetched(t *testing.T) {
	server, peer := startPair(t, nil)
	for _, length := range []int64{register.InlineMax + 1, 3*mebibyte + 7} {
		for name, read := range map[string]func(context.Context, key.Key) (register.Record, io.ReadSeekCloser, error){"read": peer.Read, "get": peer.Get} {
			serveBody(server, &patternReader{length: length})
			ctx, cancel := context.WithCancel(t.Context())
			rec, body, err := read(ctx, "k")
			cancel() // the body must stay readable
			if err != nil || rec.Value.Length != length || rec.Value.Inline != nil {
				t.Fatalf("%s of %d bytes: %v, %v", name, length, rec, err)
			}
			got, err := io.ReadAll(body)
			if err != nil || !bytes.Equal(got, patternBytes(0, length)) {
				t.Errorf("%s of %d bytes: received %d bytes, error %v", name, length, len(got), err)
			}
			if n, err := body.Read(make([]byte, 1)); n != 0 || err != io.EOF {
				t.Errorf("Read after the end = %d, %v; want 0, EOF", n, err)
			}
			body.Close()
			body.Close()
		}
	}
	if n := peer.status().Streams; n != 0 {
		t.Errorf("%d streams are still open, want 0", n)
	}
}

func TestRangeReadTransfersLittleMore(t *testing.T) {
	server, peer := startPair(t, nil)
	const length = 64 * mebibyte
	source := &patternReader{length: length}
	serveBody(server, source)
	_, body, err := peer.Read(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	defer body.Close()
	if source.offset.Load() != 0 {
		t.Error("the server started reading the value before the client's first Read")
	}
	for _, offset := range []int64{60 * mebibyte, 5, 30*mebibyte + 1, length - 10, 0, length} {
		if got, err := body.Seek(offset, io.SeekStart); err != nil || got != offset {
			t.Fatal(got, err)
		}
		want := patternBytes(offset, min(offset+1000, length))
		got := make([]byte, len(want))
		if _, err := io.ReadFull(body, got); err != nil || !bytes.Equal(got, want) {
			t.Errorf("from %d: %v", offset, err)
		}
		if read := source.offset.Load() - offset; offset < length && (read < 0 || read > 8*streamWindow) {
			t.Errorf("offset %d: the server read %d bytes to serve 1000, want at most 8 stream windows", offset, read)
		}
		if size := body.(*fetchReader).window.size; size > initialFetchWindow {
			t.Errorf("offset %d: seeks have grown the window to %d bytes", offset, size)
		}
	}
	if got, err := body.Seek(-3, io.SeekCurrent); err != nil || got != length-3 {
		t.Error(got, err)
	}
	if got, err := body.Seek(-5, io.SeekEnd); err != nil || got != length-5 {
		t.Error(got, err)
	}
	if _, err := body.Seek(-1, io.SeekStart); err == nil {
		t.Error("a seek before the start succeeded; want an error")
	}
	body.Close()
	poll.Until(t, testTimeout, func() error {
		if !source.closed.Load() {
			return errors.New("the server has not closed the value")
		}
		return nil
	})
	if _, err := body.Read(make([]byte, 1)); err == nil {
		t.Error("Read after Close succeeded; want an error")
	}
}

func TestFetchWaitsForReader(t *testing.T) {
	server, peer := startPair(t, nil)
	source := &patternReader{length: 64 * mebibyte}
	serveBody(server, source)
	_, body, err := peer.Read(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	defer body.Close()
	if _, err := io.CopyN(io.Discard, body, 100); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, testTimeout, func() error {
		if source.offset.Load() < streamWindow {
			return errors.New("the server has not read a full stream window ahead")
		}
		return nil
	})
	for range 100 {
		runtime.Gosched()
		if bytesRead := source.offset.Load(); bytesRead > 4*streamWindow {
			t.Fatalf("%d bytes were read ahead, want at most 4 stream windows", bytesRead)
		}
	}
	if n, err := io.Copy(io.Discard, body); err != nil || n != source.length-100 {
		t.Errorf("%d bytes, %v", n, err)
	}
}

func TestDamageDuringFetchIsReported(t *testing.T) {
	server, peer := startPair(t, nil)
	damage := &register.DamageError{Where: "there", What: "rot"}
	serve := func(context.Context, key.Key) (register.Record, io.ReadSeekCloser, error) {
		return dataRecord(2 * mebibyte), &patternReader{length: mebibyte, finalErr: damage}, nil
	}
	server.local.read = serve
	_, body, err := peer.Read(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	defer body.Close()
	n, err := io.Copy(io.Discard, body)
	if got, ok := errors.AsType[*register.DamageError](err); n != mebibyte || !ok || *got != *damage {
		t.Errorf("read %d bytes, then got %v; want 1 MiB, then an error that names the fault", n, err)
	}
}

func TestTruncatedValueIsAnError(t *testing.T) {
	server, peer := startPair(t, nil)
	server.local.read = func(context.Context, key.Key) (register.Record, io.ReadSeekCloser, error) {
		return dataRecord(2 * mebibyte), &patternReader{length: mebibyte}, nil
	}
	_, body, err := peer.Read(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	defer body.Close()
	if n, err := io.Copy(io.Discard, body); n != mebibyte || !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("read %d bytes, then got %v; want 1 MiB, then an error that names the fault", n, err)
	}
}

func TestFetchReturnsStateThatChangedMeanwhile(t *testing.T) {
	server, peer := startPair(t, nil)
	var calls atomic.Int64
	server.local.read = func(context.Context, key.Key) (register.Record, io.ReadSeekCloser, error) {
		switch calls.Add(1) {
		case 1, 3, 5:
			return dataRecord(mebibyte), &patternReader{length: mebibyte}, nil
		case 2:
			return register.Record{}, nil, nil
		case 4:
			return dataRecord(3), newFakeBody([]byte("abc")), nil
		}
		return register.Record{}, nil, register.ErrFailed
	}
	if rec, body, err := peer.Read(t.Context(), "k"); err != nil || body != nil || rec.Present() {
		t.Errorf("key removed before the fetch: got %v, %v, %v; want no record", rec, body, err)
	}
	rec, body, err := peer.Read(t.Context(), "k")
	if err != nil || rec.Value.Length != 3 {
		t.Fatalf("value replaced before the fetch: got %v, %v; want length 3", rec, err)
	}
	if got, err := io.ReadAll(body); err != nil || string(got) != "abc" {
		t.Errorf("value replaced before the fetch: got %q, %v; want abc", got, err)
	}
	body.Close()
	if _, _, err := peer.Read(t.Context(), "k"); !errors.Is(err, register.ErrFailed) {
		t.Errorf("store failed before the fetch: got %v, want ErrFailed", err)
	}
	if n := peer.status().Streams; n != 0 {
		t.Errorf("%d streams are still open, want 0", n)
	}
}
