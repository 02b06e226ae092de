package usage

import "time"

// The labels of the totals that tokens share. No token can have such a name.
const (
	ShortLived  = "(short-lived)"
	OtherTokens = "*" // tokens that have found no place, or were removed
)

const (
	placesMax    = 100 + 2   // for tokens, and for the two shared labels
	placeHeldFor = time.Hour // after a request; later, another token may take the place
)

// A Total counts a token's traffic.
type Total struct {
	Requests          [NumResults]uint64
	BytesIn, BytesOut int64
}

// A place holds the Total of one label.
type place struct {
	Total
	reported  Total // by the latest call of Totals
	heldUntil time.Duration
}

// Totals returns the totals by their label. The given tokens get the free places, so that their series begin at 0.
func (m *Meter) Totals(tokens []string) map[string]Total {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.initPlaces()
	for label, p := range m.places {
		if !isShared(label) && m.labelOf(label) != label {
			m.places[OtherTokens].addUnreported(p)
			delete(m.places, label)
			clear(m.placeByToken)
		}
	}
	for _, token := range tokens {
		if m.places[token] == nil && len(m.places) < placesMax {
			m.places[token] = &place{}
		}
	}
	totals := map[string]Total{}
	for label, p := range m.places {
		totals[label], p.reported = p.Total, p.Total
	}
	return totals
}

// addUnreported keeps the last requests of a token whose series end.
func (t *Total) addUnreported(p *place) {
	for result, n := range p.Requests {
		t.Requests[result] += n - p.reported.Requests[result]
	}
	t.BytesIn += p.BytesIn - p.reported.BytesIn
	t.BytesOut += p.BytesOut - p.reported.BytesOut
}

func (m *Meter) placeOf(now time.Duration, token string) *place {
	if p := m.placeByToken[token]; p != nil {
		return p
	}
	m.initPlaces()
	label := m.labelOf(token)
	if m.places[label] == nil {
		if m.makeRoom(now) {
			m.places[label] = &place{}
		} else {
			label = OtherTokens
		}
	}
	m.placeByToken[token] = m.places[label]
	return m.places[label]
}

// makeRoom reports whether a place is free. If need be, it frees an idle one.
func (m *Meter) makeRoom(now time.Duration) bool {
	for label, p := range m.places {
		if len(m.places) < placesMax {
			break
		}
		if !isShared(label) && p.heldUntil <= now {
			delete(m.places, label)
		}
	}
	return len(m.places) < placesMax
}

func (m *Meter) initPlaces() {
	if m.places == nil {
		m.places, m.placeByToken = map[string]*place{ShortLived: {}, OtherTokens: {}}, map[string]*place{}
	}
}

func (m *Meter) labelOf(token string) string {
	if m.LabelOf == nil {
		return token
	}
	return m.LabelOf(token)
}

func isShared(label string) bool { return label == ShortLived || label == OtherTokens }
