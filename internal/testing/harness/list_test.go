package harness

import (
	"strings"
	"testing"

	"github.com/anishathalye/porcupine"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/history"
)

func TestUnsettledKeysAreExcusedOnlyWhereExpected(t *testing.T) {
	for unsettled, want := range map[bool]string{
		false: "LIST era/e/0/0 -> 1, LIST era/e/1/0 -> 2, LIST era/e/2/0 -> 0",
		true:  "LIST era/e/0/0 -> 1, LIST era/e/2/0 -> 0",
	} {
		rec := NewRecorder("e", 3, RequestTimeout)
		rec.Unsettled = unsettled
		entries := []apitypes.ListEntry{{Key: rec.key(0, 0), Type: numberedType + "1"}, {Key: rec.key(1, 0), Type: numberedType + "2", Unsettled: true}}
		var ops []string
		for _, op := range rec.listed(entries, false) {
			ops = append(ops, op.String())
		}
		if got := strings.Join(ops, ", "); got != want {
			t.Errorf("with Unsettled = %v, the history has %q, want %q", unsettled, got, want)
		}
	}
}

func TestOnlyAPendingDeleteExcusesAMissingKey(t *testing.T) {
	op := func(kind history.Kind, result history.Result, call, end int64) porcupine.Operation {
		return porcupine.Operation{Input: history.Operation{Key: "k", Kind: kind, Result: result}, Call: call, Return: end}
	}
	for name, tc := range map[string]struct {
		write              porcupine.Operation
		unsettled, excused bool
	}{
		"a delete under way":      {op(history.Delete, history.Done, 1, 30), true, true},
		"a delete that got 504":   {op(history.Delete, history.Unknown, 1, 2), true, true},
		"a delete that has ended": {op(history.Delete, history.Done, 1, 2), true, false},
		"a later delete":          {op(history.Delete, history.Unknown, 25, 30), true, false},
		"a put under way":         {op(history.Put, history.Done, 1, 30), true, false},
		"no disk is full":         {op(history.Delete, history.Done, 1, 30), false, false},
	} {
		rec := &Recorder{Unsettled: tc.unsettled, ops: []porcupine.Operation{tc.write, op(history.List, history.Done, 10, 20)}}
		if ops, _ := rec.Operations(); (len(ops) == 1) != tc.excused {
			t.Errorf("%s: the history has %d operations; want the list excused: %v", name, len(ops), tc.excused)
		}
	}
}
