package node

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/overview"
)

// A findingsKeeper keeps Node.memory up to date, from which /_ready and the metrics take the findings. It also passes them
// to the log and to the timeline.
type findingsKeeper struct {
	*Node
	secret atomic.Pointer[string] // see apitypes.Status.Secret
	asking atomic.Bool
	logged []apitypes.Finding
}

func (k *findingsKeeper) run(ctx context.Context) error {
	k.secret.Store(new(""))
	for now := range sleep.Every(ctx, health.CheckInterval) {
		own, _ := k.statusAndVerdict(*k.secret.Load())
		if !k.asking.Load() && k.memory.ShouldAsk(own, now) {
			k.asking.Store(true)
			go k.ask(ctx, own) // neither a peer nor a disk may hold up the findings
		}
		judged := k.sources(own).Cluster()
		k.memory.Remember(judged)
		k.timeline.Observe(judged)
		k.log(k.memory.Findings())
	}
	return nil
}

func (k *findingsKeeper) ask(ctx context.Context, own apitypes.Status) {
	defer k.asking.Store(false)
	if k.serving() {
		reports, _ := gather[overview.Report](ctx, k.Node, "", reportTimeout)
		k.memory.Learn(own, reports, time.Now())
	}
	k.secret.Store(new(k.secretState()))
}

// log tells when a finding begins, and when it ends.
func (k *findingsKeeper) log(findings []apitypes.Finding) {
	k.logged = slices.DeleteFunc(k.logged, func(f apitypes.Finding) bool {
		hasEnded := !slices.ContainsFunc(findings, f.Matches)
		if hasEnded {
			k.logger.Info("a finding has ended", "code", f.Code, "about", f.Node, "lasted", time.Since(f.Since).Round(time.Second).String())
		}
		return hasEnded
	})
	for _, f := range findings {
		level, delay := hclog.Warn, time.Duration(0)
		if overview.IsRoutine(f) {
			level, delay = hclog.Info, overview.RoutineDelay
		}
		if time.Since(f.Since) >= delay && !slices.ContainsFunc(k.logged, f.Matches) {
			k.logged = append(k.logged, f)
			k.logger.Log(level, "a finding has begun", "code", f.Code, "severity", f.Severity, "about", f.Node, "what", f.Text, "hint", f.Step)
		}
	}
}

// sources returns a status of this node, together with what the other nodes have last reported.
func (n *Node) sources(own apitypes.Status) overview.Sources {
	s := n.memory.Sources(own, time.Now())
	s.AdminPort = n.config.AdminPort
	return s
}

// statusWithin answers /_cluster_status. The findings are made anew, from what the client may see.
func (n *Node) statusWithin(mayRead func(prefix string) bool) apitypes.Status {
	s := n.sources(n.status()).Within(mayRead)
	s.Own.Findings, s.Own.Time = s.Cluster().Findings, s.Now.UTC()
	return s.Own
}
