// Package overview merges what the nodes say of themselves, and judges the result. It does no I/O.
//
// One table (checks.go) turns the facts into a list of findings. The status, the page, /_ready, the log and the metric
// are views of that list (views.go), so they cannot disagree. Each node keeps a Memory, which knows since when a finding
// is there.
package overview

import (
	"cmp"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
)

// A Cluster is a cluster as one node sees it, together with what each of the other nodes says about itself. Its JSON is
// the output of `estorajed status -json`.
type Cluster struct {
	apitypes.Status
	Members  []Member `json:"members"`  // sorted by name
	Severity string   `json:"severity"` // the worst of the findings

	PastTrouble string `json:"trouble_in_last_day,omitempty"` // see apitypes.Timeline.Trouble

	nodesByTokenDigest        map[string][]string           // hash of a token file ("" for no file) -> names of the nodes that use it
	otherRules, withoutQuotas []string                      // the nodes whose rules for prefixes differ; those whose release has no quotas
	behind, withOwn           []string                      // the nodes that obey another policy; those that have tokens or rules which it overrides
	exposed, unguarded        []string                      // the nodes that need no token beyond loopback; those that would without their data directory
	nodesBySecret             map[string][]string           // by apitypes.Status.Secret
	etcdFailures              map[string]string             // apitypes.Etcd.Failure, by the node's name
	problems                  map[string][]apitypes.Problem // by the node's name
	isOlder                   bool                          // the node that was asked has a release without findings
	hasLeader                 bool                          // some node reaches etcd's leader
	fetchedAt                 time.Time                     // when the members' Requests were sampled
}

// A Member is one node of a Cluster.
type Member struct {
	apitypes.Member
	Rate        float64 `json:"requests_per_second"`
	ErrorRate   float64 `json:"errors_per_second"`
	P99         float64 `json:"p99_seconds,omitempty"`  // 0 without requests
	Missed      int     `json:"missed_keys"`            // keys whose writes this node missed; the highest count that a peer reports
	FallsBehind bool    `json:"falls_behind,omitempty"` // that count grows although the node is up
	CatchingUp  bool    `json:"catching_up"`

	runs     bool // the asked node does not reach it, but knows that a link or its starvation is to blame
	isFaulty bool // a fault lies with this node; a single link has two suspects
}

// IsDown reports whether no heartbeats arrive from the node, and nothing shows that it runs.
func (r Member) IsDown() bool { return r.State == health.Down && !r.runs }

// Recall adds what the events of the last day tell. They also know since when a node is down, if the node that was
// asked has restarted since.
func (o *Cluster) Recall(t apitypes.Timeline) {
	o.PastTrouble = t.Trouble
	for i, m := range o.Members {
		for _, e := range t.Events {
			if m.State == health.Down && e.Code == NodeDown && e.Node == m.Name && e.Ongoing && e.Count == 1 {
				o.Members[i].DownSeconds = max(m.DownSeconds, e.Seconds)
			}
		}
	}
}

// Merge adds the other nodes' statuses to a node's own, and judges the result. statuses has one element for each of
// own.Members. It is zero for a node that did not answer. adminPort is that of the node that was asked, or 0.
func Merge(own apitypes.Status, statuses []apitypes.Status, fetchedAt time.Time, adminPort int) *Cluster {
	o := merge(own, statuses, fetchedAt)
	o.judge(adminPort)
	return o
}

