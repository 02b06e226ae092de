package node

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/usage"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// usageSamples holds the samples of the nodes that have answered, and the names of the others.
type usageSamples struct {
	samples []usage.Sample
	missing []string
}

// top answers /_top.
func (n *Node) top(viewer usage.Viewer) apitypes.Top {
	all := n.usageCache.get(func() usageSamples {
		others, missing := gather[usage.Sample](context.Background(), n, topicUsage, reportTimeout)
		return usageSamples{append(slices.Collect(maps.Values(others)), n.observer.UsageSample()), missing}
	})
	top := usage.Top(all.samples, viewer)
	top.Missing = all.missing
	return top
}

// recentRequests answers /_requests.
func (n *Node) recentRequests(ofAll bool) apitypes.RecentRequests {
	if !ofAll {
		return n.observer.RecentRequests()
	}
	return n.requestsCache.get(func() apitypes.RecentRequests {
		others, missing := gather[apitypes.RecentRequests](context.Background(), n, topicRequests, reportTimeout)
		all := n.observer.RecentRequests()
		for _, r := range others {
			all.Requests = append(all.Requests, r.Requests...)
		}
		slices.SortStableFunc(all.Requests, func(a, b apitypes.Request) int { return cmp.Compare(b.Time, a.Time) })
		all.Missing = missing
		return all
	})
}

// tokenUses answers /_tokens.
func (n *Node) tokenUses() apitypes.TokenUses {
	answer := apitypes.TokenUses{Tokens: []apitypes.TokenUse{}, Missing: n.learnTokenUses(context.Background())}
	for _, u := range n.config.Tokens.Uses() {
		answer.Tokens = append(answer.Tokens, apitypes.TokenUse{Name: u.Name, LastUse: u.Time.Truncate(time.Second), From: u.From})
	}
	return answer
}

// learnTokenUses asks the other nodes, so that what they know outlasts them. It returns those that do not answer.
func (n *Node) learnTokenUses(ctx context.Context) (missing []string) {
	others, missing := gather[[]token.Use](ctx, n, topicTokenUses, reportTimeout)
	for _, uses := range others {
		n.config.Tokens.LearnUses(uses)
	}
	return missing
}

func (n *Node) knownUses() []token.Use {
	return slices.DeleteFunc(n.config.Tokens.Uses(), func(u token.Use) bool { return u.Time.IsZero() })
}

const (
	useCheckInterval = 2 * time.Second
	usePrecision     = time.Minute // a crash, or the loss of a node, forgets at most so much
)

// keepTokenUses loads the tokens' last uses, and saves them until ctx ends. They are not worth a failed start or write.
func (n *Node) keepTokenUses(ctx context.Context) error {
	var saved []token.Use
	if _, err := datadir.Load(n.config.Directory, datadir.TokenUsesFile, &saved); err != nil {
		n.logger.Warn("the tokens' last uses cannot be read; the other nodes still know them", "error", err)
	}
	n.config.Tokens.LearnUses(saved)
	sharedAt, failed := time.Now(), false
	for precision := usePrecision; precision > 0; {
		if sleep.For(ctx, useCheckInterval) != nil {
			precision = 0
		} else if time.Since(sharedAt) >= usePrecision && len(n.config.Tokens.Uses()) > 0 {
			n.server.Regrant() // which counts the open streams as uses
			n.learnTokenUses(ctx)
			sharedAt = time.Now()
		}
		uses, savedAt := n.knownUses(), map[string]time.Time{}
		for _, u := range saved {
			savedAt[u.Fingerprint] = u.Time
		}
		if !slices.ContainsFunc(uses, func(u token.Use) bool { return u.Time.Sub(savedAt[u.Fingerprint]).Abs() > precision }) {
			continue
		}
		err := n.config.Directory.Save(datadir.TokenUsesFile, uses)
		if err == nil {
			saved = uses
		} else if !failed {
			n.logger.Warn("the tokens' last uses cannot be saved; the node keeps trying", "error", err)
		}
		failed = err != nil
	}
	return nil
}
