package virtual

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/access/token"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// TestAccess checks what the manual promises of the policy, of invitations and of old disk images.
func TestAccess(t *testing.T) {
	events := []string{
		"tokens made", "tokens revoked", "changes of unknown outcome", "changes that missed a node", "machines joined", "invitations refused",
		"revoked tokens refused after a start", "revoked tokens refused after a pause", "revoked tokens taken while cut off", "streams that expired",
		"images that halted", "images of a lone node that halted", "images that served unseen",
	}
	runSeeds(t, 16, 400, events, func(seed uint64, counts *Counts) {
		r := newRNG(seed)
		p := profile{
			nodes: pick(r, 1, 1, 3), replicas: 3, keys: 1, loadDuration: time.Minute, maxDelay: pick(r, 2*ms, 20*ms), maxSync: pick(r, ms, 100*ms),
			faultInterval: pick(r, 500*ms, 2*time.Second), maxDowntime: pick(r, time.Second, 10*time.Second), maxFreeze: pick(r, time.Second, 8*time.Second), tombstoneAge: time.Minute,
		}
		p.joiners = pick(r, 3, machinesMax) - p.nodes
		runWorld(t, seed, p, counts, func(w *world) { newAccessRun(w).run() })
	})
}

// etcd stands for etcd where a node's number is expected.
const etcd ring.NodeID = 0

// An accessRun is one run of TestAccess. Its arrays are indexed by the nodes' numbers.
type accessRun struct {
	*world
	etcdCut [machinesMax + 1]atomic.Bool
	tasks   sync.WaitGroup

	mu          sync.Mutex // guards the fields below
	etcdRecord  []byte
	etcdMembers []cluster.Member
	disks       [machinesMax + 1]image
	snapshots   [machinesMax + 1][]image
	restored    [machinesMax + 1]*image // the old image from which the node starts, for now
	processes   [machinesMax + 1]*process
	ledger
}

// newAccessRun gives the first nodes a policy without tokens, as 'estorajed init' does. etcd gets it from them.
func newAccessRun(w *world) *accessRun {
	r := &accessRun{world: w}
	first := new(policy.Lost()).Next(new(policy.Policy).Text(), "init", time.Now())
	for _, m := range w.machines[:w.profile.nodes] {
		r.etcdMembers = append(r.etcdMembers, cluster.Member{Node: m.id, Name: m.id.String()})
	}
	for _, m := range r.etcdMembers {
		r.disks[m.Node] = image{record: &first, marked: true, members: r.etcdMembers, table: w.published.Load()}
	}
	w.onStart = r.runProcess
	return r
}

