package node

import (
	"context"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/cluster/peer"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/retention"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/store/datadir"
	"github.com/estorajed/estorajed/internal/store/hang"
)

const (
	historyMaxAge = time.Minute // bounds how long a node lacks a gap whose news it has missed
	newsBytesMax  = 1 << 20     // a request has no room for more, so the peers must fetch such a history
)

// keepHistory is this node's copy of the history of -keep.
type keepHistory struct {
	atomic.Pointer[retention.History]
	opened    time.Time
	lastWrite atomic.Int64 // when the latest write ended, as a time.Duration since opened; 0 before the first
	hasNews   atomic.Bool  // it is yet to be sent to the peers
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
	h, start := periods.History(), uint64(0)
	if _, err := datadir.Load(n.config.Directory, datadir.KeepStartFile, &start); err != nil {
		h.Unknown = true
	}
	switch served, registered := n.identity.Served.Start, n.ownMember(stored); {
	case !found && served == 0:
		h = retention.History{New: true}
	case served <= start: // this release has served last
	case start != 0 && served > start+1: // only a policy proves that several starts were not of such a release
		h.Unknown = h.Unknown || !n.policy.Held() || n.policy.Serial() != h.Policy
	case !n.policy.Held():
		h.Unknown = h.Unknown || registered.Start < served || registered.Level < release.Markers
	}
	n.history.opened = time.Now()
	n.history.Store(&h)
	if n.saveHistory() {
		_ = n.config.Directory.Save(datadir.KeepStartFile, n.identity.Start) // without it, a later start only trusts less
	}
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
	isNew := n.history.update(func(h *retention.History) {
		if h.New && h.Rules == nil { // a founder's first rules have always held
			h.Rules, h.New = retention.RulesOf(n.rules.Load()), n.ownMember(n.view.Load()).Joined
		}
	})
	n.mergeHistories(nil)
	n.history.hasBegun.Store(true)
	if n.noteRules(); isNew {
		n.announceRules()
	}
	n.saveHistory()
}

// noteRules must be called after each change of the rules.
func (n *Node) noteRules() {
	if !n.history.hasBegun.Load() {
		return
	}
	changed := n.history.update(func(h *retention.History) {
		now, lastWrite := n.now(), time.Time{}
		if wrote := n.history.lastWrite.Load(); !n.policy.Held() { // no peer can tell when this node's own rules have changed
			lastWrite = now
		} else if wrote != 0 {
			lastWrite = now.Add(time.Duration(wrote) - time.Since(n.history.opened))
		}
		h.Change(retention.RulesOf(n.rules.Load()), lastWrite, now)
	})
	if changed {
		n.announceRules()
	}
}

// announceRules waits for the peers if the rules are this node's own. It might take a delete under them, and die.
func (n *Node) announceRules() {
	if n.history.hasNews.Store(true); !n.policy.Held() {
		n.exchangeHistory(historyMaxAge)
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

// exchangeHistory fetches the peers' histories, and sends its own if that has news. Otherwise it does nothing if it has
// done so within maxAge, and no member has changed.
func (n *Node) exchangeHistory(maxAge time.Duration) {
	k, topic := &n.history, topicHistory
	k.exchanging.Lock()
	defer k.exchanging.Unlock()
	if h := k.Load(); h.New || h.Assumed != nil {
		maxAge = sharedMaxAge // it still waits for an answer
	}
	members := n.view.Load().Members
	if k.hasNews.Swap(false) {
		if news, err := json.Marshal(historyNews{n.identity.Node, *k.Load()}); err == nil && len(news) <= newsBytesMax {
			topic += string(news)
		}
	} else if time.Since(k.exchanged) < maxAge && slices.Equal(members, k.members) {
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

// historyNews may follow topicHistory, as JSON.
type historyNews struct {
	From    ring.NodeID       `json:"from"`
	History retention.History `json:"history"`
}

func (n *Node) answerHistory(text string) *retention.History {
	if news := (historyNews{}); json.Unmarshal([]byte(text), &news) == nil {
		n.history.update(func(h *retention.History) { h.Hear(news.From, news.History) })
	}
	return n.history.Load()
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
