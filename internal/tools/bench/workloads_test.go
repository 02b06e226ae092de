package main

import (
	"net/http"
	"slices"
	"testing"
)

func TestWorkloadsCoverWinsAndLosses(t *testing.T) {
	b := &bench{conns: []int{1, 32}, valueSize: 1 << 10}
	var names, deferring []string
	sizes := map[int]int{} // value size by first key
	for _, w := range b.workloads() {
		names = append(names, w.String())
		if w.defersWork() {
			deferring = append(deferring, w.String())
		}
		if size, seen := sizes[w.firstKey]; seen && size != w.valueSize {
			t.Errorf("%v shares its keys with values of %d bytes", w, size)
		}
		sizes[w.firstKey] = w.valueSize
		if w.method == http.MethodGet && w.keys == 0 {
			t.Errorf("%v reads keys that do not exist", w)
		}
	}
	for _, want := range []string{"POST (callers: 1)", "POST, one hot key (callers: 32)", "POST, 100 KiB (callers: 8)", "GET, linearizable, 1 MiB (callers: 8)"} {
		if !slices.Contains(names, want) {
			t.Errorf("%q is not among %q", want, names)
		}
	}
	if want := []string{"POST (callers: 32)", "1 POST to 4 GET (callers: 32)", "1 POST to 4 GET, keys four times the cache (callers: 32)", "1 POST to 4 GET, TLS and a token, through Caddy (callers: 32)", "POST, new keys (callers: 32)"}; !slices.Equal(deferring, want) {
		t.Errorf("deferred work counts for %q, want %q", deferring, want)
	}
}
