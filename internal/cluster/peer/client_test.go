package peer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

func TestOperationsRoundTrip(t *testing.T) {
	server, peer := startPair(t, nil)
	m := register.Message{To: 2, Epoch: 3, Round: 4, Phase: register.Accept, Record: fullRecord(register.Value{Length: 2, Inline: []byte("ab")})}
	order := register.Order{Assignment: register.Assignment{Operation: stampAt(1, 1)}, Change: register.Change{Kind: register.Data}, Value: m.Record.Value}
	const k = key.Key("any\xffkey/\x00")
	check := func(got key.Key) {
		if got != k {
			t.Errorf("the server received key %q, want %q", got, k)
		}
	}
	unstaged := make(chan register.Value, 1)
	server.local.ask = func(_ context.Context, got key.Key, received register.Message) (register.Answer, error) {
		check(got)
		if diff := cmp.Diff(m, received); diff != "" {
			t.Error(diff)
		}
		return register.Answer{Reply: register.Refused, Bound: stampAt(8, 3)}, nil
	}
	server.local.execute = func(_ context.Context, got key.Key, received register.Order) register.Report {
		check(got)
		if diff := cmp.Diff(order, received); diff != "" {
			t.Error(diff)
		}
		return register.Report{Changed: true, Sent: true, Outcome: register.Outcome{Version: stampAt(5, 2)}}
	}
	server.local.unstage = func(v register.Value) { unstaged <- v }
	server.local.table = []byte("a table")

	a, err := peer.Ask(t.Context(), k, m)
	if diff := cmp.Diff(register.Answer{Reply: register.Refused, Bound: stampAt(8, 3)}, a); err != nil || diff != "" {
		t.Error(err, diff)
	}
	r, err := peer.Execute(t.Context(), k, order)
	if diff := cmp.Diff(register.Report{Changed: true, Sent: true, Outcome: register.Outcome{Version: stampAt(5, 2)}}, r); err != nil || diff != "" {
		t.Error(err, diff)
	}
	table, err := peer.Table(t.Context())
	if err != nil || string(table) != "a table" {
		t.Error(table, err)
	}
	req, listing := inventory.DigestRequest{Epoch: 2, Indexes: []int{3}}, inventory.ListRequest{Epoch: 2, Partition: 3, Leaves: []int{4}}
	digests, entries := inventory.Digests{Epoch: 2, Values: []uint64{77}, Owed: 5, CatchingUpFor: time.Minute, Floor: 9, Load: inventory.Load{Busy: true, Slowdown: 1.25}}, inventory.Entries{Epoch: 2, List: []inventory.Entry{{Key: k, Ballot: stampAt(5, 2), Kind: register.Tombstone}}}
	server.local.digests = func(from ring.NodeID, received inventory.DigestRequest) (inventory.Digests, error) {
		if diff := cmp.Diff(req, received); diff != "" || from != 1 {
			t.Error(from, diff)
		}
		return digests, nil
	}
	server.local.list = func(received inventory.ListRequest) (inventory.Entries, error) {
		if diff := cmp.Diff(listing, received); diff != "" {
			t.Error(diff)
		}
		return entries, nil
	}
	if got, err := peer.Digests(t.Context(), req); err != nil || !cmp.Equal(digests, got) {
		t.Error(err, cmp.Diff(digests, got))
	}
	if got, err := peer.List(t.Context(), listing); err != nil || !cmp.Equal(entries, got) {
		t.Error(err, cmp.Diff(entries, got))
	}
	staged := register.Value{Length: 1 << 20, Sum: 9, Stage: stampAt(6, 1)}
	peer.Unstage(staged)
	if got := <-unstaged; got.Stage != staged.Stage || got.Length != staged.Length {
		t.Errorf("Unstage received %v, want %v", got, staged)
	}
}

// The server answers a request on the goroutine that reads the stream if CanAnswerNow predicts that the request will
// not block. A request that blocks must not delay later requests.
func TestSlowRequestsDoNotDelayLaterOnes(t *testing.T) {
	server, peer := startPair(t, nil)
	blocked, release := make(chan struct{}, 2), make(chan struct{})
	server.local.ask = func(_ context.Context, k key.Key, m register.Message) (register.Answer, error) {
		if k == "slow" || k == "busy" && !m.NoWait {
			blocked <- struct{}{}
			<-release
		}
		if k == "busy" && m.NoWait {
			return register.Answer{}, nil
		}
		if k == "damaged" {
			return register.Answer{}, &register.DamageError{Where: "there", What: "rot"}
		}
		reply := register.Shown
		if m.Phase == register.Prepare {
			reply = register.Promised
		}
		return register.Answer{Reply: reply, Record: *fullRecord(register.Value{})}, nil
	}
	slow := make(chan error, 2)
	go func() {
		_, err := peer.Ask(t.Context(), "slow", register.Message{To: 2, Phase: register.Look})
		slow <- err
	}()
	<-blocked
	for _, prompt := range []bool{false, true} {
		server.local.prompt.Store(prompt)
		a, err := peer.Ask(t.Context(), "k", register.Message{To: 2, Phase: register.Prepare, Ballot: stampAt(5, 1)})
		if err != nil || a.Reply != register.Promised || a.Record.Version.IsZero() {
			t.Errorf("CanAnswerNow %v: %+v, %v", prompt, a, err)
		}
		if _, err = peer.Ask(t.Context(), "damaged", register.Message{To: 2, Phase: register.Look}); !isDamage(err) {
			t.Errorf("CanAnswerNow %v: %v, want a DamageError", prompt, err)
		}
	}
	// Even if CanAnswerNow is wrong and the request blocks, the next request is not delayed.
	go func() {
		_, err := peer.Ask(t.Context(), "busy", register.Message{To: 2, Phase: register.Look})
		slow <- err
	}()
	<-blocked
	if _, err := peer.Ask(t.Context(), "k", register.Message{To: 2, Phase: register.Look}); err != nil {
		t.Error(err)
	}
	close(release)
	for range 2 {
		if err := <-slow; err != nil {
			t.Error(err)
		}
	}
}

