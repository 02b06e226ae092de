package cli

import (
	"fmt"
	"strings"
	"testing"
)

func TestExplainInterpretsTheCopies(t *testing.T) {
	copyJSON := func(state, etag string) string {
		return fmt.Sprintf(`{"node":"n","state":%q,"etag":%q,"bytes":5}`, state, etag)
	}
	for _, tc := range []struct{ copies, want string }{
		{copyJSON("value", "1") + "," + copyJSON("value", "1") + "," + copyJSON("value", "1"), "All copies are the same."},
		{copyJSON("none", "") + "," + copyJSON("none", "") + "," + copyJSON("none", ""), "No node has this key."},
		{copyJSON("none", "") + "," + copyJSON("unknown", "") + "," + copyJSON("none", ""), "No node that answers has this key."},
		{copyJSON("value", "2") + "," + copyJSON("value", "1") + "," + copyJSON("value", "2"), "The copies differ"},
		{copyJSON("value", "1") + "," + copyJSON("value", "1") + "," + copyJSON("unknown", ""), "2 of 3 copies are available"},
		{copyJSON("value", "1") + "," + copyJSON("damaged", "") + "," + copyJSON("unknown", ""), "cannot be served"},
		{`{"node":"n","state":"value","etag":"1","expires":"2999-01-02T03:04:05.678Z"}`, "2999-01-02T03:04:05Z  1\n\nAll copies are the same.\n"},
		{`{"node":"n","state":"value","etag":"1","expires":"2001-01-02T03:04:05.678Z"}`, "a deadline has passed"},
	} {
		port := startFakeNode(t, map[string]string{"/_nodes/a%2F%3F%20b?copies=true": `{"partition":311,"epoch":4,"copies":[` + tc.copies + `]}`})
		code, stdout, errs := runCommand(t, port, "explain", "a/? b")
		if code != exitSuccess || !strings.Contains(stdout, "a/? b belongs to partition 311") || !strings.Contains(stdout, tc.want) {
			t.Errorf("exit code %d, want %q:\n%s%s", code, tc.want, stdout, errs)
		}
	}
	if code, _, errs := runCommand(t, startFakeNode(t, nil), "explain", "k"); code != exitFailure || !strings.Contains(errs, "there is no /_nodes/k") {
		t.Errorf("after a 404: exit code %d, stderr %q; want a failure with the node's error text", code, errs)
	}
}

func TestExplainSuggestsTheKeyForAPath(t *testing.T) {
	none := `{"partition":1,"epoch":4,"copies":[{"node":"n","state":"none"}]}`
	port := startFakeNode(t, map[string]string{"/_nodes/%2Fa%2Fb?copies=true": none, "/_nodes/http:%2F%2Fh:8000%2Fa%2Fb?copies=true": none, "/_nodes/a%2Fb?copies=true": none})
	for arg, wantHint := range map[string]bool{"/a/b": true, "http://h:8000/a/b": true, "a/b": false} {
		code, stdout, errs := runCommand(t, port, "explain", arg)
		if code != exitSuccess || strings.HasSuffix(stdout, ": try estorajed explain a/b\n") != wantHint {
			t.Errorf("%s: exit code %d, want a hint: %v\n%s%s", arg, code, wantHint, stdout, errs)
		}
	}
}
