package timeline

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/access"
	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/overview"
)

func TestNights(t *testing.T) {
	const s = time.Second
	slowDisk := apitypes.Finding{Code: "slow_disk", Node: "h3", Text: "h3's disk takes 1.2 s for a sync", Size: 1.2}
	for _, tc := range []struct {
		name    string
		size    int
		story   func(n *night)
		want    []string
		trouble string
	}{
		{"first starts are no trouble", 3, func(*night) {}, nil, ""},
		{
			"the others know when a node has crashed", 3,
			func(n *night) { n.pass(7 * s); n.crash(3); n.pass(40 * s); n.start(3); n.pass(time.Hour) },
			[]string{"02:01:07 h3 crashed, and was down for 41 s"},
			"1 crash, until 60 min ago",
		},
		{
			"a lone node knows only its last write", 1,
			func(n *night) { n.crash(1); n.pass(5 * s); n.start(1); n.pass(s) },
			[]string{"02:00:50 h1 crashed, and was down for at most 16 s"},
			"1 crash, until 1 s ago",
		},
		{
			"an orderly restart is no trouble", 3,
			func(n *night) { n.stop(2); n.pass(20 * s); n.start(2); n.pass(s) },
			[]string{"02:01:03 h2 restarted, and was down for 21 s"},
			"",
		},
		{
			"a long stop is trouble", 3,
			func(n *night) { n.stop(2); n.pass(20 * time.Minute) },
			[]string{"02:01:03 h2 is stopped, for 20 min so far"},
			"1 warning, until now",
		},
		{
			"the survivors tell of a dead node, also across their restarts", 3,
			func(n *night) {
				n.crash(3)
				for _, i := range []int{1, 2} {
					n.pass(time.Minute)
					n.stop(i)
					n.start(i)
				}
				n.pass(10 * time.Minute)
			},
			[]string{"02:01:00 h3 is down, for 12 min so far", "02:02:03 h1 restarted, and was down for 1 s", "02:03:06 h2 restarted, and was down for 1 s"},
			"1 warning, until now",
		},
		{
			"a node that is cut off is not believed", 5,
			func(n *night) {
				since := n.now
				n.isCut = func(from, to string) bool { return from == "h3" || to == "h3" }
				n.finding = func(witness string) []apitypes.Finding {
					return map[string][]apitypes.Finding{"h3": {{Code: "keys_unavailable", Severity: apitypes.SeverityOutage, Since: since, Text: "no keys are served"}}}[witness]
				}
				n.pass(30 * s)
				n.isCut, n.finding = nil, nil
				n.pass(s)
			},
			[]string{"02:01:00 no keys were served at h3, for 30 s", "02:01:00 h3 could not be reached, for 30 s"},
			"1 outage, 1 warning, until 1 s ago",
		},
		{
			"the last node is believed once the others have told of their crashes", 3,
			func(n *night) {
				n.crash(2)
				n.crash(3)
				n.find(29*s, apitypes.Finding{Code: "keys_unavailable", Severity: apitypes.SeverityOutage, Text: "no keys are served"})
				n.start(2)
				n.start(3)
				n.pass(s)
			},
			[]string{"02:01:00 no keys were served, for 29 s", "02:01:00 h2 crashed, and was down for 31 s", "02:01:00 h3 crashed, and was down for 31 s"},
			"1 outage, 2 crashes, until 1 s ago",
		},
		{
			"a finding is one line, in its worst words", 3,
			func(n *night) {
				f, since := slowDisk, n.now
				n.finding = func(string) []apitypes.Finding {
					if f.Since, f.Severity = since, apitypes.SeverityWarning; n.now.Sub(since) > time.Minute {
						f.Text, f.Size = "h3's disk takes 0.4 s for a sync", 0.4
					}
					return []apitypes.Finding{f}
				}
				n.pass(18 * time.Minute)
				n.finding = nil
				n.pass(25 * time.Hour)
			},
			[]string{"02:01:00 h3 disk took 1.2 s for a sync, for 18 min"},
			"",
		},
		{
			"a crash loop is counted", 3,
			func(n *night) {
				for range 100 {
					n.crash(3)
					n.pass(6 * s)
					n.start(3)
					n.pass(6 * s)
					n.save(n.nodes[2])
				}
			},
			[]string{
				"02:01:00 h3 crashed, and was down for 7 s", "02:01:12 h3 crashed, and was down for 7 s", "02:01:24 h3 crashed, and was down for 7 s",
				"02:01:36 h3 crashed 97 times in 19 min", "02:01:36 h3 was down, for 10 min (97 times in 19 min)",
			},
			"100 crashes, 1 warning, until 5 s ago",
		},
		{
			"what an absence brings about has no line", 3,
			func(n *night) {
				n.crash(3)
				n.find(30*s, apitypes.Finding{Code: "copies_missing", Text: "some keys lack a copy"})
				n.start(3)
				n.pass(s)
			},
			[]string{"02:01:00 h3 crashed, and was down for 32 s"},
			"1 crash, until 1 s ago",
		},
		{
			"a standing warning outlasts a restart, and is no incident", 1,
			func(n *night) {
				f := apitypes.Finding{Code: "open_node", Severity: apitypes.SeverityWarning, Node: "h1", Since: n.now, Text: "anyone can use h1"}
				n.finding = func(string) []apitypes.Finding { return []apitypes.Finding{f} }
				n.stop(1)
				n.pass(7 * s)
				n.start(1)
				n.pass(50 * s)
			},
			[]string{"02:01:00 h1 anyone can use h1, for 60 s so far", "02:01:03 h1 restarted, and was down for 8 s"},
			"",
		},
		{
			"a node knows nothing of the runs of another release, but still of its crash", 1,
			func(n *night) { n.crash(1); n.nodes[0].start++; n.pass(time.Hour); n.start(1); n.pass(s) },
			[]string{"02:00:50 h1 crashed", "03:01:00 h1 started, with version 0.7"},
			"1 crash, until 60 min ago",
		},
		{
			"after a power cut, the first node back does not know when the last has crashed", 2,
			func(n *night) {
				n.crash(1)
				n.crash(2)
				n.pass(time.Hour)
				n.start(1)
				n.pass(30 * s)
				n.start(2)
				n.pass(s)
			},
			[]string{"02:00:50 h1 crashed, and was down for at most 60 min", "02:00:50 h2 crashed, and was down for at most 61 min"},
			"2 crashes, until 1 s ago",
		},
		{
			"a node that is cut off blames no other, even if those restart or die", 3,
			func(n *night) {
				n.isCut = func(from, to string) bool { return from == "h3" || to == "h3" }
				n.pass(time.Minute)
				n.stop(2)
				n.start(2)
				n.pass(49 * time.Minute)
				n.isCut = nil
				n.pass(time.Hour)
				n.crash(2)
				n.pass(10 * s)
			},
			[]string{"02:01:00 h3 could not be reached, for 50 min", "03:51:03 h2 is down, for 10 s so far"},
			"2 warnings, until now",
		},
		{
			"a wrong clock at a start makes up no downtime", 1,
			func(n *night) {
				for _, wrong := range []time.Duration{2 * time.Hour, -2 * time.Hour} {
					n.now = n.now.Add(wrong)
					n.crash(1)
					n.start(1)
					n.now = n.now.Add(-wrong)
					n.pass(time.Minute)
					n.save(n.nodes[0])
				}
			},
			[]string{"02:00:50 h1 crashed, and was down for at most 11 s", "02:02:00 h1 crashed, and was down for at most 1 s"},
			"2 crashes, until 59 s ago",
		},
		{
			"a long absence is not counted with the brief ones", 3,
			func(n *night) {
				for range 5 {
					n.isCut = func(from, to string) bool { return from == "h3" || to == "h3" }
					n.pass(10 * s)
					n.isCut = nil
					n.pass(50 * s)
				}
				n.crash(3)
				n.pass(time.Hour)
				n.start(3)
				n.pass(time.Minute)
				n.crash(3)
				n.pass(9 * s)
			},
			[]string{
				"02:01:00 h3 was down, for 10 s", "02:02:00 h3 was down, for 10 s", "02:03:00 h3 was down, for 10 s",
				"02:04:00 h3 was down, for 20 s (2 times in 70 s)", "02:06:00 h3 was down, for 60 min", "03:07:00 h3 is down, for 9 s so far",
			},
			"6 warnings, until now",
		},
		{
			"a finding that spreads is not dated back", 1,
			func(n *night) {
				first := apitypes.Finding{Code: "disk_full", Severity: apitypes.SeverityWarning, Node: "h1", Since: n.now, Text: "h1 is full"}
				n.finding = func(string) []apitypes.Finding { return []apitypes.Finding{first} }
				n.pass(time.Hour)
				first.Text = "h1 and h2 are full"
				second := first
				second.Node, second.Since = "h2", n.now
				n.finding = func(string) []apitypes.Finding { return []apitypes.Finding{first, second} }
				n.pass(time.Minute)
			},
			[]string{"02:01:00 h1 was full, for 60 min", "03:01:00 h1 and h2 are full, for 60 s so far"},
			"2 warnings, until now",
		},
		{
			"a finding that returns after a restart is a new one, unless it is there at once", 1,
			func(n *night) {
				for _, after := range [][2]time.Duration{{time.Hour, 0}, {0, 30 * s}} {
					f := slowDisk
					f.Since, f.Severity = n.now, apitypes.SeverityWarning
					n.finding = func(string) []apitypes.Finding { return []apitypes.Finding{f} }
					n.stop(1)
					n.finding = nil
					n.pass(after[0])
					n.start(1)
					n.pass(after[1])
				}
				n.find(9*s, slowDisk)
			},
			[]string{
				"02:01:00 h3 disk took 1.2 s for a sync, for 3 s", "02:01:03 h1 restarted, and was down for 60 min", "03:01:03 h3 disk took 1.2 s for a sync, for 3 s",
				"03:01:06 h1 restarted, and was down for 1 s", "03:01:36 h3 disk took 1.2 s for a sync, for 9 s",
			},
			"4 warnings, until 1 s ago",
		},
		{
			"a fault that comes and goes counts only while it is there, with its worst severity", 1,
			func(n *night) {
				since := n.now
				n.finding = func(string) []apitypes.Finding {
					f := apitypes.Finding{Code: "requests_failing", Severity: apitypes.SeverityWarning, Node: "h1", Since: since, Text: "9 failed in the last minute"}
					if f.Past = n.now.Minute() == 2; n.now.Second() == 30 {
						f.Severity = apitypes.SeverityOutage
					}
					return []apitypes.Finding{f}
				}
				n.pass(130 * s)
			},
			[]string{"02:01:00 9 failed in the worst minute, for 59 s", "02:03:00 9 failed in the worst minute, for 10 s so far"},
			"1 outage, 1 warning, until now",
		},
		{
			"notices, and brief routine, have no line", 1,
			func(n *night) {
				n.find(time.Hour, apitypes.Finding{Code: "small_cluster", Severity: apitypes.SeverityNotice, Text: "each key has only 1 copy"})
				n.find(9*s, apitypes.Finding{Code: "copies_missing", Text: "some keys lack a copy"})
				n.find(20*s, apitypes.Finding{Code: "copies_missing", Text: "some keys lack a copy"})
			},
			[]string{"03:01:11 some keys lacked a copy, for 20 s"},
			"",
		},
		{
			"the loss of a disk is not taken for a first start, or for a cut", 3,
			func(n *night) {
				for _, away := range []time.Duration{20 * s, 5 * s} {
					n.crash(3)
					check(n.t, os.RemoveAll(n.nodes[2].folder))
					n.pass(away)
					n.start(3)
					n.pass(time.Minute)
				}
				n.isCut = func(from, to string) bool { return from == "h1" && to == "h2" }
				n.pass(5 * s)
			},
			[]string{"02:01:00 h3 was down, for 20 s", "02:02:20 h3 was down, for 5 s", "02:02:25 h3 started, with version 0.7"},
			"2 warnings, until 65 s ago",
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			n := newNight(t, tc.size)
			tc.story(n)
			n.want(apitypes.Viewer{}, tc.want...)
			if got := n.timeline(apitypes.Viewer{}).Trouble; got != tc.trouble {
				t.Errorf("the trouble is %q, want %q", got, tc.trouble)
			}
		})
	}
}

