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

// A state describes a key after one write. The sequence number grows by one with each attempted write. So the zero
// state is 'never written', and a larger number is a later write.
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

// An Account tracks the expected state of a key that has a single writer.
type Account struct {
	Key   string
	Tried uint64 // sequence number of the last write that was tried
	Acked state  // the newest state that was acknowledged or read
	ETag  string // the ETag of the state Acked; "" if unknown
	// open holds the writes whose outcome is unknown, called open writes. Each may still take effect while the daemon
	// runs.
	open         []state
	recentEvents []string // the last events, for error messages
}

const storyMax = 12

// Note adds an event to the list of recent events that error messages show.
func (a *Account) Note(format string, args ...any) {
	if len(a.recentEvents) == storyMax {
		a.recentEvents = slices.Delete(a.recentEvents, 0, 1)
	}
	a.recentEvents = append(a.recentEvents, time.Now().Format("05.000 ")+fmt.Sprintf(format, args...))
}

// A Violation reports that the product broke a guarantee. A request that merely fails is not a Violation.
type Violation string

func (v Violation) Error() string { return string(v) }

// Check compares the answer to a GET with the allowed states: the acknowledged state and the open writes. If the answer
// shows an open write, that write counts as acknowledged from now on: a state that was read must be durable. An answer
// that is neither a value nor 'not found' is an error, but not a Violation.
func (a *Account) Check(got Answer) error {
	seen, err := a.seen(got)
	if err != nil {
		return err
	}
	if at := slices.Index(a.open, seen); at >= 0 {
		a.Acked, a.open = seen, slices.Delete(a.open, at, at+1)
	}
	if seen != a.Acked {
		return Violation(fmt.Sprintf("key %.60q shows %s; acknowledged: %s, writes with unknown outcome: %v; violation: %s; recent events:\n\t%s",
			a.Key, a.describe(seen), a.Acked, a.open, a.describeViolation(seen), strings.Join(a.recentEvents, "\n\t")))
	}
	a.Note("read %s", a.describe(seen))
	a.ETag = got.ETag()
	return nil
}

// Forget drops the open writes. Call it when the daemon that received them has died and a later read has not found
// them.
func (a *Account) Forget() {
	a.open = nil
	a.Note("restart")
}

// seen returns the state that an answer shows. A 404 carries no sequence number, so seen matches it to the acknowledged
// state or to an open delete, if either fits.
func (a *Account) seen(got Answer) (state, error) {
	switch got.Status {
	case http.StatusNotFound:
		if !a.Acked.Present {
			return a.Acked, nil
		}
		if at := slices.IndexFunc(a.open, func(s state) bool { return !s.Present }); at >= 0 {
			return a.open[at], nil
		}
		return state{}, nil
	case http.StatusOK:
		seq, err := readValue(a.Key, got.Body)
		return state{seq, true}, err
	}
	return state{}, fmt.Errorf("read key %.60q: %s", a.Key, got)
}

func (a *Account) describe(seen state) string {
	if !seen.Present {
		return "nothing"
	}
	return seen.String()
}

// describeViolation describes which guarantee is violated if a read shows this state.
func (a *Account) describeViolation(seen state) string {
	switch {
	case !seen.Present:
		return "an acknowledged write is lost"
	case seen.Seq > a.Tried:
		return "no client wrote this value"
	case !a.Acked.Present:
		return "a deleted key is back"
	case seen.Seq < a.Acked.Seq:
		return "the value is older than the last acknowledged write"
	}
	return "a write that was refused has taken effect"
}

// Certain reports whether Acked is the only state that is allowed.
func (a *Account) Certain() bool { return len(a.open) == 0 }

// Next records the start of a put, or of a delete if present is false. The write is open until Settle or Refuse is
// called.
func (a *Account) Next(present bool) state {
	a.Tried++
	s := state{a.Tried, present}
	a.open = append(a.open, s)
	a.Note("try %s", s)
	return s
}

// Settle notes that the latest write was acknowledged.
func (a *Account) Settle(etag string) {
	last := len(a.open) - 1
	a.Acked, a.ETag = a.open[last], etag
	a.open = a.open[:last]
	a.Note("acknowledged %s, version %s", a.Acked, etag)
}

// Refuse notes that the latest write was answered with 'nothing was changed'.
func (a *Account) Refuse() {
	last := len(a.open) - 1
	a.Note("refused %s", a.open[last])
	a.open = a.open[:last]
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
	name := fmt.Sprintf("%q ", key)
	rest, mine := strings.CutPrefix(string(head), name)
	if !ok || !mine {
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
