package virtual

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/estorajed/estorajed/internal/access"
	"github.com/estorajed/estorajed/internal/access/invite"
	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/cluster/peer"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/replication/rollback"
)

// An image is what a node's disk holds for TestAccess. A copy of the struct is a snapshot of the disk.
type image struct {
	record  *policy.Record // nil if there is none
	marked  bool
	members []cluster.Member
	table   *ring.Table
	start   uint64
	served  peer.Progress // of the last process that passed the rollback check; a write raises its LSN
	known   [machinesMax + 1]peer.KnownProgress
}

const machinesMax = 5

// A process wires the product's packages as package node does. Its calls to peers stand for package peer.
type process struct {
	*incarnation
	run       *accessRun
	ctx       context.Context // ends with the incarnation, or when the node halts
	halt      context.CancelCauseFunc
	startedAt time.Time
	isImage   bool // it runs from an old image; such a process reaches no etcd, and peers do not count on it
	stored    peer.Progress
	running   peer.Progress
	tokens    *token.Tokens
	holder    *access.Holder
	inviter   *invite.Inviter
	hasBegun  atomic.Bool   // it has passed the rollback check
	isReady   chan struct{} // closed once it admits requests

	// These are guarded by run.mu.
	image    *image
	heard    [machinesMax + 1]heartbeat
	streams  map[string]bool // by the token that holds one open
	readyAt  time.Time
	obeyedAt map[string]time.Time // when it first refused each revoked token
}

type heartbeat struct {
	at             time.Time
	inForce, saved uint64
}

// runProcess follows Node.start.
func (r *accessRun) runProcess(in *incarnation) {
	p := r.newProcess(in)
	var wg sync.WaitGroup
	defer wg.Wait()
	if err := p.checkRollback(); err != nil {
		p.halt(err)
		return
	}
	r.locked(func() { p.image.served.Start, p.image.served.IncarnationID = p.running.Start, p.running.IncarnationID })
	p.hasBegun.Store(true)
	wg.Go(func() { _ = p.holder.Run(p.ctx) })
	wg.Go(p.watchEtcd)
	for _, m := range r.machines {
		wg.Go(func() { p.keepCalling(m.id) })
	}
	for began := time.Now(); time.Since(began) < rollback.CallTimeout && slices.ContainsFunc(p.Members(), func(m access.Member) bool { return !m.Up }); {
		if sleep.For(p.ctx, 10*ms) != nil {
			return
		}
	}
	p.holder.CatchUp(p.ctx)
	r.locked(func() { p.readyAt = time.Now() })
	close(p.isReady)
}

func (r *accessRun) newProcess(in *incarnation) *process {
	p := &process{incarnation: in, run: r, startedAt: time.Now(), isReady: make(chan struct{}), tokens: &token.Tokens{Now: time.Now}, streams: map[string]bool{}, obeyedAt: map[string]time.Time{}}
	p.ctx, p.halt = context.WithCancelCause(in.ctx)
	r.locked(func() {
		p.image = &r.disks[in.id]
		if old := r.restored[in.id]; old != nil {
			p.image, p.isImage = old, true
		}
		p.image.start++
		p.stored, p.running = p.image.served, peer.Progress{Start: p.image.start, IncarnationID: fmt.Sprint(in.starts.Load())}
		p.stored.Epoch = p.image.table.Epoch
	})
	name, ignore := in.id.String(), func(error) {}
	p.holder = access.New(access.Config{
		Name: name, Cluster: p, Disk: p, Tokens: p.tokens, Rules: &rules.Table{}, Apply: p.endStreams,
		Now: func() (time.Time, bool) { return time.Now(), true },
		Events: access.Events{
			Changed: func(access.Change) {}, Unsaved: ignore,
			Lost:       func() { r.fail("%v has lost its policy", in.id) },
			Unreadable: func(err error) { r.fail("%v cannot read a policy: %v", in.id, err) },
		},
	})
	p.inviter = invite.New(invite.Config{
		Name: name, Members: p.invitees, Policy: p.holder, Now: time.Now, OnMade: func(string) {}, OnUsed: func(_, _ string) {},
		Pin: func() string { return "pin" }, ReadCA: func() (_, _ []byte, _ error) { return nil, nil, nil },
		Probe: func(ctx context.Context, _ []string) error { return sleep.For(ctx, p.rng.duration(50*ms)) },
	})
	r.locked(func() { r.processes[in.id] = p })
	return p
}