func TestChangesStandOnceHoweverLateANodeLearnsOfThem(t *testing.T) {
	n := newNight(t, 2)
	before := &cluster.View{Members: []cluster.Member{{Node: 1, Name: "h1", Version: "0.6", Level: 99}, {Node: 2, Name: "h2"}, {Node: 3, Name: "h3"}, {Node: 4, Name: "h4"}}}
	after := &cluster.View{
		Members:   []cluster.Member{{Node: 1, Name: "h1", Version: "0.7", Level: 99}, {Node: 5, Name: "h2"}, {Node: 6, Name: "h5"}},
		Forgotten: []string{"h4"}, Rescue: cluster.RescueID{Time: n.now.Add(-time.Second).UnixNano()}, Upkeep: apitypes.Upkeep{RestoredFrom: "00"},
	}
	for _, s := range n.nodes {
		s.NoteView(before, after)
		s.NoteView(after, after)
		n.pass(time.Hour)
	}
	n.want(apitypes.Viewer{},
		"02:00:59 etcd was rebuilt by 'estorajed rescue'", "02:01:00 the keys of a backup were loaded by 'estorajed recover'",
		"02:01:00 h1 changed from version "+versionOf(before.Members[0])+" to "+versionOf(after.Members[0]),
		"02:01:00 h2 joined the cluster with a new disk, in place of the former h2",
		"02:01:00 h3 was removed from the cluster", "02:01:00 h4 was given up as lost", "02:01:00 h5 joined the cluster")
	n.now = n.now.Add(day - 90*time.Minute)
	if got := Merge([]Part{n.nodes[0].Part(day), n.nodes[1].Part(day)}, nil, n.now).For(apitypes.Viewer{}, day).Events; len(got) > 0 {
		t.Errorf("the last day has %v", got)
	}
}

