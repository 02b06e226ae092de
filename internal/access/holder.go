// Package access keeps a node's copy of the cluster's tokens and rules, and spreads their changes.
//
// A node obeys either the cluster's policy or its own token file and rules (own.go), never both: a union would keep a
// revoked token alive. It learns a newer record from etcd's watch, or from any peer whose heartbeat shows one. It obeys
// the record first, and saves it afterwards, so a full or hung disk delays no revocation.
//
// A change succeeds once a majority has saved it (change.go). A starting node asks a majority (package rollback), and
// admits no request before that (admit.go). So it has each change that succeeded while it was down.
package access

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// Config configures a Holder. All fields are required.
type Config struct {
	Name    string // of this node
	Cluster Cluster
	Disk    Disk
	Tokens  *token.Tokens // those of the token file; the Holder lays the cluster's over them
	Rules   *rules.Table  // of the node's own settings
	// TokenFileChanged reports whether the node's next start would have another token file, or none.
	TokenFileChanged func() bool
	// Apply puts rules in force, and ends the requests that they and Tokens no longer allow. New does not call it.
	Apply  func(*rules.Table)
	Now    func() (now time.Time, isAgreed bool) // by the median of the nodes' clocks
	Events Events
}

// A Cluster is what a Holder needs of etcd and of the other nodes.
type Cluster interface {
	// Update stores the record that next returns in etcd, unless that is nil. The Holder learns the stored record before
	// each call of next, and the new one afterwards. Of the members, only Node, Name and Level are set. Errors: those of
	// next; an *errcode.Error if the outcome is unknown; others if nothing was changed.
	Update(ctx context.Context, next func(stored []byte, members []Member) ([]byte, error)) error
	// Members returns all members as this node sees them, itself included.
	Members() []Member
	// Fetch asks a member for its record. If that is newer, the Holder learns it.
	Fetch(ctx context.Context, node ring.NodeID)
	// OwnSettings asks all members for Holder.OwnSettings. Those that do not answer are absent.
	OwnSettings() map[ring.NodeID]apitypes.OwnSettings
}

// A Member is a node of the cluster.
type Member struct {
	Node           ring.NodeID
	Name           string
	Level          release.Level
	Counts         bool // it belongs to the majorities; see cluster.View.Counts
	Up             bool
	InForce, Saved uint64 // the serials of its records; 0 unless it is up
}

// A Disk keeps the record. Apart from it, a mark says whether a record must be there. Marking needs no free space.
type Disk interface {
	Load() (r policy.Record, found bool, err error)
	Save(policy.Record) error
	Marked() bool
	Mark(held bool) error
}

// Events tells of what operators want to know.
type Events struct {
	Changed     func(Change)
	Lost        func()          // the record on disk is damaged or missing
	Unreadable  func(err error) // a newer record cannot be parsed
	Unsaved     func(err error) // called once for each run of failures
	IgnoredEdit func()          // see Holder.NoteIgnoredEdit
}

// A Change leads from one record to a newer one. There may have been others between them.
type Change struct {
	policy.Record
	Before        uint64   // the serial
	Diff, Summary []string // see policy.Diff and policy.Changes
}

// A Holder is a node's copy of the policy. It implements api.Policy, cluster.Policy and peer.Policy.
type Holder struct {
	config  Config
	inForce atomic.Pointer[heldPolicy]
	saved   atomic.Uint64             // serial of the record on disk
	stored  atomic.Uint64             // highest serial that this node has seen in etcd
	awake   atomic.Pointer[time.Time] // when noticePauses last ran; nil unless it runs
	asking  atomic.Int64              // the questions after a pause that are under way
	own     own

	mu sync.Mutex // held while the tokens and rules in use change
}

// A heldPolicy is a record, and its parsed text.
type heldPolicy struct {
	policy.Record
	policy *policy.Policy // nil unless the record is held
	ends   []time.Time    // of its tokens, earliest first
}

// New puts the tokens of the stored policy in force. If that is lost, no client gets in until the Holder learns it.
func New(c Config) *Holder {
	h := &Holder{config: c}
	h.own.rules.Store(c.Rules)
	record, found, err := c.Disk.Load()
	held, parseErr := parseRecord(record)
	if err != nil || parseErr != nil || !found && c.Disk.Marked() {
		c.Events.Lost()
		held, _ = parseRecord(policy.Lost())
	}
	h.inForce.Store(held)
	if held.Held() == c.Disk.Marked() {
		h.saved.Store(held.Serial)
	}
	c.Tokens.Hold(held.tokens())
	return h
}

func parseRecord(r policy.Record) (held *heldPolicy, err error) {
	held = &heldPolicy{Record: r}
	if !r.Held() {
		return held, nil
	}
	if held.policy, err = policy.Parse([]byte(r.Text)); err != nil {
		return nil, err
	}
	for _, t := range held.policy.Tokens {
		if !t.Expires.IsZero() {
			held.ends = append(held.ends, t.Expires)
		}
	}
	slices.SortFunc(held.ends, time.Time.Compare)
	return held, nil
}

func (h *Holder) now() time.Time {
	now, _ := h.config.Now()
	return now
}

// Current returns what this node obeys. The policy is nil unless the record is held.
func (h *Holder) Current() (policy.Record, *policy.Policy) {
	held := h.inForce.Load()
	return held.Record, held.policy
}

// Held reports whether the cluster holds the tokens and rules.
func (h *Holder) Held() bool { return h.inForce.Load().Held() }

