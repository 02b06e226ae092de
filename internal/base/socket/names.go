package socket

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
)

// With one dead nameserver, a lookup takes 5 s. That is longer than most attempts to connect. So a lookup outlives the
// attempt that began it, and its result is kept. Each attempt still asks anew, so a new address soon takes effect.

const (
	lookupTimeout = 30 * time.Second
	lookupGrace   = 200 * time.Millisecond // once a lookup takes longer, attempts use the result of the one before
	namesMax      = 4096
)

// names is shared by the whole process, as DNS is.
var names = &book{ask: askDNS, entries: map[string]*entry{}}

// askDNS says that a name is gone only if DNS says so for each search domain. Package net would hide a failure for one.
func askDNS(ctx context.Context, network, host string) ([]netip.Addr, error) {
	addresses, err := new(net.Resolver).LookupNetIP(ctx, network, host)
	if isNotFound(err) {
		return (&net.Resolver{StrictErrors: true}).LookupNetIP(ctx, network, host)
	}
	return addresses, err
}

// A book has the last result for each host name.
type book struct {
	ask func(ctx context.Context, network, host string) ([]netip.Addr, error)

	mu      sync.Mutex // guards the entries and their fields; never held during a lookup
	entries map[string]*entry
}

type entry struct {
	addresses []netip.Addr
	err       error         // why there are no addresses; nil before the first result
	running   chan struct{} // closed when the present lookup ends; nil if there is none
	began     time.Time     // of that lookup
	failedAt  time.Time     // when the last lookup ended; zero if it has succeeded
}

func (e entry) hasResult() bool { return e.addresses != nil || e.err != nil }

// IsName reports whether host needs a lookup.
func IsName(host string) bool {
	_, err := netip.ParseAddr(host)
	return err != nil && host != ""
}

// AwaitName waits for the first lookup of a host. A caller with only one attempt calls it before its time limit begins.
// Dial reports a failure.
func AwaitName(ctx context.Context, host string) {
	if IsName(host) && !names.get(host).hasResult() {
		_, _ = names.lookUp(ctx, host)
	}
}

// LookupFails reports whether the last lookup for an address has failed, even if Dial has its earlier result. A name is
// looked up only for a new connection, so an old failure tells nothing.
func LookupFails(address string) bool {
	host, _, _ := net.SplitHostPort(address) // a bad address was never looked up
	return time.Since(names.get(host).failedAt) < lookupTimeout
}

// Addresses returns the last addresses of each name, for Remember in a later process.
func Addresses() map[string][]netip.Addr {
	names.mu.Lock()
	defer names.mu.Unlock()
	all := map[string][]netip.Addr{}
	for host, e := range names.entries {
		if e.addresses != nil {
			all[host] = slices.SortedFunc(slices.Values(e.addresses), netip.Addr.Compare) // DNS may rotate them
		}
	}
	return all
}

// Remember gives these addresses to the names for which DNS has not answered.
func Remember(all map[string][]netip.Addr) {
	names.mu.Lock()
	defer names.mu.Unlock()
	for host, addresses := range all {
		if e := names.add(host); e.addresses == nil && !isNotFound(e.err) {
			e.addresses, e.err = addresses, nil
		}
	}
}

// lookUp returns the addresses of a name. Errors: *net.DNSError.
func (b *book) lookUp(ctx context.Context, host string) ([]netip.Addr, error) {
	e := b.refresh(host)
	var late <-chan time.Time
	if e.hasResult() {
		late = time.After(lookupGrace - time.Since(e.began))
	}
	select {
	case <-e.running:
	case <-late:
	case <-ctx.Done():
	}
	if e = b.get(host); !e.hasResult() {
		return nil, &net.DNSError{Name: host, Err: "no answer yet", UnwrapErr: ctx.Err(), IsTimeout: true}
	}
	return e.addresses, e.err
}

// refresh begins a lookup, unless one is running.
func (b *book) refresh(host string) entry {
	b.mu.Lock()
	defer b.mu.Unlock()
	e := b.add(host)
	if e.running == nil {
		e.running, e.began = make(chan struct{}), time.Now()
		go b.update(e, host)
	}
	return *e
}

// update keeps the addresses if DNS fails. It drops those of a name that is gone, since another machine may get them.
func (b *book) update(e *entry, host string) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	addresses, err := b.ask(ctx, "ip", host)
	for i, a := range addresses {
		addresses[i] = a.Unmap()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if err == nil || isNotFound(err) || e.addresses == nil {
		e.addresses, e.err = addresses, err
	}
	if e.failedAt = time.Now(); err == nil {
		e.failedAt = time.Time{}
	}
	close(e.running)
	e.running = nil
}

func (b *book) get(host string) entry {
	b.mu.Lock()
	defer b.mu.Unlock()
	if e := b.entries[strings.ToLower(host)]; e != nil {
		return *e
	}
	return entry{}
}

// add returns the entry of a name, which may be new. The caller holds b.mu.
func (b *book) add(host string) *entry {
	host = strings.ToLower(host)
	if b.entries[host] == nil {
		if len(b.entries) == namesMax { // those in use soon return
			clear(b.entries)
		}
		b.entries[host] = &entry{}
	}
	return b.entries[host]
}

func isNotFound(err error) bool {
	dns, ok := errors.AsType[*net.DNSError](err)
	return ok && dns.IsNotFound
}
