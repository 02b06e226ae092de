package node

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/datadir"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/peer"
	"github.com/estorajed/estorajed/internal/release"
	"github.com/estorajed/estorajed/internal/retention"
	"github.com/estorajed/estorajed/internal/ring"
	"github.com/estorajed/estorajed/internal/sleep"
	"github.com/estorajed/estorajed/internal/store/hang"
)

// historyMaxAge bounds how long a node lacks a gap whose announcement it has missed.
const historyMaxAge = time.Minute

// keepHistory is this node's copy of the history of -keep.
type keepHistory struct {
	atomic.Pointer[retention.History]
	opened    time.Time
	lastWrite atomic.Int64 // when the latest write ended, as a time.Duration since opened; 0 before the first
	hasNews   atomic.Bool  // the peers should fetch it
	isStale   atomic.Bool  // a peer has news
	hasBegun  atomic.Bool  // the node serves, so its rules count
	updating  sync.Mutex

	exchanging sync.Mutex // guards the two fields below
	exchanged  time.Time
	members    []cluster.Member // at that time

	saving sync.Mutex // guards the two fields below
	saved  *retention.History
	failed bool
}

func (k *keepHistory) update(change func(*retention.History)) (changed bool) {
	k.updating.Lock()
	defer k.updating.Unlock()
	next := *k.Load()
	change(&next)
	if changed = !reflect.DeepEqual(&next, k.Load()); changed {
		k.Store(&next)
	}
	return changed
}

// loadHistory also finds out whether a release before 0.5 may have served since the history was saved.
func (n *Node) loadHistory(stored *cluster.View) error {
	var periods retention.Periods
	found, err := datadir.Load(n.config.Directory, datadir.KeepHistoryFile, &periods)
	if err != nil {
		return err
	}
	h := periods.History()
	switch served, registered := n.identity.Served.Start, n.ownMember(stored); {
	case !found && served == 0:
		h = retention.History{New: true}
	case served <= h.Start: // this release has served last
	case h.Start != 0 && served > h.Start+1: // only a policy proves that several starts were not of such a release
		h.Unknown = h.Unknown || !n.policy.Held() || n.policy.Serial() != h.Policy
	case !n.policy.Held():
		h.Unknown = h.Unknown || registered.Start < served || registered.Level < release.Markers
	}
	h.Start, n.history.opened = n.identity.Start, time.Now()
	n.history.Store(&h)
	n.saveHistory()
	return nil
}

func (n *Node) ownMember(view *cluster.View) cluster.Member {
	if view != nil {
		for _, m := range view.Members {
			if m.Node == n.identity.Node {
				return m
			}
		}
	}
	return cluster.Member{}
}

// beginHistory notes the rules that the node starts with. By now it knows the cluster's time and policy.
func (n *Node) beginHistory() {
	n.history.update(func(h *retention.History) {
		if h.New && h.Rules == nil { // a founder's first rules have always held
			h.Rules, h.New = retention.RulesOf(n.rules.Load()), n.ownMember(n.view.Load()).Joined
		}
	})
	n.history.hasBegun.Store(true)
	n.noteRules()
	n.mergeHistories(nil)
	n.history.hasNews.Store(true)
	n.saveHistory()
}

// noteRules must be called after each change of the rules.
func (n *Node) noteRules() {
	if n.history.hasBegun.Load() && n.history.update(func(h *retention.History) {
		now, lastWrite := n.now(), time.Time{}
		if wrote := n.history.lastWrite.Load(); !n.policy.Held() { // no peer can tell when this node's own rules have changed
			lastWrite = now
		} else if wrote != 0 {
			lastWrite = now.Add(time.Duration(wrote) - time.Since(n.history.opened))
		}
		h.Change(retention.RulesOf(n.rules.Load()), lastWrite, now)
	}) {
		n.history.hasNews.Store(true)
	}
}

// noteLoss implements versions.Keeper.OnLoss.
func (n *Node) noteLoss(k key.Key, replaced time.Time) {
	if n.history.update(func(h *retention.History) { h.Lose(string(k), replaced, n.now()) }) {
		n.history.hasNews.Store(true)
		n.exchangeHistory(historyMaxAge)
	}
	n.saveHistory()
}

// keptSince implements api.Config.KeptSince.
func (n *Node) keptSince(k string, isPrefix bool, now time.Time) (since time.Time, ok bool) {
	if n.history.hasBegun.Load() && len(n.rules.Load().Keep) > 0 {
		n.exchangeHistory(sharedMaxAge)
	}
	return n.history.Load().Since(k, isPrefix, now)
}

// runHistory exchanges and saves the history, until ctx ends.
func (n *Node) runHistory(ctx context.Context) error {
	defer n.saveHistory()
	for range sleep.Every(ctx, peer.HeartbeatInterval/2) {
		if n.exchangeHistory(historyMaxAge); !n.saveHistory() {
			_ = sleep.For(ctx, time.Second)
		}
	}
	return nil
}

// exchangeHistory fetches the peers' histories, and announces its own news. It does nothing if it has done so within
// maxAge, and neither a history nor a member is known to have changed.
func (n *Node) exchangeHistory(maxAge time.Duration) {
	k, topic := &n.history, topicHistory
	k.exchanging.Lock()
	defer k.exchanging.Unlock()
	if h := k.Load(); h.New || h.Assumed != nil {
		maxAge = sharedMaxAge // it still waits for an answer
	}
	members, isStale := n.view.Load().Members, k.isStale.Swap(false)
	if k.hasNews.Swap(false) {
		topic = topicHistoryNews
	} else if !isStale && time.Since(k.exchanged) < maxAge && slices.Equal(members, k.members) {
		return
	}
	answers := map[ring.NodeID]retention.History{}
	if len(n.membersBelow(release.SharedHistory)) > 0 {
		for id, r := range n.askForReports() {
			if slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Node == id && m.Level < release.SharedHistory }) {
				answers[id] = r.KeepHistory.History()
			}
		}
	}
	exact, _ := gather[retention.History](context.Background(), n, topic, reportTimeout)
	maps.Copy(answers, exact)
	n.mergeHistories(answers)
	k.exchanged, k.members = time.Now(), members
}

func (n *Node) mergeHistories(answers map[ring.NodeID]retention.History) {
	others := slices.DeleteFunc(n.memberIDs(), func(id ring.NodeID) bool { return id == n.identity.Node })
	c, added := retention.Cluster{Members: others, Answers: answers, HasPolicy: n.policy.Held(), HasOlder: len(n.membersBelow(release.Markers)) > 0}, false
	n.history.update(func(h *retention.History) { added, h.Policy = h.Merge(c, n.now()), n.policy.Serial() })
	if added {
		n.history.hasNews.Store(true)
	}
}

// saveHistory saves the history if it has changed. A full or hung disk must stop neither the node nor a destroy.
func (n *Node) saveHistory() (ok bool) {
	ok, _ = hang.Call(n.disk, func() (bool, error) {
		k := &n.history
		k.saving.Lock()
		defer k.saving.Unlock()
		if h := k.Load(); h != k.saved {
			err := n.config.Directory.Save(datadir.KeepHistoryFile, h.Stored(n.now()))
			if err != nil && !k.failed {
				n.logger.Warn("the history of -keep cannot be saved; the node keeps trying", "error", err)
			}
			if k.failed = err != nil; !k.failed {
				k.saved = h
			}
		}
		return !k.failed, nil
	}, nil)
	return ok
}