func merge(own apitypes.Status, statuses []apitypes.Status, fetchedAt time.Time) *Cluster {
	o := &Cluster{Status: own, fetchedAt: fetchedAt, isOlder: own.Findings == nil}
	o.Time = cmp.Or(own.Time, fetchedAt).UTC() // the caller's clock may differ from the node's
	statuses = slices.Clone(statuses)
	for i, m := range own.Members {
		if m.Name == own.Node {
			statuses[i] = own
		}
		o.Members = append(o.Members, Member{Member: m})
		o.Members[i].addSelfReport(statuses[i])
	}
	slices.SortFunc(o.Members, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	o.mergePrefixes(statuses)
	o.mergeLargest(statuses)
	o.nodesByTokenDigest = map[string][]string{}
	o.nodesBySecret = map[string][]string{}
	o.etcdFailures, o.problems = map[string]string{}, map[string][]apitypes.Problem{}
	haveConnectedDecider, knowsFaults := false, !o.isOlder
	for _, status := range statuses {
		o.mergeAccess(status)
		o.problems[status.Node] = status.Problems
		o.nodesBySecret[status.Secret] = append(o.nodesBySecret[status.Secret], status.Node)
		if !knowsFaults && (status.Findings != nil || o.Faults == nil && status.Faults != nil) { // an older release has been asked
			o.Faults, o.Survives, knowsFaults = status.Faults, min(o.Survives, status.Survives), status.Findings != nil
		}
		o.Warnings = slices.Compact(slices.Sorted(slices.Values(slices.Concat(o.Warnings, status.Warnings))))
		o.Upkeep = cmp.Or(o.Upkeep, status.Upkeep) // an older release may have been asked
		o.etcdFailures[status.Node], o.hasLeader = status.Etcd.Failure, o.hasLeader || status.Etcd.HasLeader
		if status.Policy != 0 && (status.Own.Rules != "" || cmp.Or(status.Own.Tokens, apitypes.NoTokens) != apitypes.NoTokens) {
			o.withOwn = append(o.withOwn, status.Node)
		}
		if isCurrent := status.Node != "" && !status.Stale; isCurrent && status.Policy != o.Policy {
			o.behind = append(o.behind, status.Node)
		} else if isCurrent {
			o.nodesByTokenDigest[status.Tokens] = append(o.nodesByTokenDigest[status.Tokens], status.Node)
		}
		// The decider is the node that schedules partition moves. Only the decider knows what blocks a move. A node
		// that is cut off from etcd may wrongly claim to be the decider, so prefer a node that is connected to etcd.
		// A decider of an older release does not count the copies that are being filled.
		older := status.Verdict == "" && o.Verdict != ""
		if !haveConnectedDecider && !older && status.Rebalance != nil && status.Node == status.Rebalance.Decider {
			if o.Rebalance = status.Rebalance; status.Moves != nil { // a report of a peer leaves them out
				o.Moves = status.Moves
			}
			if status.Verdict == o.Verdict { // so that the forecasts in both lines agree
				o.Outlook = status.Outlook
			}
			haveConnectedDecider = status.Etcd.Connected
		}
		if status.Repair == nil {
			continue
		}
		for j := range o.Members {
			for _, p := range status.Repair.Peers {
				if p.Name == o.Members[j].Name {
					o.Members[j].Missed = max(o.Members[j].Missed, p.OwedKeys)
					o.Members[j].FallsBehind = o.Members[j].FallsBehind || p.OwedGrows && !o.isTroubled(status.Node)
				}
			}
		}
	}
	for i, m := range o.Members {
		o.Members[i].runs = m.State == health.Down && slices.ContainsFunc(o.Faults, func(f health.Fault) bool {
			return f.Cuts(m.Name) || f.Node == m.Name && f.Cause.Starves() && !f.Past
		})
		o.Members[i].isFaulty = slices.ContainsFunc(o.Faults, func(f health.Fault) bool { return f.Node == m.Name && len(f.Peers) != 1 })
	}
	return o
}

// isTroubled reports whether a node has a fault, or requests that fail. It is then no witness against others.
func (o *Cluster) isTroubled(node string) bool {
	return slices.ContainsFunc(o.Faults, func(f health.Fault) bool { return f.Node == node }) ||
		slices.ContainsFunc(o.Members, func(m Member) bool { return m.Name == node && m.Recent.Failed > 0 })
}

// mergeAccess notes whether a node is open to other machines, or is only a lost disk away from that.
func (o *Cluster) mergeAccess(s apitypes.Status) {
	isRemote := slices.ContainsFunc(s.Members, func(m apitypes.Member) bool {
		host := hostOf(Member{Member: m})
		return m.Name == s.Node && host != "localhost" && !net.ParseIP(host).IsLoopback()
	})
	switch {
	case s.Exposed == nil && s.Tokens == "" && isRemote, s.Exposed != nil && *s.Exposed:
		o.exposed = append(o.exposed, s.Node)
	case s.Exposed != nil && s.Tokens != "" && s.Own.Tokens == "" && !s.Own.Required:
		o.unguarded = append(o.unguarded, s.Node)
	}
}

// addSelfReport fills in the fields that only the node itself knows, using the status that it returned.
func (r *Member) addSelfReport(status apitypes.Status) {
	for _, self := range status.Members {
		if self.Name == r.Name && status.Node == r.Name {
			r.Storage, r.Expected, r.Requests, r.Traffic = self.Storage, self.Expected, self.Requests, self.Traffic
			r.UpSeconds = self.UpSeconds
			r.CertificateExpires, r.Recent = cmp.Or(self.CertificateExpires, r.CertificateExpires), cmp.Or(r.Recent, self.Recent)
			r.Full = r.Full || self.Full // heartbeats do not tell of a disk that refuses only long values
			r.CatchingUp = status.Repair != nil && status.Repair.CatchingUp
		}
	}
}
