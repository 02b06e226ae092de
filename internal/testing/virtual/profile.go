package virtual

import (
	"time"

	"github.com/estorajed/estorajed/internal/testing/history"
)

// A profile sets the conditions of one run. Rates are in thousandths.
type profile struct {
	nodes, replicas, keys, clients int
	span                           time.Duration // how long the load lasts
	think                          time.Duration // the longest pause between two operations of a client
	kinds                          []history.Kind
	long                           int // rate of values that are long enough to need staging
	slow, broken                   int // rates of slow and of aborted uploads
	hangUp                         int // rate of clients that hang up early

	delay, lateMost   time.Duration // the maximum delays of a normal message and of a late message
	late, lost, twice int           // rates of late, lost and duplicated messages
	cutOff            int           // rate at which a value's stream breaks, per chunk
	reset             int           // rate of connection loss, per forwarded write
	sync, syncLate    time.Duration // the maximum durations of a normal sync and of a slow sync
	slowSync          int

	faults     time.Duration // average time between two faults
	down       time.Duration // the longest downtime after a crash
	still      time.Duration // the longest freeze
	skew       time.Duration // the largest error of a clock
	tombstones time.Duration // age at which tombstones are purged
}

const ms = time.Millisecond

func newProfile(seed uint64) profile {
	l := newRNG(seed)
	p := profile{
		nodes: of(l, 3, 5), keys: 1 + l.upTo(3), clients: 3 + l.upTo(6), span: 40 * time.Second, think: of(l, 5*ms, 30*ms, 200*ms),
		kinds: of(l,
			[]history.Kind{history.Get, history.Get, history.Put, history.Put, history.Delete, history.PutIfMatch, history.PutIfAbsent, history.DeleteIfMatch},
			[]history.Kind{history.Get, history.Put, history.PutIfMatch, history.Delete},
			[]history.Kind{history.Get, history.Put, history.PutIfAbsent, history.Delete, history.Delete},
		),
		long: of(l, 20, 100, 300), slow: of(l, 20, 200), broken: 30, hangUp: of(l, 10, 60),
		delay: of(l, 2*ms, 10*ms, 60*ms), lateMost: of(l, 150*ms, 1500*ms, 4*time.Second, 30*time.Second),
		late: of(l, 0, 20, 100), lost: of(l, 0, 10, 60), twice: of(l, 0, 40), cutOff: of(l, 0, 30), reset: of(l, 0, 50, 200),
		sync: of(l, ms, 5*ms), syncLate: of(l, 100*ms, 2*time.Second, 12*time.Second), slowSync: of(l, 0, 20),
		faults: of(l, 400*ms, 1500*ms, 5*time.Second), down: of(l, time.Second, 15*time.Second),
		tombstones: of(l, 2*time.Second, time.Minute),
		still:      of(l, 300*ms, 4*time.Second, 45*time.Second), skew: of(l, 0, time.Second, 10*time.Hour),
	}
	p.replicas = of(l, 3, p.nodes)
	if l.chance(500) { // all clients contend for one key, and messages are delayed into later Paxos rounds
		p.keys, p.clients, p.think = 1, 8, 5*ms
		p.late, p.lateMost, p.faults, p.down = of(l, 50, 150), of(l, 1500*ms, 3*time.Second), of(l, 1500*ms, 5*time.Second), time.Second
	}
	return p
}
