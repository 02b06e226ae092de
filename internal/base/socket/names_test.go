package socket

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

func TestSlowOrDeadDNSHoldsUpOnlyTheFirstAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &book{entries: map[string]*entry{}}
		const slow = 5 * time.Second
		for _, step := range []struct {
			name         string
			delay        time.Duration
			answer, want string
		}{
			{"the first attempt ends in time", slow, "10.0.0.1", "[]"},
			{"its lookup has gone on", slow, "10.0.0.2", "[10.0.0.1]"},
			{"a new address has arrived slowly", slow, "dead", "[10.0.0.2]"},
			{"a failure keeps the address", 0, "dead", "[10.0.0.2]"},
			{"a prompt answer counts at once", time.Millisecond, "10.0.0.3", "[10.0.0.3]"},
			{"a name that is gone has no address", 0, "gone", "[]"},
			{"it may return", 0, "10.0.0.4", "[10.0.0.4]"},
		} {
			synctest.Wait() // the lookup of the step before has read b.ask
			b.ask = func(ctx context.Context, _, _ string) ([]netip.Addr, error) {
				time.Sleep(step.delay)
				if a, err := netip.ParseAddr(step.answer); err == nil && ctx.Err() == nil {
					return []netip.Addr{a}, nil
				}
				return nil, &net.DNSError{IsNotFound: step.answer == "gone"}
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			got, err := b.lookUp(ctx, "n1")
			if fmt.Sprint(got) != step.want || (err == nil) != (got != nil) || got != nil && ctx.Err() != nil {
				t.Errorf("%s: %v, %v (%v); want %s", step.name, got, err, ctx.Err(), step.want)
			}
			cancel()
			time.Sleep(2 * slow)
		}
	})
}

func TestOnlySearchDomainsAreCutFromAQuestion(t *testing.T) {
	known := &entry{addresses: []netip.Addr{netip.IPv6Loopback()}}
	b := &book{entries: map[string]*entry{"n1": known, "n1.kv": known}}
	for question, want := range map[string]string{
		"n1.": "n1", "N1.svc.test.": "N1", "n1.kv.svc.test.": "n1.kv", "n1.other.test.": "n1.other.test.", "n2.svc.test.": "n2.svc.test.",
	} {
		if got := b.hostOf(question, []string{"search", "svc.test."}); got != want {
			t.Errorf("%s: got %s, want %s", question, got, want)
		}
	}
}

func TestRememberedAddressesServeAllDialers(t *testing.T) {
	defer func(old *book) { names = old }(names)
	names = &book{entries: map[string]*entry{}, ask: func(context.Context, string, string) ([]netip.Addr, error) {
		return nil, &net.DNSError{IsTimeout: true}
	}}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	address := fmt.Sprint("n1.test:", l.Addr().(*net.TCPAddr).Port)
	if err := Knock(t.Context(), address, time.Minute); err == nil {
		t.Error("an unknown name was reached")
	}
	Remember(map[string][]netip.Addr{"n1.test": {netip.IPv6Loopback(), netip.MustParseAddr("127.0.0.1")}})
	if err := Knock(t.Context(), address, time.Minute); err != nil {
		t.Error(err)
	}
	if !LookupFails(address) || LookupFails(l.Addr().String()) {
		t.Error("want a failed lookup of the name, and none of the address")
	}
	if got, err := Resolver().LookupHost(t.Context(), "n1.test"); len(got) != 2 {
		t.Errorf("got %v, %v; want both addresses", got, err)
	}
}
