package virtual

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"net/url"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	httpclient "github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// TestUndo races all that changes keys under -keep and a quota, through the HTTP API and the commands' code. Nodes
// restart, freeze and join meanwhile. Then it judges each restore, date and destroy by what the clients have seen.
func TestUndo(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	runSeeds(t, 6, 40, undoEvents, func(seed uint64, counts *Counts) {
		runWorld(t, seed, undoProfile(seed), counts, raceUndo)
	})
}

// undoEvents must all occur. A product that refuses everything, or names every key as a problem, breaks no other check.
var undoEvents = []string{
	"restores that change keys without a problem", "restores that name a key", "restores repeated without a write",
	"restores: roll back", "restores: undelete", "restores: delete", "imports that change keys", "imports repeated without a write",
	"destroys that race a write", "destroys of a prefix", "dates checked", "keys expired", "uploads broken off",
	"leases that outlast a restore", "late saves refused", "late saves refused after a restore",
	"joins under load", "quota: admitted at the new node", "quota: refused at the new node",
	"runs with a wrong clock", kill.String(), powerCut.String(), nodeFreeze.String(),
}

// The keys. Restores cover appFolder or dataFolder.
const (
	appFolder  = "app/"
	dataFolder = appFolder + "data/"
	leaseKey   = appFolder + "lease"
	stateKey   = appFolder + "state"
	fullFolder = "full/" // its quota is reached
	fullQuota  = 160 << 10
)

var dataKeys = []string{dataFolder + "a", dataFolder + "b", dataFolder + "c"}

func undoProfile(seed uint64) profile {
	r := newRNG(seed, 8)
	p := profile{
		nodes: 3, joiners: 1, replicas: 3, keys: 1, clients: 3, loadDuration: 15 * time.Second, thinkTime: pick(r, 300*ms, time.Second),
		maxDelay: pick(r, 2*ms, 8*ms), maxSync: pick(r, ms, 3*ms), resetRate: pick(r, 0, 20), duplicateRate: pick(r, 0, 40), tombstoneAge: pick(r, 2*time.Second, time.Minute),
		faultInterval: pick(r, time.Second, 3*time.Second), maxDowntime: time.Second, maxFreeze: pick(r, 500*ms, 4*time.Second),
		initialSkew: pick(r, 0, 0, -11*time.Hour, -5*time.Second, 5*time.Second, 11*time.Hour),
		rules: rules.Table{
			Keep:  rules.List[time.Duration]{{Prefix: fullFolder, Value: 48 * time.Hour}, {Prefix: appFolder, Value: 48 * time.Hour}},
			Quota: rules.List[rules.Quota]{{Prefix: fullFolder, Value: rules.Quota{Bytes: fullQuota}}, {Prefix: appFolder, Value: rules.Quota{Bytes: 64 << 20}}},
		},
	}
	return p
}

// An undo is what the clients of one run share.
type undo struct {
	*world
	journal journal
	jobs    []*job // guarded by journal
	numbers atomic.Uint64
	// The load runs between these times. Before it, the state gets its first save.
	started, ended time.Duration
}

func (u *undo) now() time.Duration { return time.Duration(u.tick()) }
func (u *undo) loading() bool      { return u.now() < u.started+u.profile.loadDuration }
func (u *undo) newNumber() number  { return number(u.numbers.Add(1)) }

func raceUndo(w *world) {
	if w.profile.initialSkew != 0 {
		w.counts.inc("runs with a wrong clock")
	}
	w.runScenario(func() {
		u := &undo{world: w, journal: journal{keys: map[string]*keyLog{}}}
		first := balancer{undo: u, rng: newRNG(w.seed, 7)}
		first.mustSaveState()
		w.sleep(2 * tolerance)
		u.started = u.now()
		var load sync.WaitGroup
		roles := []func(balancer){balancer.disturb, balancer.restoreSomething, balancer.importBackup, balancer.destroySomething, balancer.holdLease, balancer.runTerraform, balancer.readData}
		for i, role := range append(roles, slices.Repeat([]func(balancer){balancer.writeData}, w.profile.clients)...) {
			b := balancer{undo: u, rng: newRNG(w.seed, 4, uint64(i))}
			load.Go(func() {
				for u.loading() {
					w.sleep(b.rng.duration(w.profile.thinkTime))
					role(b)
				}
			})
		}
		load.Go(balancer{undo: u, rng: newRNG(w.seed, 9)}.fillAndJoin)
		load.Wait()
		if w.describeMoving() == "" {
			w.counts.inc("joins under load")
		}
		w.heal()
		w.sleep(3 * time.Second) // all that has a ttl is due by then
		u.ended = u.now()
		first.readAllVersions()
		u.judge()
	})
}

// disturb restarts or freezes a node. With a wrong clock, one restart must be over before the next. Two nodes that have
// both just started, and hear no third, cannot know which clock is right.
func (b balancer) disturb() {
	b.sleep(b.rng.duration(2 * b.profile.faultInterval))
	f := pick(b.rng, kill, powerCut, nodeFreeze, nodeFreeze)
	b.counts.inc(f.String())
	if b.injectFault(b.rng, f); f != nodeFreeze && b.profile.initialSkew != 0 {
		b.waitUntilResolved(time.Minute, b.describeUndated)
	}
}

func (w *world) describeUndated() string {
	for _, m := range w.machines[:w.members.Load()] {
		if n := m.incarnation.Load(); n == nil {
			return m.id.String() + " is down"
		} else if _, ok := n.median.Agreed(); !ok {
			return m.id.String() + " does not know the time"
		}
	}
	return ""
}

// readAllVersions lists the versions of each key, and reads them. It also asks for those that were destroyed.
func (b balancer) readAllVersions() {
	ctx, pool := context.Background(), b.pool()
	for _, k := range slices.Sorted(maps.Keys(b.journal.keys)) {
		h, err := pool.History(ctx, k)
		history := h.Versions
		for _, d := range b.journal.keys[k].destroys {
			history = append(history, apitypes.Version{ETag: d.version.String()})
		}
		for _, v := range history {
			err = cmp.Or(err, pool.Retry(ctx, func(c httpclient.Client, _ func()) error {
				resp, err := c.Call(ctx, httpclient.Request{Path: httpclient.VersionPath(k), Query: url.Values{"etag": {v.ETag}}})
				if err == nil {
					return resp.Body.Close()
				} else if status := httpclient.StatusOf(err); status == http.StatusNotFound || status == http.StatusGone {
					return nil
				}
				return err
			}))
		}
		if err != nil {
			b.fail("%s: its versions cannot be read though all faults are over: %v", k, err)
		}
	}
}
