// Package usage counts who loads a node: tokens, client addresses and keys. Its memory is bounded however many there
// are. It does no I/O.
package usage

import (
	"net/netip"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
)

// A Result says how a request has ended.
type Result int

const (
	Served  Result = iota // also with an everyday answer such as 404
	Refused               // the request was wrong, or not allowed
	Failed
	NumResults
)

// A Request is one that has ended.
type Request struct {
	Token             string // its name; "" if there is none
	Client            netip.Addr
	Key               string // "" if it has none
	Result            Result
	BytesIn, BytesOut int64
}

// The rates cover the period that runs, and the one before.
const period = 10 * time.Second

// A Meter counts the requests of one node. It is safe for concurrent use. Its methods take the time since the start.
type Meter struct {
	// LabelOf returns the name of the Total that a token counts in: its own, ShortLived or OtherTokens. Nil means its own.
	LabelOf func(token string) string

	mu              sync.Mutex // guards the fields below
	number          int64      // of the period that runs
	current, before window
	places          map[string]*place // by label
	placeByToken    map[string]*place // saves a request the search; cleared in each period
}

type window struct {
	tokens  sketch[struct{}]
	clients sketch[netip.Addr]
	keys    sketch[string]
}

// Count counts a request.
func (m *Meter) Count(now time.Duration, r *Request) {
	counts := apitypes.Rates{Requests: 1, BytesIn: float64(r.BytesIn), BytesOut: float64(r.BytesOut)}
	if r.Result != Served {
		counts.Errors = 1
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(now)
	m.current.tokens.add(r.Token, struct{}{}, counts)
	m.current.clients.add(r.Token, r.Client, counts)
	if r.Key != "" {
		m.current.keys.add(r.Token, r.Key, counts)
	}
	if r.Token != "" {
		p := m.placeOf(now, r.Token)
		p.Requests[r.Result]++
		p.BytesIn, p.BytesOut, p.heldUntil = p.BytesIn+r.BytesIn, p.BytesOut+r.BytesOut, now+placeHeldFor
	}
}

func (m *Meter) advance(now time.Duration) {
	number := int64(now / period)
	if number <= m.number {
		return
	}
	if m.before, m.current = m.current, (window{}); number > m.number+1 {
		m.before = window{}
	}
	m.number = number
	clear(m.placeByToken)
}

// A Sample has a node's recent rates. Nodes exchange its JSON.
type Sample struct {
	Tokens, Clients, Keys []Entry
}

// An Entry is a part of what one token has done: in all, from one address, or to one key.
type Entry struct {
	Token string
	Name  []byte // a key need not be UTF-8
	apitypes.Rates
}

// Sample returns the recent rates.
func (m *Meter) Sample(now time.Duration) (s Sample) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance(now)
	seconds := max(min(now, period+now%period), time.Second).Seconds()
	for _, w := range []window{m.before, m.current} {
		s.Tokens = w.tokens.appendRates(s.Tokens, seconds, func(struct{}) string { return "" })
		s.Clients = w.clients.appendRates(s.Clients, seconds, netip.Addr.String)
		s.Keys = w.keys.appendRates(s.Keys, seconds, func(k string) string { return k })
	}
	return s
}
