package usage

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
)

var admin = Viewer{Admin: true, MayRead: func(string) bool { return true }}

func address(n int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, byte(n >> 16), byte(n >> 8), byte(n)})
}

func names(loads []apitypes.Load) string {
	var list []string
	for _, l := range loads {
		list = append(list, l.Name)
	}
	return strings.Join(list, " ")
}

func TestHeavyHittersSurviveAFloodOfOthers(t *testing.T) {
	const requests = 200_000
	var m Meter
	for i := range requests {
		r := Request{Token: fmt.Sprint("t", i), Client: address(i), Key: fmt.Sprint(i), BytesOut: int64(i % 5000)}
		switch {
		case i%50 == 0:
			r = Request{Token: "hot", Client: address(1 << 20), Key: "hot"}
		case i%10_000 == 1:
			r = Request{Token: "large", Client: address(2 << 20), Key: "large", BytesIn: 64 << 20}
		}
		m.Count(period-1, &r)
	}
	s := m.Sample(period)
	if n := max(len(s.Tokens), len(s.Clients), len(s.Keys)); n > sketchSize || len(m.Totals(nil)) != placesMax {
		t.Errorf("%d entries and %d totals are kept", n, len(m.Totals(nil)))
	}
	top := Top([]Sample{s}, admin)
	if names(top.Tokens[:2]) != "large hot" || names(top.Keys[:2]) != "large hot" || names(top.Clients[:2]) != "10.32.0.0 10.16.0.0" {
		t.Fatalf("%+v", top)
	}
	if got, want := top.Keys[1].Requests, requests/50/period.Seconds(); got != want {
		t.Errorf("%v requests a second, want %v", got, want)
	}
	var counted uint64
	for _, total := range m.Totals(nil) {
		counted += total.Requests[Served]
	}
	if counted != requests {
		t.Errorf("the totals have %d requests, want %d", counted, requests)
	}
}

func TestOldTrafficIsForgotten(t *testing.T) {
	var m Meter
	m.Count(period, &Request{Token: "a", Result: Failed})
	for _, tc := range []struct {
		at     time.Duration
		tokens int
	}{{2*period + period/2, 1}, {3 * period, 0}} {
		if tokens := len(m.Sample(tc.at).Tokens); tokens != tc.tokens {
			t.Errorf("after %v: %d tokens, want %d", tc.at, tokens, tc.tokens)
		}
	}
}

func TestViewerSeesOnlyWhatItMay(t *testing.T) {
	var nodes [2]Meter
	for i, r := range []Request{{Token: "a", Key: "a/1"}, {Token: "a", Key: "a/1"}, {Token: "b", Key: "a/1"}, {Token: "b", Key: "a/2"}, {Token: "a", Key: "secret"}, {Key: "a/3"}} {
		r.Client = address(7)
		nodes[i%2].Count(0, &r)
	}
	samples, mayRead := []Sample{nodes[0].Sample(0), nodes[1].Sample(0)}, func(k string) bool { return strings.HasPrefix(k, "a/") }
	for want, viewer := range map[string]Viewer{
		"a b |10.0.0.7|a/1 a/2 a/3|3 [a b]": {Admin: true, Token: "ops", MayRead: mayRead},
		"a||a/1|2 [a]":                      {Token: "a", MayRead: mayRead},
	} {
		top := Top(samples, viewer)
		if got := fmt.Sprintf("%s|%s|%s|%v %v", names(top.Tokens), names(top.Clients), names(top.Keys), top.Keys[0].Requests, top.Keys[0].Tokens); got != want {
			t.Errorf("%s sees %s, want %s", viewer.Token, got, want)
		}
	}
}

func BenchmarkCountOfDistinctKeys(b *testing.B) {
	var m Meter
	keys := make([]string, 1<<16)
	for i := range keys {
		keys[i] = fmt.Sprint("some/folder/", i)
	}
	for i := 0; b.Loop(); i++ {
		m.Count(0, &Request{Token: "team", Client: address(1), Key: keys[i%len(keys)], BytesOut: 1024})
	}
}
