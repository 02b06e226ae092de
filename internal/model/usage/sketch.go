package usage

import "github.com/estorajed/estorajed/internal/model/apitypes"

const (
	sketchSize      = 256
	bytesPerRequest = 64 << 10 // so many bytes weigh as much as a request
)

func weight(r apitypes.Rates) float64 { return r.Requests + (r.BytesIn+r.BytesOut)/bytesPerRequest }

func sum(a, b apitypes.Rates) apitypes.Rates {
	return apitypes.Rates{Requests: a.Requests + b.Requests, Errors: a.Errors + b.Errors, BytesIn: a.BytesIn + b.BytesIn, BytesOut: a.BytesOut + b.BytesOut}
}

// A sketch finds the heavy hitters by the algorithm of Misra and Gries. An item earns credit by its weight. When a new
// item finds no room, it and all others pay, and those without credit leave. So each item with a hundredth
// of the weight stays. Its counts are those since it has come in, so they are never too high.
type sketch[N comparable] struct {
	index    map[item[N]]int
	counters []counter[N]
}

type item[N comparable] struct {
	token string
	name  N
}

type counter[N comparable] struct {
	item[N]
	credit float64
	counts apitypes.Rates
}

func (s *sketch[N]) add(token string, name N, counts apitypes.Rates) {
	it, credit := item[N]{token, name}, weight(counts)
	if i, found := s.index[it]; found {
		c := &s.counters[i]
		c.credit, c.counts = c.credit+credit, sum(c.counts, counts)
		return
	}
	if len(s.counters) == sketchSize {
		credit = s.makeRoom(credit)
	}
	if s.index == nil {
		s.index = map[item[N]]int{}
	}
	if len(s.counters) < sketchSize {
		s.index[it] = len(s.counters)
		s.counters = append(s.counters, counter[N]{it, credit, counts})
	}
}

// makeRoom takes the least credit from all, and returns what is left of the newcomer's. Less than one request's credit
// counts as none, or items of almost equal weight would leave one at a time.
func (s *sketch[N]) makeRoom(credit float64) float64 {
	least := credit
	for i := range s.counters {
		least = min(least, s.counters[i].credit)
	}
	least = max(least, 1)
	clear(s.index)
	all := s.counters
	s.counters = s.counters[:0]
	for _, c := range all {
		if c.credit -= least; c.credit >= 1 {
			s.index[c.item] = len(s.counters)
			s.counters = append(s.counters, c)
		}
	}
	return credit - least
}

func (s *sketch[N]) appendRates(entries []Entry, seconds float64, name func(N) string) []Entry {
	for _, c := range s.counters {
		n := c.counts
		entries = append(entries, Entry{c.token, []byte(name(c.name)), apitypes.Rates{
			Requests: n.Requests / seconds, Errors: n.Errors / seconds, BytesIn: n.BytesIn / seconds, BytesOut: n.BytesOut / seconds,
		}})
	}
	return entries
}