func TestCatchingUpIsNoMove(t *testing.T) {
	o := &overview.Cluster{Status: apitypes.Status{Partitions: 64, Etcd: apitypes.Etcd{Connected: true}, Rebalance: &apitypes.Rebalance{Left: 9, Done: 3}}}
	o.Rebalance.Transfers = []apitypes.Transfer{{To: "h3", InPlace: true}}
	if got := movesOf(o, time.Time{}); got != nil {
		t.Errorf("the moves are %v", got)
	}
	o.Rebalance.Transfers = append(o.Rebalance.Transfers, apitypes.Transfer{From: "h1", To: "h4", Reason: "h1 is being drained"})
	if got, want := movesOf(o, time.Time{})[0].Text, "12 of 64 partitions are moving to h4, because h1 is being drained"; got != want {
		t.Errorf("the moves are %q, want %q", got, want)
	}
}

func (n *night) change(by string, before uint64, summary ...string) access.Change {
	return access.Change{Record: policy.Record{Serial: uint64(n.now.UnixMilli()), By: by}, Before: before, Summary: summary}
}

func TestNobodyIsBlamedForTheChangesOfOthers(t *testing.T) {
	n := newNight(t, 2)
	n.nodes[0].NotePolicy(n.change("admin", 1, "token ci added", "token shop removed"))
	n.nodes[1].NotePolicy(n.change("admin", 2, "token ci added"))
	late := n.change("@h2", 1, "token ci added", "token job added")
	n.pass(time.Hour)
	n.nodes[0].NotePolicy(late)
	n.want(apitypes.Viewer{Admin: true}, "02:01:00 policy changed by token admin: token ci added")
}

