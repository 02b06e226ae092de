package virtual

import (
	"bytes"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/access/token"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// This file holds what requests get against "When nodes are down or cut off" in policy.md, and against not-promised.md.

const (
	observeInterval = 20 * ms
	obeyWithin      = time.Second // for a node that reaches one that has the change
	longPause       = 550 * ms    // after this, the other nodes may have taken a frozen node for down
	retryWithin     = 1400 * ms   // a call that has failed is repeated
)

// A ledger has what clients were told, and what the judge knows of the faults.
type ledger struct {
	grants      []*grant
	brokenAt    [machinesMax + 1][machinesMax + 1]time.Time // when one node last could not call another, or etcd
	frozenSince [machinesMax + 1]time.Time                  // the latest freeze of each node
	frozenUntil [machinesMax + 1]time.Time
}

// A grant is a token whose making has succeeded.
type grant struct {
	token.Token
	secret       string
	mayBeRevoked bool
	revokedAt    time.Time     // when a revocation has succeeded
	counted      []ring.NodeID // of these, a majority has saved that
}

func (l *ledger) pickToRevoke(rng *rng, present *policy.Policy) *grant {
	i := slices.IndexFunc(l.grants, func(g *grant) bool {
		return present.Tokens[g.Name] != nil && g.revokedAt.IsZero() && g.Expires.IsZero()
	})
	if i < 0 || rng.chance(400) {
		return nil
	}
	l.grants[i].mayBeRevoked = true
	return l.grants[i]
}

func (r *accessRun) noteBreak(from, to ring.NodeID) {
	r.locked(func() { r.brokenAt[from][to] = time.Now() })
}

// observe notes the faults that are in effect.
func (r *accessRun) observe(*rng) {
	for _, path := range r.paths {
		if path.cut.Load() {
			r.noteBreak(path.from.id, path.to.id)
		}
	}
	for _, m := range r.machines {
		if r.etcdCut[m.id].Load() {
			r.noteBreak(m.id, etcd)
		}
		if m.isFrozen() {
			r.locked(func() {
				if time.Since(r.frozenUntil[m.id]) > observeInterval {
					r.frozenSince[m.id] = time.Now()
				}
				r.frozenUntil[m.id] = time.Now()
			})
		}
	}
}

// succeeded checks the answer to a change. counted are the members that counted before it.
func (r *accessRun) succeeded(p *process, g *grant, isRevoked bool, counted []ring.NodeID, spread apitypes.Spread) {
	isSteady := slices.Equal(counted, p.counted())
	r.counts.add("changes that missed a node", min(len(spread.Missing), 1))
	r.counts.inc(map[bool]string{false: "tokens made", true: "tokens revoked"}[isRevoked])
	r.mu.Lock()
	defer r.mu.Unlock()
	if !isRevoked {
		r.grants = append(r.grants, g)
		return
	}
	g.revokedAt = time.Now()
	saved := 0
	for _, node := range counted {
		if record := r.disks[node].record; !strings.Contains(record.Text, g.SHA256.String()) && strings.Contains(record.Text, g.Name+" ") {
			saved++
		}
	}
	if isSteady {
		if g.counted = counted; saved <= len(counted)/2 {
			r.fail("the revocation of %s has succeeded, but only %d of %v have saved it", g.Name, saved, counted)
		}
	}
}

// request sends a write with the token that was revoked last to each node. It also opens a stream with the newest token.
func (r *accessRun) request(*rng) {
	var revoked, newest grant
	r.locked(func() {
		for _, g := range r.grants {
			if newest = *g; g.revokedAt.After(revoked.revokedAt) {
				revoked = *g
			}
		}
	})
	for _, m := range r.machines {
		if p := r.process(m.id); p != nil {
			r.tasks.Go(func() {
				if p.admit() {
					r.judgeImage(p)
					r.judgeRevoked(p, &revoked)
					r.judgeStreams(p, &newest)
				}
			})
		}
	}
}

// steadyPeers returns the processes that have been able to work since a time. The caller holds r.mu.
func (r *accessRun) steadyPeers(p *process, since time.Time) (list []*process) {
	for _, other := range r.processes {
		if other != nil && other != p && !other.isImage && other.ctx.Err() == nil && other.readyBy(since) && r.frozenUntil[other.id].Add(observeInterval).Before(since) {
			list = append(list, other)
		}
	}
	return list
}

func (p *process) readyBy(t time.Time) bool { return !p.readyAt.IsZero() && p.readyAt.Before(t) }

func (p *process) knows(node ring.NodeID) bool {
	return slices.ContainsFunc(p.image.members, func(m cluster.Member) bool { return m.Node == node })
}

// judgeImage is called for each write that a node acknowledges.
func (r *accessRun) judgeImage(p *process) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p.ctx.Err() != nil {
		return
	}
	if !p.isImage {
		p.image.served.LSN++
		return
	}
	since := time.Now().Add(-retryWithin - 100*ms)
	isEarly := since.Before(p.startedAt)
	if isEarly {
		since = p.startedAt
	}
	for _, other := range r.steadyPeers(p, since) {
		if isEarly && len(p.image.members) > 1 && !p.knows(other.id) {
			continue // not promised: all members of the image have answered, so the node has not waited for a call
		}
		reaches := r.brokenAt[other.id][p.id].Before(since) && r.frozenUntil[p.id].Add(observeInterval).Before(since)
		if known := other.image.known[p.id]; reaches && known.RollbackReason(p.stored) != "" {
			r.fail("%v acknowledges a write from an old image, although %v knows better and reaches it", p.id, other.id)
		}
	}
	r.counts.inc("images that served unseen")
}

