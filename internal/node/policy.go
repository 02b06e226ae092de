package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/datadir"
	"github.com/estorajed/estorajed/internal/peer"
	"github.com/estorajed/estorajed/internal/ring"
	"github.com/estorajed/estorajed/internal/rules"
	"github.com/estorajed/estorajed/internal/sleep"
)

// A node obeys either the cluster's policy or its own token file and rules, never both: a union would keep a revoked
// token alive. It learns a newer record from etcd's watch, or from any peer whose heartbeat shows one. It obeys the
// record first, and saves it afterwards, so a full or hung disk delays no revocation.
//
// A change succeeds once a majority has saved it (policy_change.go). A starting node asks a majority (rollback.go),
// and admits no request before that. So it has each change that succeeded while it was down.

// A policyHolder is the node's copy of the policy. It implements api.Policy, cluster.Policy and peer.Policy.
type policyHolder struct {
	node     *Node
	inForce  atomic.Pointer[heldPolicy]
	saved    atomic.Uint64 // serial of the record on disk
	stored   atomic.Uint64 // highest serial that this node has seen in etcd
	ownRules atomic.Pointer[rules.Table]
	ownEdit  atomic.Bool               // the node's own tokens or rules were changed, although it ignores them
	ownGone  atomic.Bool               // the node's next start would have another token file, or none
	awake    atomic.Pointer[time.Time] // when noticePauses last ran; nil unless it runs

	mu sync.Mutex // held while the tokens and rules in use change
}

// A heldPolicy is a record, and its parsed text.
type heldPolicy struct {
	policy.Record
	policy *policy.Policy // nil unless the record is held
}

// loadPolicy makes the node obey its stored policy. If that is lost, the node lets no client in until it learns it.
func (n *Node) loadPolicy() {
	h := &n.policy
	h.node = n
	h.ownRules.Store(&n.config.Rules)
	var record policy.Record
	found, err := datadir.Load(n.config.Directory, datadir.PolicyFile, &record)
	held, parseErr := parseRecord(record)
	if err != nil || parseErr != nil || !found && n.identity.HasPolicy() {
		n.logger.Error("the file 'policy' in the data directory is damaged or missing; only root has access until the node has learned the tokens again")
		held, _ = parseRecord(policy.Lost())
	}
	h.inForce.Store(held)
	if held.Held() == n.identity.HasPolicy() {
		h.saved.Store(held.Serial)
	}
	n.config.Tokens.Hold(held.tokens())
}

func parseRecord(r policy.Record) (held *heldPolicy, err error) {
	if held = (&heldPolicy{Record: r}); r.Held() {
		held.policy, err = policy.Parse([]byte(r.Text))
	}
	return held, err
}

func (h *policyHolder) Current() (policy.Record, *policy.Policy) {
	held := h.inForce.Load()
	return held.Record, held.policy
}

func (h *policyHolder) Held() bool { return h.inForce.Load().Held() }

func (h *policyHolder) Serial() uint64 { return h.inForce.Load().Serial }

func (h *policyHolder) After(serial uint64) []byte {
	if held := h.inForce.Load(); held.Serial > serial {
		return held.Encode()
	}
	return nil
}

// Learn obeys a record if it is newer than this node's.
func (h *policyHolder) Learn(encoded []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var record policy.Record
	err, old := json.Unmarshal(encoded, &record), h.inForce.Load()
	if err == nil && record.Serial <= old.Serial {
		return
	}
	held, parseErr := parseRecord(record)
	if err = cmp.Or(err, parseErr); err != nil {
		h.node.logger.Error("a newer policy cannot be read, so the previous one stays in force", "error", err)
		return
	}
	h.ownEdit.Store(h.ownEdit.Load() && held.Held())
	h.obey(held)
	changes := "each node uses its own tokens and rules again"
	if held.Held() {
		changes = fmt.Sprintf("%.4000s", strings.Join(policy.Diff(cmp.Or(old.policy, &policy.Policy{}), held.policy), "; "))
	}
	cmp.Or(h.node.config.AuditLogger, h.node.logger).Info("the policy has changed", "token", held.By, "serial", held.Serial, "changes", changes)
}