func (p *process) view() (v cluster.View) {
	p.run.locked(func() { v = cluster.View{Members: p.image.members, Table: p.image.table} })
	return v
}

// counted returns the members of which the node needs a majority.
func (p *process) counted() (nodes []ring.NodeID) {
	view := p.view()
	for _, m := range view.Members {
		if view.Counts(m) {
			nodes = append(nodes, m.Node)
		}
	}
	return nodes
}

var errOlderCopy = errors.New("the directory is an older copy")

func (p *process) checkRollback() error {
	var probes []*rollback.Probe
	for _, node := range p.counted() {
		if node != p.id {
			probes = append(probes, &rollback.Probe{Node: node})
		}
	}
	return rollback.Check(p.ctx, rollback.Config{
		Probes: probes, OnWait: func([]*rollback.Probe, bool) {},
		Ask: func(ctx context.Context, probe *rollback.Probe) error {
			for {
				if known, answered := p.recall(ctx, probe.Node); answered && known.RollbackReason(p.stored) != "" {
					return errOlderCopy
				} else if answered {
					return nil
				}
				if err := sleep.For(ctx, 100*ms); err != nil {
					return err
				}
			}
		},
	})
}

// call opens a connection, and tells the other process what this one knows of it. It returns nil unless that process
// takes this one as a peer. A call into a cut takes as long as package peer tries.
func (p *process) call(ctx context.Context, node ring.NodeID) *process {
	p.waitWhileFrozen(ctx)
	other := p.run.process(node)
	if other == nil || other.isFrozen() || p.pathBetween(p.machine, other.machine).cut.Load() {
		p.run.noteBreak(p.id, node)
		_ = sleep.For(ctx, 1200*ms)
		return nil
	}
	if sleep.For(ctx, p.rng.duration(p.profile.maxDelay)) != nil || other.ctx.Err() != nil {
		return nil
	}
	other.haltIfOutdated(p)
	if other.isImage || !slices.ContainsFunc(other.view().Members, func(m cluster.Member) bool { return m.Node == p.id }) {
		return nil
	}
	return other
}

// haltIfOutdated halts the process if the other one knows of later progress.
func (p *process) haltIfOutdated(other *process) {
	var known peer.KnownProgress
	running := p.running
	p.run.locked(func() { known, running.LSN = other.image.known[p.id], p.image.served.LSN })
	if known.Outdates(p.stored, running) != "" {
		p.halt(errOlderCopy)
	}
}

// recall is peer.Peers.Recall. It returns what the other node knows of this one.
func (p *process) recall(ctx context.Context, node ring.NodeID) (known peer.KnownProgress, answered bool) {
	other := p.call(ctx, node)
	if other == nil {
		return known, false
	}
	record := other.holder.After(p.holder.Serial())
	p.run.locked(func() { known = other.image.known[p.id] })
	if sleep.For(ctx, p.rng.duration(p.profile.maxDelay)) != nil {
		return known, false
	}
	if p.waitWhileFrozen(ctx); record != nil {
		p.holder.Learn(record)
	}
	return known, true
}

// keepCalling stands for the heartbeats from one member.
func (p *process) keepCalling(node ring.NodeID) {
	for node != p.id && sleep.For(p.ctx, peer.HeartbeatInterval) == nil {
		if !slices.ContainsFunc(p.view().Members, func(m cluster.Member) bool { return m.Node == node }) {
			continue
		}
		if other := p.call(p.ctx, node); other != nil && other.hasBegun.Load() {
			p.haltIfOutdated(other) // the other refuses the call
			beat := heartbeat{time.Now(), other.holder.Serial(), other.holder.Saved()}
			p.run.locked(func() {
				p.heard[node], p.image.known[node].Progress = beat, other.image.served
				p.image.known[node].Epoch = other.image.table.Epoch
			})
		}
	}
}

// reachesEtcd waits for a round trip.
func (p *process) reachesEtcd(ctx context.Context) bool {
	p.waitWhileFrozen(ctx)
	isCut := p.isImage || p.run.etcdCut[p.id].Load()
	if isCut {
		p.run.noteBreak(p.id, etcd)
	}
	return sleep.For(ctx, p.rng.duration(p.profile.maxDelay)) == nil && !isCut
}