func (r *accessRun) judgeRevoked(p *process, g *grant) {
	if g.revokedAt.IsZero() || p.isImage {
		return
	}
	isTaken, counted := p.tokens.Find(g.secret) != nil, p.counted()
	r.mu.Lock()
	defer r.mu.Unlock()
	hasSource := func(since time.Time) bool {
		return slices.ContainsFunc(r.steadyPeers(p, since), func(other *process) bool {
			return other.obeyedAt[g.Name].Before(since) && !other.obeyedAt[g.Name].IsZero() && p.knows(other.id) && other.knows(p.id) && r.brokenAt[p.id][other.id].Before(since)
		})
	}
	if !isTaken && p.obeyedAt[g.Name].IsZero() {
		p.obeyedAt[g.Name] = time.Now()
	}
	pausedAt, wokeAt, lately := r.frozenSince[p.id], r.frozenUntil[p.id], time.Now().Add(-obeyWithin-retryWithin)
	var when string
	switch {
	case p.startedAt.After(g.revokedAt) && slices.Equal(counted, g.counted):
		when = "after a start"
	case pausedAt.Before(g.revokedAt) && wokeAt.After(g.revokedAt) && wokeAt.Sub(pausedAt) > longPause && p.readyBy(pausedAt) && hasSource(wokeAt):
		when = "after a pause"
	case g.revokedAt.Before(lately) && wokeAt.Before(lately) && p.readyBy(lately) && (hasSource(lately) || r.brokenAt[p.id][etcd].Before(lately)):
		when = "within reach of the change"
	default:
		if isTaken {
			r.counts.inc("revoked tokens taken while cut off")
		}
		return
	}
	if r.counts.inc("revoked tokens refused " + when); isTaken {
		r.fail("%v takes the token %s %s; it was revoked %v ago", p.id, g.Name, when, time.Since(g.revokedAt))
	}
}

func (r *accessRun) judgeStreams(p *process, newest *grant) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p.tokens.Find(newest.secret) != nil {
		p.streams[newest.secret] = true
	}
	for _, g := range r.grants {
		if late := time.Since(g.Expires); !g.Expires.IsZero() && late > 200*ms && late < time.Second {
			if r.counts.inc("streams that expired"); p.streams[g.secret] {
				r.fail("%v keeps a stream open %v after the end of its token", p.id, late)
			}
		}
	}
}

// checkAgreement runs after the faults. All nodes must serve, and have saved one policy with each change that succeeded.
func (r *accessRun) checkAgreement() {
	r.sleep(10 * time.Second)
	record, _ := r.readEtcd()
	for _, m := range r.machines {
		p := r.process(m.id)
		if p == nil || !p.admit() {
			r.fail("%v does not serve from its newest disk", m.id)
			continue
		}
		if !bytes.Equal(p.holder.After(0), record) || p.holder.Saved() != p.holder.Serial() {
			r.fail("%v has saved the policy %d, and obeys %d; etcd has %.40s", m.id, p.holder.Saved(), p.holder.Serial(), record)
		}
		for _, g := range r.grants {
			if works := p.tokens.Find(g.secret) != nil; works && !g.revokedAt.IsZero() || !works && !g.mayBeRevoked && g.Expires.IsZero() {
				r.fail("at %v, the token %s works: %t; it was revoked at %v", m.id, g.Name, works, g.revokedAt)
			}
		}
	}
}
