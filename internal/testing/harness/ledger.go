package harness

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"
)

// A state describes a key after one write. The sequence number grows by one with each attempted write. Number 0 means
// 'never written', and a larger number means a later write.
type state struct {
	Seq     uint64
	Present bool // false: deleted or never written
}

func (s state) String() string {
	switch {
	case s.Present:
		return fmt.Sprintf("write %d", s.Seq)
	case s.Seq > 0:
		return fmt.Sprintf("delete %d", s.Seq)
	}
	return "nothing"
}

// A KeyLedger tracks the expected state of a key that has a single writer.
type KeyLedger struct {
	Key   string
	Tried uint64 // sequence number of the last write that was tried
	Acked state  // the newest state that was acknowledged or read
	ETag  string // the ETag that belongs to Acked; "" if unknown
	// openWrites holds the writes whose outcome is unknown, called open writes. Each may still take effect for as long
	// as the daemon that received it runs.
	openWrites   []state
	recentEvents []string // the last events, for error messages
}

const maxRecentEvents = 12

// Note adds an event to the list of recent events that error messages show.
func (l *KeyLedger) Note(format string, args ...any) {
	if len(l.recentEvents) == maxRecentEvents {
		l.recentEvents = slices.Delete(l.recentEvents, 0, 1)
	}
	l.recentEvents = append(l.recentEvents, time.Now().Format("05.000 ")+fmt.Sprintf(format, args...))
}

// A Violation reports that the product broke a guarantee. A request that merely fails is not a Violation.
type Violation string

func (v Violation) Error() string { return string(v) }

// Check compares the answer to a GET with the allowed states: the acknowledged state and the open writes. If the answer
// shows an open write, that write counts as acknowledged from now on: a state that was read must be durable. For a
// status other than 200 or 404, Check returns an ordinary error instead of a Violation.
func (l *KeyLedger) Check(got Response) error {
	seen, err := l.observedState(got)
	if err != nil {
		return err
	}
	if i := slices.Index(l.openWrites, seen); i >= 0 {
		l.Acked, l.openWrites = seen, slices.Delete(l.openWrites, i, i+1)
	}
	if seen != l.Acked {
		return Violation(fmt.Sprintf("key %.60q shows %s; acknowledged: %s, writes with unknown outcome: %v; violation: %s; recent events:\n\t%s",
			l.Key, l.describe(seen), l.Acked, l.openWrites, l.describeViolation(seen), strings.Join(l.recentEvents, "\n\t")))
	}
	l.Note("read %s", l.describe(seen))
	l.ETag = got.ETag()
	return nil
}

// DropOpenWrites declares that the open writes can no longer take effect. Call it only after the daemon that received
// these writes has died, and a later read has shown none of them.
func (l *KeyLedger) DropOpenWrites() {
	l.openWrites = nil
	l.Note("restart")
}

// observedState returns the state that an answer shows. A 404 carries no sequence number, so it could stand for any
// state without a value. observedState picks the first that fits: the acknowledged state, an open delete, or 'never
// written'.
func (l *KeyLedger) observedState(got Response) (state, error) {
	switch got.Status {
	case http.StatusNotFound:
		if !l.Acked.Present {
			return l.Acked, nil
		}
		if i := slices.IndexFunc(l.openWrites, func(s state) bool { return !s.Present }); i >= 0 {
			return l.openWrites[i], nil
		}
		return state{}, nil
	case http.StatusOK:
		seq, err := readValue(l.Key, got.Body)
		return state{seq, true}, err
	}
	return state{}, fmt.Errorf("read key %.60q: %s", l.Key, got)
}

func (l *KeyLedger) describe(seen state) string {
	if !seen.Present {
		return "nothing"
	}
	return seen.String()
}

// describeViolation describes which guarantee is violated if a read shows this state.
func (l *KeyLedger) describeViolation(seen state) string {
	switch {
	case !seen.Present:
		return "an acknowledged write is lost"
	case seen.Seq > l.Tried:
		return "no client wrote this value"
	case !l.Acked.Present:
		return "a deleted key is back"
	case seen.Seq < l.Acked.Seq:
		return "the value is older than the last acknowledged write"
	}
	return "a write that was refused has taken effect"
}

// IsCertain reports whether there are no open writes, so that a read must show the acknowledged state.
func (l *KeyLedger) IsCertain() bool { return len(l.openWrites) == 0 }

// MayBeAbsent reports whether a read may show no value: the key has none, or an open write is a delete.
func (l *KeyLedger) MayBeAbsent() bool {
	return !l.Acked.Present || slices.ContainsFunc(l.openWrites, func(s state) bool { return !s.Present })
}

// MayBePresent reports whether a read may show a value: the key has one, or an open write is a put.
func (l *KeyLedger) MayBePresent() bool {
	return l.Acked.Present || slices.ContainsFunc(l.openWrites, func(s state) bool { return s.Present })
}

// BeginWrite records the start of a put, or of a delete if present is false. The write is open until AckWrite or
// RejectWrite is called.
func (l *KeyLedger) BeginWrite(present bool) state {
	l.Tried++
	s := state{l.Tried, present}
	l.openWrites = append(l.openWrites, s)
	l.Note("try %s", s)
	return s
}

// AckWrite notes that the latest write was acknowledged.
func (l *KeyLedger) AckWrite(etag string) {
	last := len(l.openWrites) - 1
	l.Acked, l.ETag = l.openWrites[last], etag
	l.openWrites = l.openWrites[:last]
	l.Note("acknowledged %s, version %s", l.Acked, etag)
}

// RejectWrite notes that the latest write is known to have had no effect.
func (l *KeyLedger) RejectWrite() {
	last := len(l.openWrites) - 1
	l.Note("refused %s", l.openWrites[last])
	l.openWrites = l.openWrites[:last]
}

// MakeValue builds a self-describing value: a header line, followed by a pseudo-random body of the given size. The
// header holds the key, the sequence number and the body's checksum.
func MakeValue(key string, seq uint64, size int) []byte {
	body := make([]byte, size)
	source := rand.NewChaCha8(sha256.Sum256(fmt.Appendf(nil, "%d %s", seq, key)))
	_, _ = source.Read(body) // never fails
	return append(fmt.Appendf(nil, "%q %d %x\n", key, seq, sha256.Sum256(body)), body...)
}

// readValue checks a value built by MakeValue and returns its sequence number.
func readValue(key string, value []byte) (uint64, error) {
	head, body, ok := bytes.Cut(value, []byte("\n"))
	prefix := fmt.Sprintf("%q ", key)
	rest, keyMatches := strings.CutPrefix(string(head), prefix)
	if !ok || !keyMatches {
		return 0, Violation(fmt.Sprintf("key %.60q shows a value that was not written to this key: %.100q of %d bytes", key, value, len(value)))
	}
	var seq uint64
	var sum string
	if _, err := fmt.Sscanf(rest, "%d %s", &seq, &sum); err != nil {
		return 0, Violation(fmt.Sprintf("key %.60q shows a torn header: %.100q", key, head))
	}
	if sum != fmt.Sprintf("%x", sha256.Sum256(body)) {
		return 0, Violation(fmt.Sprintf("key %.60q shows a torn value of write %d: %d bytes do not match their checksum", key, seq, len(body)))
	}
	return seq, nil
}
