package tfstate

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/estorajed/estorajed/internal/model/register"
)

// checkSerial requires that a beginning of the text has either no serial, or that of the whole text.
func checkSerial(t *testing.T, text string, cut uint8) {
	if part := serialOf([]byte(text[:min(len(text), int(cut))])); part != noSerial && part != serialOf([]byte(text)) {
		t.Fatalf("%q has the serial %d, but its first %d bytes have %d", text, serialOf([]byte(text)), cut, part)
	}
}

func TestSerialIsThatOfTheOuterObject(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	others := []any{"serial", map[string]int{"serial": 1}, []any{"serial", 2}, nil, 1.5}
	for range 2000 {
		want := random.Int64N(1 << 40)
		text, _ := json.MarshalIndent(map[string]any{"a": others[random.IntN(len(others))], "serial": want, "z": others[1]}, "", " ")
		if got := serialOf(text); got != want {
			t.Fatalf("serialOf(%s) = %d", text, got)
		}
		checkSerial(t, string(text), uint8(random.IntN(len(text))))
	}
}

func FuzzSerial(f *testing.F) {
	f.Add(`{"version":4,"serial":12}`, uint8(22))
	f.Fuzz(checkSerial)
}

func TestStateNamesABoundedNumberOfWriters(t *testing.T) {
	var state register.Record
	for i := range 3 * writersMax {
		state.Metadata = []register.Field{writer{fmt.Sprint("run", i), 9}.before(writersOf(&state))}
	}
	if writers := writersOf(&state); len(writers) != writersMax || writers[0].id != fmt.Sprint("run", 3*writersMax-1) {
		t.Errorf("the state names these writers: %v", writers)
	}
}