// obey puts tokens and rules in force. Only then does it tell others that it obeys. The caller holds h.mu.
func (h *policyHolder) obey(held *heldPolicy) {
	n := h.node
	n.config.Tokens.Hold(held.tokens())
	if table := h.rulesOf(held); table.Digest() != n.rules.Load().Digest() {
		n.storeRules(table)
		n.chain.Ledger.Reload()
		n.warnOfLargeQuotas()
	}
	n.server.Regrant()
	h.inForce.Store(held)
}

func (held *heldPolicy) tokens() *token.Set {
	if !held.Held() {
		return nil
	}
	return &token.Set{Tokens: held.policy.Tokens, Open: held.policy.Open, Digest: fmt.Sprint(held.Serial)}
}

func (h *policyHolder) rulesOf(held *heldPolicy) *rules.Table {
	if held.Held() {
		return &held.policy.Rules
	}
	return h.ownRules.Load()
}

// run saves the policy, fetches newer ones from peers, and gives etcd the newest, until ctx ends.
func (h *policyHolder) run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for range sleep.Every(ctx, policyPollInterval) {
			h.fetchNewer(ctx)
		}
	})
	wg.Go(func() {
		for range sleep.Every(ctx, time.Second) {
			h.seedEtcd(ctx)
			h.ownGone.Store(h.Held() && h.node.config.Tokens.OfFile() != nil && h.node.config.TokenFileChanged())
		}
	})
	wg.Go(func() { h.noticePauses(ctx) })
	failed := false
	for done := false; !done; {
		done = sleep.For(ctx, policyPollInterval) != nil
		h.node.saveKeepHistory()
		err := h.save()
		if err != nil && !failed {
			h.node.logger.Error("the policy is in force, but cannot be saved; the node keeps trying", "error", err)
		}
		if failed = err != nil; failed {
			_ = sleep.For(ctx, time.Second)
		}
	}
	return nil
}

// policyPollInterval is how often a node compares serials in its memory.
const policyPollInterval = peer.HeartbeatInterval / 2

// save writes the file before the directory's format. A stop in between is made up for at the next start.
func (h *policyHolder) save() error {
	held, d := h.inForce.Load(), h.node.config.Directory
	if held.Serial == h.saved.Load() {
		return nil
	}
	err := d.Save(datadir.PolicyFile, held.Record)
	if err == nil || held.Held() { // the format needs no free space, and keeps the node closed without the file
		err = errors.Join(err, d.MarkPolicy(held.Held()))
	}
	if err == nil {
		h.saved.Store(held.Serial)
	}
	return err
}

// fetchNewer learns the policy of each peer whose heartbeat shows a newer one.
func (h *policyHolder) fetchNewer(ctx context.Context) {
	for _, p := range h.node.parts.Load().peers.Status() {
		if p.Up && p.Report.Policy > h.Serial() {
			h.fetchFrom(ctx, p.Node, spreadTimeout)
		}
	}
}

func (h *policyHolder) fetchFrom(ctx context.Context, node ring.NodeID, timeout time.Duration) {
	if address, known := h.node.peerAddress(node); known {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		_, _ = h.node.parts.Load().peers.Recall(ctx, node, address) // after a failure, its next heartbeat leads here again
	}
}

// seedEtcd gives etcd this node's record, if it has an older one: after 'estorajed init', and after a rescue.
func (h *policyHolder) seedEtcd(ctx context.Context) {
	if h.Serial() <= h.stored.Load() {
		return
	}
	var serial uint64
	err := h.node.cluster.UpdatePolicy(ctx, func(stored []byte, _ []cluster.Member) ([]byte, error) {
		var record policy.Record
		_ = json.Unmarshal(stored, &record) // what cannot be read is replaced
		serial = h.Serial()
		return h.After(record.Serial), nil
	})
	if err == nil {
		h.stored.Store(serial)
	}
}
