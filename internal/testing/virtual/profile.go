package virtual

import (
	"time"

	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/testing/history"
)

// A profile sets the conditions of one run. Rates are in thousandths.
type profile struct {
	nodes, replicas, keys, clients int
	joiners                        int           // further nodes, which the scenario starts with world.join
	loadDuration                   time.Duration // how long the load lasts
	thinkTime                      time.Duration // the longest pause between two operations of a client
	kinds                          []history.Kind
	longValueRate                  int // rate of values that are too long to travel with the accept message
	slowUploadRate, abortRate      int // rates of slow and of aborted uploads
	hangUpRate                     int // rate of requests in which the client hangs up early

	maxDelay, maxLateDelay            time.Duration // the maximum delays of a normal message and of a late message
	lateRate, dropRate, duplicateRate int           // rates of late, lost and duplicated messages
	streamBreakRate                   int           // chance, for each chunk, that a value's stream breaks
	resetRate                         int           // chance, for each forwarded write, that the connection is lost
	maxSync, maxSlowSync              time.Duration // the maximum durations of a normal sync and of a slow sync
	slowSyncRate                      int

	faultInterval time.Duration // average time between two faults
	maxDowntime   time.Duration // the longest downtime after a crash
	maxFreeze     time.Duration // the longest freeze
	maxSkew       time.Duration // the largest error of a clock
	tombstoneAge  time.Duration // age at which tombstones are purged

	maxTTL      time.Duration // 0 if no key expires
	holdsLeases bool          // a client keeps renewing what it has put
	initialSkew time.Duration // the error of one node's clock at the start

	rules rules.Table // of all nodes
}

const ms = time.Millisecond

func newProfile(seed uint64) profile {
	r := newRNG(seed)
	p := profile{
		nodes: pick(r, 3, 5), keys: 1 + r.intN(3), clients: 3 + r.intN(6), loadDuration: 40 * time.Second, thinkTime: pick(r, 5*ms, 30*ms, 200*ms),
		kinds: pick(r,
			[]history.Kind{history.Get, history.Get, history.Put, history.Put, history.Delete, history.PutIfMatch, history.PutIfAbsent, history.DeleteIfMatch},
			[]history.Kind{history.Get, history.Put, history.PutIfMatch, history.Delete},
			[]history.Kind{history.Get, history.Put, history.PutIfAbsent, history.Delete, history.Delete},
		),
		longValueRate: pick(r, 20, 100, 300), slowUploadRate: pick(r, 20, 200), abortRate: 30, hangUpRate: pick(r, 10, 60),
		maxDelay: pick(r, 2*ms, 10*ms, 60*ms), maxLateDelay: pick(r, 150*ms, 1500*ms, 4*time.Second, 30*time.Second),
		lateRate: pick(r, 0, 20, 100), dropRate: pick(r, 0, 10, 60), duplicateRate: pick(r, 0, 40), streamBreakRate: pick(r, 0, 30), resetRate: pick(r, 0, 50, 200),
		maxSync: pick(r, ms, 5*ms), maxSlowSync: pick(r, 100*ms, 2*time.Second, 12*time.Second), slowSyncRate: pick(r, 0, 20),
		faultInterval: pick(r, 400*ms, 1500*ms, 5*time.Second), maxDowntime: pick(r, time.Second, 15*time.Second),
		tombstoneAge: pick(r, 2*time.Second, time.Minute),
		maxFreeze:    pick(r, 300*ms, 4*time.Second, 45*time.Second), maxSkew: pick(r, 0, time.Second, 10*time.Hour),
	}
	p.replicas = pick(r, 3, p.nodes)
	if r.chance(500) { // all clients contend for one key, and late messages arrive during later Paxos rounds
		p.keys, p.clients, p.thinkTime = 1, 8, 5*ms
		p.lateRate, p.maxLateDelay, p.faultInterval, p.maxDowntime = pick(r, 50, 150), pick(r, 1500*ms, 3*time.Second), pick(r, 1500*ms, 5*time.Second), time.Second
	}
	if r.chance(333) {
		return p.withExpiry(r)
	}
	return p
}