// Restoring returns that field of the policy in force.
func (h *Holder) Restoring() bool {
	p := h.inForce.Load().policy
	return p != nil && p.Restoring
}

// IsLost reports whether the node has yet to learn the policy that its disk has lost.
func (h *Holder) IsLost() bool { return h.Serial() == policy.LostSerial }

// Serial returns that of the record in force.
func (h *Holder) Serial() uint64 { return h.inForce.Load().Serial }

// Saved returns the serial of the record on disk.
func (h *Holder) Saved() uint64 { return h.saved.Load() }

// Rules returns the rules in force.
func (h *Holder) Rules() *rules.Table { return h.rulesOf(h.inForce.Load()) }

// After returns the encoded record if its serial is higher, or else nil.
func (h *Holder) After(serial uint64) []byte {
	if held := h.inForce.Load(); held.Serial > serial {
		return held.Encode()
	}
	return nil
}

// Learn obeys a record if it is newer than this node's.
func (h *Holder) Learn(encoded []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var record policy.Record
	old := h.inForce.Load()
	err := json.Unmarshal(encoded, &record)
	if err == nil && record.Serial <= old.Serial {
		return
	}
	held, parseErr := parseRecord(record)
	if err = cmp.Or(err, parseErr); err != nil {
		h.config.Events.Unreadable(err)
		return
	}
	dropped := []string{"each node uses its own tokens and rules again"}
	change := Change{Record: record, Before: old.Serial, Diff: dropped, Summary: dropped}
	if before := cmp.Or(old.policy, &policy.Policy{}); held.Held() {
		change.Diff, change.Summary = policy.Diff(before, held.policy), policy.Changes(before, held.policy)
	} else {
		h.own.edited.Store(false)
	}
	h.obey(held)
	h.config.Events.Changed(change)
}

// obey puts tokens and rules in force. Only then does it tell others that it obeys. The caller holds h.mu.
func (h *Holder) obey(held *heldPolicy) {
	h.config.Tokens.Hold(held.tokens())
	h.config.Apply(h.rulesOf(held))
	h.inForce.Store(held)
}

func (held *heldPolicy) tokens() *token.Set {
	if !held.Held() {
		return nil
	}
	return &token.Set{Tokens: held.policy.Tokens, Open: held.policy.Open, Revoked: held.policy.Revoked, Digest: fmt.Sprint(held.Serial)}
}

func (h *Holder) rulesOf(held *heldPolicy) *rules.Table {
	if held.Held() {
		return &held.policy.Rules
	}
	return h.own.rules.Load()
}

// pollInterval is how often a node compares serials in its memory. It is half the interval of heartbeats.
const pollInterval = 100 * time.Millisecond

// Run saves the policy, fetches newer ones from peers, gives etcd the newest, and minds the tokens' ends, until ctx ends.
func (h *Holder) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for range sleep.Every(ctx, pollInterval) {
			h.fetchNewer(ctx)
		}
	})
	wg.Go(func() {
		for range sleep.Every(ctx, time.Second) {
			h.seedEtcd(ctx)
			h.own.fileGone.Store(h.Held() && h.config.Tokens.OfFile() != nil && h.config.TokenFileChanged())
		}
	})
	wg.Go(func() {
		for range sleep.Every(ctx, time.Minute) {
			h.removeExpired(ctx)
		}
	})
	wg.Go(func() { h.noticePauses(ctx) })
	wg.Go(func() { h.noticeExpiries(ctx) })
	failed := false
	for done := false; !done; {
		done = sleep.For(ctx, pollInterval) != nil
		err := h.Save()
		if err != nil && !failed {
			h.config.Events.Unsaved(err)
		}
		if failed = err != nil; failed {
			_ = sleep.For(ctx, time.Second)
		}
	}
	return nil
}

// Save writes the record before the mark. A stop in between is made up for at the next start. Run calls it, so nobody
// else may while that runs.
func (h *Holder) Save() error {
	held := h.inForce.Load()
	if held.Serial == h.saved.Load() {
		return nil
	}
	err := h.config.Disk.Save(held.Record)
	if err == nil || held.Held() { // the mark keeps the node closed without the record
		err = errors.Join(err, h.config.Disk.Mark(held.Held()))
	}
	if err == nil {
		h.saved.Store(held.Serial)
	}
	return err
}

// fetchNewer learns the policy of each peer whose heartbeat shows a newer one. After a failure, that peer's next
// heartbeat leads here again.
func (h *Holder) fetchNewer(ctx context.Context) {
	for _, m := range h.config.Cluster.Members() {
		if m.InForce > h.Serial() {
			h.fetchFrom(ctx, m.Node, spreadTimeout)
		}
	}
}

func (h *Holder) fetchFrom(ctx context.Context, node ring.NodeID, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	h.config.Cluster.Fetch(ctx, node)
}

// seedEtcd gives etcd this node's record, if it has an older one: after 'estorajed init', and after a rescue.
func (h *Holder) seedEtcd(ctx context.Context) {
	if h.Serial() <= h.stored.Load() {
		return
	}
	var serial uint64
	err := h.config.Cluster.Update(ctx, func(stored []byte, _ []Member) ([]byte, error) {
		var record policy.Record
		_ = json.Unmarshal(stored, &record) // what cannot be read is replaced
		serial = h.Serial()
		return h.After(record.Serial), nil
	})
	if err == nil {
		h.stored.Store(serial)
	}
}