func TestViewersSeeOnlyTheirDetails(t *testing.T) {
	n := newNight(t, 1)
	n.nodes[0].NotePolicy(n.change("@h1", 1, "token ci added"))
	view := &cluster.View{Upkeep: apitypes.Upkeep{Backup: &apitypes.Backup{Verified: n.now, Host: "h9", Path: "/b.tar", Keys: 7}}}
	n.nodes[0].NoteView(view, view)
	n.find(time.Minute, apitypes.Finding{Code: "quota_used", Text: `"what is \"new\" is/" has used 95 % of its quota`})
	backup, policy, quota := "02:01:00 a backup was verified", "02:01:00 policy changed", "02:01:00 a prefix had used 90 % of its quota, or more, for 60 s"
	n.want(apitypes.Viewer{}, backup, policy, quota)
	n.want(apitypes.Viewer{Admin: true}, backup, policy+" by a command on h1: token ci added", quota)
	n.want(apitypes.Viewer{ReadsAll: true}, backup+": h9:/b.tar (keys: 7)", policy, `02:01:00 "what is \"new\" is/" had used 95 % of its quota, for 60 s`)
}

func TestTimeWithoutDataIsAGap(t *testing.T) {
	n := newNight(t, 1)
	s := n.nodes[0]
	s.counts.Requests, s.counts.Errors, s.counts.Latency[0].Count, s.counts.Latency[1].Count = 100, 3, 98, 100
	n.pass(9 * time.Second)
	n.save(s)
	n.crash(1)
	n.pass(31 * time.Second)
	n.start(1)
	n.pass(19 * time.Second)
	last := func(period time.Duration, steps int) string {
		got, from := s.Part(period).Traffic, seriesMax-steps
		return fmt.Sprint(got.From.Add(time.Duration(float64(from)*got.StepSeconds)*time.Second).Format(time.TimeOnly), got.Seconds[from:], got.Requests[from:], got.Errors[from:], got.P99[from:])
	}
	if got, want := last(time.Hour, 6), "02:01:00[10 0 0 0 9 10] [100 0 0 0 0 0] [3 0 0 0 0 0] [0.505 0 0 0 0 0]"; got != want {
		t.Errorf("the hour ends with %s, want %s", got, want)
	}
	if got, want := last(day, 2), "01:56:00[0 88] [0 100] [0 3] [0 0.505]"; got != want {
		t.Errorf("the day ends with %s, want %s", got, want)
	}
	n.crash(1)
	n.now = n.now.Add(day - time.Minute)
	n.start(1)
	if n.pass(2 * time.Minute); slices.Max(s.Part(day).Traffic.Requests) != 0 {
		t.Error("the requests of yesterday count for today")
	}
}