// watchEtcd follows the policy and the members. The ring's table also comes from peers, so it needs no etcd.
func (p *process) watchEtcd() {
	for sleep.For(p.ctx, p.rng.duration(200*ms)) == nil && !p.isImage {
		record, members := p.run.readEtcd()
		if !p.reachesEtcd(p.ctx) {
			members = p.view().Members
		} else if record != nil {
			p.holder.Learn(record)
		}
		_ = p.write(func(disk *image) { disk.members, disk.table = members, p.saved.Load() })
	}
}

// Update implements access.Cluster. etcd is one cell with compare-and-swap.
func (p *process) Update(ctx context.Context, next func([]byte, []access.Member) ([]byte, error)) error {
	for r := p.run; p.reachesEtcd(ctx); {
		stored, members := r.readEtcd()
		if stored != nil {
			p.holder.Learn(stored)
		}
		record, err := next(stored, nil)
		if record == nil || err != nil {
			return err
		}
		swapped := false
		if !p.reachesEtcd(ctx) {
			break
		}
		r.locked(func() {
			if swapped = bytes.Equal(r.etcdRecord, stored) && len(r.etcdMembers) == len(members); swapped {
				r.etcdRecord = record
			}
		})
		if swapped && !p.reachesEtcd(ctx) {
			return errcode.Errorf(errcode.OutcomeUnknown, "etcd did not confirm the change")
		} else if swapped {
			p.holder.Learn(record)
			return nil
		}
	}
	return errors.New("etcd does not answer")
}

func (p *process) Members() []access.Member {
	p.waitWhileFrozen(p.ctx)
	return p.membersNow()
}

// membersNow does not wait while the node is frozen. Virtual time stands still if a goroutine waits with a lock held.
func (p *process) membersNow() (members []access.Member) {
	view, own := p.view(), heartbeat{time.Now(), p.holder.Serial(), p.holder.Saved()}
	for _, m := range view.Members {
		member, beat := access.Member{Node: m.Node, Name: m.Name, Counts: view.Counts(m)}, own
		if m.Node != p.id {
			p.run.locked(func() { beat = p.heard[m.Node] })
		}
		if member.Up = time.Since(beat.at) < downAfter; member.Up {
			member.InForce, member.Saved = beat.inForce, beat.saved
		}
		members = append(members, member)
	}
	return members
}

func (p *process) Fetch(ctx context.Context, node ring.NodeID) { p.recall(ctx, node) }

func (p *process) OwnSettings() map[ring.NodeID]apitypes.OwnSettings { return nil }

func (p *process) invitees() (members []invite.Member, former []string) {
	for _, m := range p.membersNow() {
		members = append(members, invite.Member{Name: m.Name, Directory: m.Name, Host: m.Name, Up: m.Up, Votes: true})
	}
	return members, nil
}

// write changes the disk, unless that is full or the process has ended.
func (p *process) write(change func(*image)) error {
	if p.noSpace.Load() {
		return syscall.ENOSPC
	}
	return p.overwrite(change)
}

func (p *process) overwrite(change func(*image)) (err error) {
	p.run.locked(func() {
		if err = p.ctx.Err(); err == nil {
			change(p.image)
		}
	})
	return err
}

func (p *process) Load() (r policy.Record, found bool, err error) {
	p.run.locked(func() {
		if found = p.image.record != nil; found {
			r = *p.image.record
		}
	})
	return r, found, nil
}

func (p *process) Save(r policy.Record) error {
	_ = sleep.For(p.ctx, p.rng.duration(p.profile.maxSync))
	p.waitWhileFrozen(p.ctx)
	return p.write(func(disk *image) { disk.record = &r })
}

func (p *process) Marked() (marked bool) {
	p.run.locked(func() { marked = p.image.marked })
	return marked
}

func (p *process) Mark(held bool) error { return p.overwrite(func(disk *image) { disk.marked = held }) }

// admit is Node.admit. The client gives up after some seconds.
func (p *process) admit() bool {
	p.waitWhileFrozen(p.ctx)
	ctx, cancel := context.WithTimeout(p.ctx, 5*time.Second)
	defer cancel()
	select {
	case <-p.isReady:
		return p.holder.Admit(ctx) == nil && ctx.Err() == nil && !p.isFrozen()
	case <-ctx.Done():
		return false
	}
}

// endStreams is api.Server.Regrant.
func (p *process) endStreams(*rules.Table) {
	p.run.locked(func() {
		maps.DeleteFunc(p.streams, func(secret string, _ bool) bool { return p.tokens.Find(secret) == nil })
	})
}
