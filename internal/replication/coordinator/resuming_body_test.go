package coordinator_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"testing/iotest"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
)

// failingPeer wraps a Peer so that every body it returns fails with err after a fixed number of bytes.
type failingPeer struct {
	coordinator.Peer
	failAfter int64
	err       error
}

func (p failingPeer) wrapBody(rec register.Record, body io.ReadSeekCloser, err error) (register.Record, io.ReadSeekCloser, error) {
	if body == nil {
		return rec, body, err
	}
	return rec, &shortBody{body, io.MultiReader(io.LimitReader(body, p.failAfter), iotest.ErrReader(p.err))}, err
}

func (p failingPeer) Read(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	return p.wrapBody(p.Peer.Read(ctx, k))
}

func (p failingPeer) Get(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error) {
	return p.wrapBody(p.Peer.Get(ctx, k))
}

type shortBody struct {
	io.ReadSeekCloser
	r io.Reader
}

func (s *shortBody) Read(p []byte) (int, error) { return s.r.Read(p) }

func TestInterruptedBodyContinuesFromAnotherReplica(t *testing.T) {
	errConnLost := errors.New("the connection was lost")
	value := make([]byte, 3*register.InlineMax+17)
	for i := range value {
		value[i] = byte(i * i >> 8)
	}
	for _, tc := range []struct {
		name      string
		failAfter [3]int64 // number of bytes that n1, n2 and n3 each return before failing; -1 means no failure
		err       error
		entry     int
		seek      int64
		wantErr   bool
	}{
		{"no replica fails", [3]int64{-1, -1, -1}, errConnLost, 3, 0, false},
		{"failure at the start", [3]int64{0, -1, -1}, errConnLost, 3, 0, false},
		{"failure in the middle", [3]int64{100_000, -1, -1}, errConnLost, 3, 0, false},
		{"two replicas fail", [3]int64{100_000, 50_000, -1}, errConnLost, 3, 0, false},
		{"failure after a seek", [3]int64{1000, -1, -1}, errConnLost, 3, 70_000, false},
		{"premature EOF", [3]int64{100_000, -1, -1}, io.EOF, 3, 0, false},
		{"all replicas fail", [3]int64{100_000, 50_000, 20}, errConnLost, 3, 0, true},
		{"the entry node's own copy is damaged", [3]int64{100_000, -1, -1}, errConnLost, 1, 0, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newWideCluster(t, 4, 3, func(i int, config *coordinator.Config, _ *replicatest.Store) {
				realPeer := config.Peer
				config.Peer = func(node ring.NodeID) coordinator.Peer {
					if int(node) > 3 || tc.failAfter[node-1] < 0 {
						return realPeer(node)
					}
					return failingPeer{realPeer(node), tc.failAfter[node-1], tc.err}
				}
			})
			if _, err := c.nodes[0].Write(t.Context(), "k", put, bytes.NewReader(value), int64(len(value))); err != nil {
				t.Fatal(err)
			}
			c.waitIdle()
			if tc.entry < 3 {
				c.nodes[tc.entry].store.Damage("k")
			}
			_, body, err := c.nodes[tc.entry].Coordinator.Read(t.Context(), "k", false)
			if err != nil {
				t.Fatal(err)
			}
			defer body.Close()
			if pos, err := body.Seek(tc.seek, io.SeekStart); err != nil || pos != tc.seek {
				t.Fatalf("seek: %d, %v", pos, err)
			}
			got, err := io.ReadAll(body)
			if tc.wantErr {
				if !errors.Is(err, tc.err) || !errors.Is(err, register.ErrInterrupted) {
					t.Errorf("got error %v, want %v and %v", err, register.ErrInterrupted, tc.err)
				}
				return
			}
			if err != nil || !bytes.Equal(got, value[tc.seek:]) {
				t.Errorf("read %d of %d bytes, error %v; want the original bytes", len(got), int64(len(value))-tc.seek, err)
			}
			if end, err := body.Seek(-10, io.SeekEnd); err != nil || end != int64(len(value))-10 {
				t.Errorf("seek from the end: %d, %v", end, err)
			}
			if _, err := body.Seek(-1, io.SeekStart); err == nil {
				t.Error("a seek before the start succeeded; want an error")
			}
			if got, err := io.ReadAll(body); err != nil || !bytes.Equal(got, value[len(value)-10:]) {
				t.Errorf("read %d bytes, error %v; want the value's last 10 bytes", len(got), err)
			}
		})
	}
}
