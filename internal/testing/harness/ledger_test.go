package harness

import (
	"errors"
	"net/http"
	"strings"
	"testing"
)

// The crash tests rely on the ledger, which records the writes of each key. It must reject every wrong answer and
// accept every valid one. An open write is a write whose outcome is unknown.
func TestLedgerDetectsWrongAnswers(t *testing.T) {
	const key = "k"
	found := func(seq uint64) Response { return Response{Status: http.StatusOK, Body: MakeValue(key, seq, 100)} }
	absent := Response{Status: http.StatusNotFound}
	put, remove := state{2, true}, state{2, false}
	for _, tc := range []struct {
		name  string
		acked state
		open  []state
		got   Response
		want  string // text of the violation; "" if there is none
	}{
		{"the acknowledged value", put, nil, found(2), ""},
		{"the acknowledged delete", remove, nil, absent, ""},
		{"nothing was ever written", state{}, nil, absent, ""},
		{"an open write was applied", put, []state{{3, true}}, found(3), ""},
		{"an open write was not applied", put, []state{{3, true}}, found(2), ""},
		{"an open delete was applied", put, []state{{3, false}}, absent, ""},
		{"an open delete was not applied", put, []state{{3, false}}, found(2), ""},
		{"an open first write was not applied", state{}, []state{{1, true}}, absent, ""},
		{"one of two open writes was applied", put, []state{{3, false}, {4, true}}, found(4), ""},
		{"a lost value", put, nil, absent, "lost"},
		{"lost while another write was open", put, []state{{3, true}}, absent, "lost"},
		{"an older value", put, nil, found(1), "older"},
		{"a deleted value came back", remove, nil, found(1), "deleted key is back"},
		{"a refused write was applied", put, nil, found(4), "refused"},
		{"a value that was never written", put, nil, found(9), "no client wrote"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			ledger := &KeyLedger{Key: key, Tried: 4, Acked: tc.acked, openWrites: tc.open}
			checkViolation(t, ledger.Check(tc.got), tc.want)
		})
	}
}

func TestLedgerDetectsTornValues(t *testing.T) {
	intact := MakeValue("k", 7, 1000)
	flipped := append([]byte{}, intact...)
	flipped[len(flipped)/2] ^= 1
	for _, tc := range []struct {
		name  string
		value []byte
		want  string
	}{
		{"whole", intact, ""},
		{"cut short", intact[:len(intact)-1], "torn"},
		{"one bit flipped", flipped, "torn"},
		{"empty", nil, "not written to this key"},
		{"zeros", make([]byte, len(intact)), "not written to this key"},
		{"another key's value", MakeValue("other", 7, 1000), "not written to this key"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			seq, err := readValue("k", tc.value)
			checkViolation(t, err, tc.want)
			if err == nil && seq != 7 {
				t.Errorf("sequence %d, want 7", seq)
			}
		})
	}
}

// checkViolation checks that err is a Violation whose text contains want. If want is empty, err must be nil.
func checkViolation(t *testing.T, err error, want string) {
	t.Helper()
	v := Violation("")
	switch {
	case want == "" && err != nil:
		t.Errorf("got %v, want no violation", err)
	case want != "" && (!errors.As(err, &v) || !strings.Contains(err.Error(), want)):
		t.Errorf("got %v, want a violation with %q in it", err, want)
	}
}
