package peer

import (
	"errors"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/register"
)

// filledOutbox returns an outbox that holds n envelopes, and their items. Each envelope has a key of keyLen bytes.
func filledOutbox(t *testing.T, n, keyLen int) (*outbox, []*outboxItem) {
	t.Helper()
	box, items := newOutbox(), make([]*outboxItem, n)
	for i := range items {
		items[i] = &outboxItem{envelope: &wire.Envelope{Id: uint64(i + 1), Key: make([]byte, keyLen)}}
		if err := box.push(items[i]); err != nil {
			t.Fatalf("%d of %d: %v", i, n, err)
		}
	}
	return box, items
}

func TestFullOutboxRefusesMessages(t *testing.T) {
	for name, n := range map[string][2]int{"envelope limit": {queuedMax, 0}, "byte limit": {queuedBytesMax / mebibyte, mebibyte - 100}} {
		box, _ := filledOutbox(t, n[0], n[1])
		if err := box.push(&outboxItem{envelope: &wire.Envelope{Key: make([]byte, n[1]+2000)}}); !errors.Is(err, register.ErrOverload) {
			t.Errorf("%s: push to a full outbox returned %v, want ErrOverload", name, err)
		}
		for sent := 0; sent < n[0]; {
			batch, open := box.takeBatch()
			if batch == nil || !open {
				t.Fatalf("%s: %d of %d were sent", name, sent, n[0])
			}
			sent += len(batch.GetEnvelopes())
		}
		if err := box.push(&outboxItem{envelope: &wire.Envelope{}}); err != nil {
			t.Errorf("%s: push to the emptied outbox failed: %v", name, err)
		}
	}
	if err := newOutbox().push(&outboxItem{envelope: &wire.Envelope{Key: make([]byte, envelopeMax)}}); !errors.Is(err, errTooLong) {
		t.Errorf("push of an oversized envelope returned %v, want errTooLong", err)
	}
}

func TestBatchesAreBoundedAndInOrder(t *testing.T) {
	for name, tc := range map[string]struct{ n, bytes, perBatch int }{
		"envelope limit":                      {3*batchEnvelopesMax + 7, 0, batchEnvelopesMax},
		"byte limit":                          {50, 60 << 10, 8},
		"one envelope exceeds the byte limit": {3, batchBytesMax + 1, 1},
	} {
		box, _ := filledOutbox(t, tc.n, tc.bytes)
		for next := uint64(1); next <= uint64(tc.n); {
			batch, _ := box.takeBatch()
			if n := len(batch.GetEnvelopes()); n > tc.perBatch || n == 0 {
				t.Fatalf("%s: %d envelopes in a batch, want 1 to %d", name, n, tc.perBatch)
			}
			for _, e := range batch.GetEnvelopes() {
				if e.GetId() != next {
					t.Fatalf("%s: got envelope %d, want %d", name, e.GetId(), next)
				}
				next++
			}
		}
		if envelopes, bytes := box.queued(); envelopes != 0 || bytes != 0 {
			t.Errorf("%s: %d envelopes of %d bytes are left", name, envelopes, bytes)
		}
	}
}

func TestWithdrawnMessageIsNotSent(t *testing.T) {
	box, items := filledOutbox(t, 3, 10)
	if !box.withdraw(items[1]) {
		t.Error("withdraw of a queued message returned false, want true")
	}
	batch, _ := box.takeBatch()
	if got := batch.GetEnvelopes(); len(got) != 2 || got[0].GetId() != 1 || got[1].GetId() != 3 {
		t.Errorf("the batch holds %v, want envelopes 1 and 3", got)
	}
	if box.withdraw(items[0]) {
		t.Error("withdraw of a sent message returned true, want false")
	}
}

func TestTimeoutIncludesTimeInQueue(t *testing.T) {
	box := newOutbox()
	for _, left := range []time.Duration{time.Hour, -time.Hour} {
		if err := box.push(&outboxItem{envelope: &wire.Envelope{}, deadline: time.Now().Add(left)}); err != nil {
			t.Fatal(err)
		}
	}
	if err := box.push(&outboxItem{envelope: &wire.Envelope{}}); err != nil {
		t.Fatal(err)
	}
	batch, _ := box.takeBatch()
	got := batch.GetEnvelopes()
	if micros := got[0].GetTimeoutMicros(); micros == 0 || micros > uint64(time.Hour.Microseconds()) {
		t.Errorf("a deadline in one hour was encoded as %d us, want a positive timeout of at most an hour", micros)
	}
	if got[1].GetTimeoutMicros() != 1 || got[2].GetTimeoutMicros() != 0 {
		t.Errorf("an expired deadline was encoded as %d us and a missing one as %d; want 1 and 0", got[1].GetTimeoutMicros(), got[2].GetTimeoutMicros())
	}
}

// A sealed outbox sends the messages that it holds. A closed one drops them.
func TestSealedOutboxStillSendsItsMessages(t *testing.T) {
	for _, sealed := range []bool{true, false} {
		box, _ := filledOutbox(t, 3, 0)
		end := box.close
		if sealed {
			end = box.seal
		}
		end()
		if err := box.push(&outboxItem{envelope: &wire.Envelope{}}); err != nil {
			t.Error(err)
		}
		sent := 0
		if err := box.sendLoop(nil, func(b *wire.Batch) error { sent += len(b.GetEnvelopes()); return nil }); err != nil {
			t.Error(err)
		}
		if want := map[bool]int{true: 3, false: 0}[sealed]; sent != want {
			t.Errorf("sealed %v: %d messages were sent, want %d", sealed, sent, want)
		}
	}
}

func TestValuesAreFetchedSeparatelyWhileAnswersQueue(t *testing.T) {
	box := newOutbox()
	op := &inboundOperation{requestStream: &requestStream{server: &server{peers: New(Config{})}, outbox: box}}
	readAnswer := func() *wire.Copy {
		e, err := op.buildReadAnswer(dataRecord(3), newFakeBody([]byte("abc")), nil)
		if err != nil {
			t.Fatal(err)
		}
		return e.GetCopy()
	}
	if readAnswer().GetLong() {
		t.Error("a short value was marked for a separate fetch although the outbox is empty")
	}
	for range answerBytesMax/mebibyte + 1 {
		box.forcePush(&outboxItem{envelope: &wire.Envelope{Table: make([]byte, mebibyte)}})
	}
	if !readAnswer().GetLong() {
		t.Error("a value was sent inline although the outbox is backed up; want a separate fetch")
	}
	box.forcePush(&outboxItem{envelope: &wire.Envelope{Id: 9, Table: make([]byte, envelopeMax)}})
	var last *wire.Envelope
	for batch, _ := box.takeBatch(); batch != nil; batch, _ = box.takeBatch() {
		last = batch.GetEnvelopes()[len(batch.GetEnvelopes())-1]
	}
	if last.GetId() != 9 || last.GetFault() == nil || last.GetTable() != nil {
		t.Errorf("an oversized answer has fault %v; want a fault with the same ID and no payload", last.GetFault())
	}
}
