package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/access"
	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// initPolicy makes the node obey its stored policy.
func (n *Node) initPolicy() {
	n.policy = access.New(access.Config{
		Name: n.identity.Name, Cluster: policyCluster{n}, Disk: policyDisk{n}, Tokens: n.config.Tokens, Rules: &n.config.Rules,
		TokenFileChanged: n.config.TokenFileChanged, Apply: n.applyPolicy, Now: func() (time.Time, bool) { return n.clock.Now() },
		Events: access.Events{
			Changed: func(c access.Change) {
				cmp.Or(n.config.AuditLogger, n.logger).Info("the policy has changed", "token", c.By, "serial", c.Serial, "changes", fmt.Sprintf("%.4000s", strings.Join(c.Diff, "; ")))
				if n.serving() { // a starting node learns of many changes at once
					n.timeline.NotePolicy(c)
				}
			},
			Lost: func() {
				n.logger.Error("the file 'policy' in the data directory is damaged or missing; only root has access until the node has learned the tokens again")
			},
			Unreadable: func(err error) {
				n.logger.Error("a newer policy cannot be read, so the previous one stays in force", "error", err)
			},
			Unsaved: func(err error) {
				n.logger.Error("the policy is in force, but cannot be saved; the node keeps trying", "error", err)
			},
			IgnoredEdit: func() { n.logger.Warn(ignoredEdit) },
		},
	})
}

// applyPolicy implements access.Config.Apply.
func (n *Node) applyPolicy(table *rules.Table) {
	if table.Digest() != n.rules.Load().Digest() {
		n.rules.Store(table)
		n.noteRules()
		n.chain.Ledger.Reload()
		n.warnOfLargeQuotas()
	}
	n.server.Regrant()
}

// admit holds a request while the node may have missed a change of the policy: after a start, after the call of
// an unknown member, and after a pause.
func (n *Node) admit(ctx context.Context) error {
	if _, err := (readiness{n}).awaitReady(ctx); err != nil {
		return err
	}
	if err := n.awaitStranger(ctx); err != nil {
		return err
	}
	return n.policy.Admit(ctx)
}

// policyCluster implements access.Cluster.
type policyCluster struct{ *Node }

func (n policyCluster) Update(ctx context.Context, next func([]byte, []access.Member) ([]byte, error)) error {
	err := n.cluster.UpdatePolicy(ctx, func(stored []byte, registered []cluster.Member) ([]byte, error) {
		var members []access.Member
		for _, m := range registered {
			members = append(members, access.Member{Node: m.Node, Name: m.Name, Level: m.Level})
		}
		return next(stored, members)
	})
	if errors.Is(err, cluster.ErrUnconfirmed) {
		return errcode.Errorf(errcode.OutcomeUnknown, "%v", err)
	}
	return err
}

func (n policyCluster) Members() (members []access.Member) {
	reports := map[ring.NodeID]health.Report{n.identity.Node: {Policy: n.policy.Serial(), SavedPolicy: n.policy.Saved()}}
	for _, p := range n.parts.Load().peers.Status() {
		if p.Up {
			reports[p.Node] = p.Report
		}
	}
	view := n.view.Load()
	for _, m := range view.Members {
		r, isUp := reports[m.Node]
		members = append(members, access.Member{Node: m.Node, Name: m.Name, Level: m.Level, Counts: view.Counts(m), Up: isUp, InForce: r.Policy, Saved: r.SavedPolicy})
	}
	return members
}

func (n policyCluster) Fetch(ctx context.Context, node ring.NodeID) {
	if address, known := n.peerAddress(node); known {
		_, _ = n.parts.Load().peers.Recall(ctx, node, address)
	}
}

func (n policyCluster) OwnSettings() map[ring.NodeID]apitypes.OwnSettings {
	settings := map[ring.NodeID]apitypes.OwnSettings{n.identity.Node: n.policy.OwnSettings()}
	for node, r := range n.askForReports() {
		settings[node] = r.Status.Own
	}
	return settings
}

// policyDisk implements access.Disk. The mark is the format of the data directory.
type policyDisk struct{ *Node }

func (n policyDisk) Load() (r policy.Record, found bool, err error) {
	found, err = datadir.Load(n.config.Directory, datadir.PolicyFile, &r)
	return r, found, err
}

func (n policyDisk) Save(r policy.Record) error {
	n.saveHistory() // a change of -keep that has succeeded is part of the history
	return n.config.Directory.Save(datadir.PolicyFile, r)
}

func (n policyDisk) Marked() bool { return n.identity.HasPolicy() }

func (n policyDisk) Mark(held bool) error { return n.config.Directory.MarkPolicy(held) }