func (r *accessRun) locked(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

func (r *accessRun) readEtcd() (record []byte, members []cluster.Member) {
	r.locked(func() { record, members = r.etcdRecord, r.etcdMembers })
	return record, members
}

// process returns the process that runs on a machine, or nil.
func (r *accessRun) process(node ring.NodeID) (p *process) {
	if r.locked(func() { p = r.processes[node] }); p == nil || p.ctx.Err() != nil {
		return nil
	}
	return p
}

// anyProcess returns that of a random member, or nil.
func (r *accessRun) anyProcess(rng *rng) *process {
	return r.process(r.machines[rng.intN(int(r.members.Load()))].id)
}

func (r *accessRun) run() {
	r.runScenario(func() {
		for i, step := range []struct {
			pause time.Duration
			do    func(*rng)
		}{
			{2 * r.profile.faultInterval, r.injectAccessFault},
			{time.Second, r.operate},
			{time.Second, r.operate},
			{3 * time.Second, r.snapshot},
			{8 * time.Second, r.restore},
			{100 * ms, r.request},
			{0, r.observe},
		} {
			r.tasks.Go(func() {
				for rng := newRNG(r.seed, 5, uint64(i)); time.Since(r.began) < r.profile.loadDuration; step.do(rng) {
					r.sleep(max(rng.duration(step.pause), observeInterval))
				}
			})
		}
		for rng := newRNG(r.seed, 6); int(r.members.Load()) < len(r.machines); r.invite(rng) {
			r.sleep(rng.duration(8 * time.Second))
		}
		r.tasks.Wait()
		r.heal()
		r.checkAgreement()
	})
}

func (r *accessRun) injectAccessFault(rng *rng) {
	if rng.chance(300) {
		r.setFlagFor(&r.etcdCut[1+rng.intN(len(r.machines))], rng.duration(20*time.Second))
		return
	}
	r.injectFault(rng, pick(rng, kill, kill, nodeFreeze, nodeFreeze, cutLink, isolateNode, diskFull))
}

// operate makes a token or revokes one, at any node.
func (r *accessRun) operate(rng *rng) {
	p := r.anyProcess(rng)
	if p == nil || !p.admit() {
		return
	}
	record, present := p.holder.Current()
	next := *present
	next.Tokens = maps.Clone(present.Tokens)
	var g *grant
	if r.locked(func() { g = r.pickToRevoke(rng, present) }); g != nil {
		delete(next.Tokens, g.Name)
	} else {
		g = &grant{Token: token.Token{Name: fmt.Sprint("t", r.tick()), Metrics: true}}
		if g.secret = g.NewSecret(); rng.chance(300) {
			g.Expires = time.Now().Add(rng.duration(10 * time.Second))
		}
		next.Tokens[g.Name] = &g.Token
	}
	counted := p.counted()
	spread, err := p.holder.Replace(p.ctx, "test", record.Serial, &next, false)
	if e, _ := errors.AsType[*errcode.Error](err); e != nil && e.Code == errcode.OutcomeUnknown {
		r.counts.inc("changes of unknown outcome")
	} else if err == nil {
		r.succeeded(p, g, next.Tokens[g.Name] == nil, counted, spread)
	}
}

// invite lets two machines race for one invitation. If the expected one wins, it joins as node.Node.form does.
func (r *accessRun) invite(rng *rng) {
	p, id := r.anyProcess(rng), r.machines[r.members.Load()].id
	if p == nil || !p.admit() {
		return
	}
	invitation, err := p.inviter.Invite("")
	if err != nil {
		r.fail("%v makes no invitation: %v", p.id, err)
		return
	}
	var answers [2]*apitypes.JoinAnswer
	var racing sync.WaitGroup
	for i, name := range []string{id.String(), fmt.Sprint("other", r.tick())} {
		delay := rng.duration(time.Duration(1+i) * 40 * ms)
		racing.Go(func() {
			r.sleep(delay)
			q := r.process(p.id)
			if q == nil || !q.admit() {
				return
			}
			a, err := q.inviter.Join(q.ctx, apitypes.JoinRequest{Secret: invitation.Secret, Directory: name, Name: name, Host: name, Ports: []int{1}, Time: time.Now()})
			if answers[i] = &a; err != nil {
				answers[i] = nil
				r.counts.inc("invitations refused")
			} else if q != p {
				r.fail("an invitation has outlasted a restart of %v", p.id)
			}
		})
	}
	if racing.Wait(); answers[0] != nil && answers[1] != nil {
		r.fail("two machines have used one invitation of %v", p.id)
	}
	var given, stored policy.Record
	if answers[0] == nil || json.Unmarshal(answers[0].Policy, &given) != nil {
		return
	}
	r.locked(func() {
		if json.Unmarshal(r.etcdRecord, &stored) == nil && stored.Serial > given.Serial {
			given = stored
		}
		r.etcdMembers = append(slices.Clone(r.etcdMembers), cluster.Member{Node: id, Name: id.String(), Joined: true})
		r.disks[id] = image{record: &given, marked: true, members: r.etcdMembers, table: r.published.Load()}
	})
	r.join()
	r.counts.inc("machines joined")
}

// snapshot takes an image of each member's disk.
func (r *accessRun) snapshot(*rng) {
	r.locked(func() {
		for _, m := range r.etcdMembers {
			r.snapshots[m.Node] = append(r.snapshots[m.Node], r.disks[m.Node])
		}
	})
}

// restore starts a node from an old image, and after a while from its newest disk again.
func (r *accessRun) restore(rng *rng) {
	p := r.anyProcess(rng)
	if p == nil {
		return
	}
	var old *image
	r.locked(func() {
		if all := r.snapshots[p.id]; len(all) > 0 {
			old = new(all[pick(rng, 0, rng.intN(len(all)))])
			r.restored[p.id] = old
		}
	})
	if old == nil {
		return
	}
	p.crash(p.incarnation, false)
	r.sleep(r.profile.maxDowntime + 4*time.Second)
	r.locked(func() { r.restored[p.id], p = nil, r.processes[p.id] })
	if p.isImage && context.Cause(p.ctx) == errOlderCopy {
		r.counts.inc(map[bool]string{false: "images that halted", true: "images of a lone node that halted"}[len(p.view().Members) == 1])
	}
	p.crash(p.incarnation, false)
}