func isDamage(err error) bool {
	_, ok := errors.AsType[*register.DamageError](err)
	return ok
}

// Unstage requests get no reply. The server must still be able to run two of them concurrently.
func TestValuesAreUnstagedConcurrently(t *testing.T) {
	server, peer := startPair(t, nil)
	begun, release := make(chan bool, 2), make(chan bool)
	defer close(release)
	server.local.unstage = func(register.Value) {
		begun <- true
		<-release
	}
	for range 2 {
		peer.Unstage(register.Value{Length: 1 << 20, Stage: stampAt(6, 1)})
	}
	for range 2 {
		select {
		case <-begun:
		case <-time.After(testTimeout):
			t.Fatal("the two Unstage calls did not run concurrently")
		}
	}
	if _, err := peer.Table(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestShortValuesComeWithTheirRecord(t *testing.T) {
	server, peer := startPair(t, nil)
	for _, length := range []int{0, 1, register.InlineMax} {
		for _, inline := range []bool{false, true} {
			content := bytes.Repeat([]byte{7}, length)
			var serverBody *fakeBody
			serve := func(context.Context, key.Key) (register.Record, io.ReadSeekCloser, error) {
				serverBody = newFakeBody(content)
				rec := dataRecord(length)
				if inline {
					rec.Value.Inline = content
				}
				return rec, serverBody, nil
			}
			server.local.read, server.local.get = serve, serve
			for name, read := range map[string]func(context.Context, key.Key) (register.Record, io.ReadSeekCloser, error){"read": peer.Read, "get": peer.Get} {
				rec, body, err := read(t.Context(), "k")
				if err != nil || rec.Version != dataRecord(0).Version || !rec.Present() {
					t.Fatalf("%s of %d bytes: %v, %v", name, length, rec, err)
				}
				got, err := io.ReadAll(body)
				if err != nil || !bytes.Equal(got, content) || !bytes.Equal(rec.Value.Inline, content) {
					t.Errorf("%s of %d bytes: got %d bytes in the body and %d inline, error %v", name, length, len(got), len(rec.Value.Inline), err)
				}
				if offset, err := body.Seek(-1, io.SeekEnd); length > 0 && (err != nil || offset != int64(length-1)) {
					t.Errorf("%s: Seek = %d, %v; want the offset of the last byte", name, offset, err)
				}
				if !serverBody.closed.Load() {
					t.Errorf("%s of %d bytes: the server did not close the replica's body", name, length)
				}
				body.Close()
			}
		}
	}
}

func TestMissingRecordHasNoBody(t *testing.T) {
	server, peer := startPair(t, nil)
	for _, rec := range []register.Record{{}, {Kind: register.Tombstone, Ballot: stampAt(4, 1), Version: stampAt(3, 1)}} {
		server.local.read = func(context.Context, key.Key) (register.Record, io.ReadSeekCloser, error) { return rec, nil, nil }
		got, body, err := peer.Read(t.Context(), "k")
		if diff := cmp.Diff(rec, got); err != nil || body != nil || diff != "" {
			t.Errorf("%v, %v: %s", body, err, diff)
		}
	}
}

func TestErrorsOfPeerAreReturned(t *testing.T) {
	server, peer := startPair(t, nil)
	damage := &register.DamageError{Where: "there", What: "rot"}
	server.local.ask = func(context.Context, key.Key, register.Message) (register.Answer, error) {
		return register.Answer{}, &register.NotWrittenError{Cause: register.ErrFull}
	}
	server.local.read = func(context.Context, key.Key) (register.Record, io.ReadSeekCloser, error) {
		return register.Record{}, nil, fmt.Errorf("read: %w", damage)
	}
	server.local.execute = func(context.Context, key.Key, register.Order) register.Report {
		return register.Report{Sent: true, Undeterminable: true, Err: &register.UnknownError{Cause: register.ErrFailed}}
	}
	_, err := peer.Ask(t.Context(), "k", register.Message{Phase: register.Look})
	if _, nothing := errors.AsType[*register.NotWrittenError](err); !nothing || !errors.Is(err, register.ErrFull) || errors.Is(err, register.ErrUnreachable) {
		t.Errorf("Ask returned %v, want a NotWrittenError with ErrFull", err)
	}
	_, _, err = peer.Read(t.Context(), "k")
	if got, ok := errors.AsType[*register.DamageError](err); !ok || *got != *damage {
		t.Errorf("Read returned %v, want the server's DamageError", err)
	}
	r, err := peer.Execute(t.Context(), "k", register.Order{Change: register.Change{Kind: register.Tombstone}})
	if _, unknown := errors.AsType[*register.UnknownError](r.Err); err != nil || !r.Sent || !r.Undeterminable || !unknown {
		t.Errorf("Execute = %v, %v; want a report with Sent, Undeterminable and an UnknownError", r, err)
	}
}
