package overview

import (
	"cmp"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/ring"
)

func TestRatesAreComputedBetweenSamples(t *testing.T) {
	sample := func(requests, start uint64, seconds int64) *Cluster {
		m := apitypes.Member{Node: apitypes.Node{Name: "n"}, Requests: requests, Start: start}
		return Merge(apitypes.Status{Node: "n", Members: []apitypes.Member{m}}, make([]apitypes.Status, 1), time.Unix(seconds, 0), 0)
	}
	for _, tc := range []struct {
		name   string
		before *Cluster
		want   float64
	}{
		{"two seconds", sample(100, 1, 0), 450},
		{"restarted meanwhile", sample(100, 0, 0), 0},
	} {
		now := sample(1000, 1, 2)
		if now.ComputeRates(tc.before); now.Members[0].Rate != tc.want {
			t.Errorf("%s: rate %v, want %v", tc.name, now.Members[0].Rate, tc.want)
		}
	}
}

// healthy returns a cluster of the nodes n1, n2, ... as n1 sees it. The first three vote.
func healthy(nodes int) Sources {
	s := Sources{Reports: map[ring.NodeID]Report{}, Now: time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)}
	s.Own = apitypes.Status{Node: "n1", Verdict: "All keys can be served", Findings: []apitypes.Finding{}, Exposed: new(false), Partitions: 8, Replicas: min(nodes, 3), WantedReplicas: 3}
	for i := 1; i <= nodes; i++ {
		name := fmt.Sprint("n", i)
		m := apitypes.Member{Node: apitypes.Node{ID: uint32(i), Name: name, Address: fmt.Sprintf("h%d:8000", i)}, State: health.Serving, Ready: true}
		m.EtcdURL = fmt.Sprintf("http://h%d:%d", i, cmp.Or(map[int]int{3: 2390}[i], 2380))
		s.Own.Members = append(s.Own.Members, m)
		m.Storage = &apitypes.Storage{Keys: int64(i)}
		s.Reports[ring.NodeID(m.ID)] = Report{Status: apitypes.Status{Node: name, Findings: []apitypes.Finding{}, Exposed: new(false), Members: []apitypes.Member{m}}, Traffic: apitypes.Traffic{Requests: uint64(i)}}
		if i <= 3 {
			s.Own.Etcd.Voters = append(s.Own.Etcd.Voters, health.Voter{Name: name, Healthy: true})
		}
	}
	return s
}

func (s *Sources) stop(nodes ...int) {
	for _, i := range nodes {
		s.Own.Members[i-1].State, s.Own.Members[i-1].Ready, s.Own.Degraded = health.Down, false, 1
	}
}

func TestAdviceFitsTheSituation(t *testing.T) {
	const join = "|estorajed -name NAME -host HOST -add -initialCluster n1=http://h1:2380,NAME=http://HOST:2380"
	const noStop, bringBack = "Stop no other node|", "Bring back|"
	for _, tc := range []struct {
		name     string
		nodes    int
		change   func(s *Sources)
		severity string
		want     []string // for each advice: the start of its text, |, and its command
	}{
		{"all is well", 3, func(*Sources) {}, "ok", nil},
		{"one node is no trouble", 1, func(*Sources) {}, "ok", []string{"Each key gets 3 copies once the cluster has 3 nodes" + join}},
		{"others can take over", 5, func(s *Sources) { s.stop(4) }, "warning", []string{"Start n4 again|", "If n4 is gone for good|estorajed remove n4", noStop}},
		{
			"a removal would cost a copy", 3, func(s *Sources) { s.stop(3) }, "warning",
			[]string{"Start n3|", "If n3 has lost its disk|estorajed -name n3 -host h3 -add -initialCluster n1=http://h1:2380,n3=http://h3:2390", noStop},
		},
		{"it is being removed", 5, func(s *Sources) { s.stop(4); s.Own.Members[3].Leaving = true }, "warning", []string{"There is nothing to do|", noStop}},
		{"the admin port is another", 5, func(s *Sources) { s.stop(4); s.AdminPort = 9 }, "warning", []string{"Start n4|", "If n4|estorajed remove n4 -admin-port 9", noStop}},
		{"keys are out of reach", 5, func(s *Sources) { s.stop(4, 5); s.Own.Unavailable = 1 }, "outage", []string{"Start n4, n5|", "If the disks are lost|estorajed forget n4 n5", bringBack}},
		{
			"etcd has no majority", 3, func(s *Sources) { s.stop(2, 3); s.Own.Unavailable = 8 }, "outage",
			[]string{"Start n2, n3|", "n1 may be the one that is cut off|sudo estorajed rescue n2 n3", bringBack},
		},
		{
			"a prefix fills a disk", 3, func(s *Sources) { s.fill(2, apitypes.Folder{Path: "-a%20b/", Bytes: 1}) }, "warning",
			[]string{"Free disk space on n2|", "See what takes|estorajed du -- '-a b/'", "Delete what|estorajed delete -prefix '-a b/'"},
		},
		{"a disk is full", 3, func(s *Sources) { s.Own.Members[1].Full, s.Own.Degraded = true, 8 }, "warning", []string{"Free disk space on n2|", noStop}},
		{"a disk has failed", 3, func(s *Sources) { s.Own.Members[1].State = health.ReadOnly }, "warning", []string{"Check the disk of n2|", "This command|estorajed health -url http://h2:8000"}},
		{"a disk hangs", 3, func(s *Sources) { s.Own.Members[1].State = health.DiskHung }, "warning", []string{"Check the disk of n2. The node goes on|"}},
		{"keys are damaged", 3, func(s *Sources) { s.Own.Damaged = 1 }, "outage", []string{"The nodes' logs name the damaged files|"}},
		{
			"waiting does not help while moves are paused", 3, func(s *Sources) { s.Own.Degraded, s.Own.Rebalance = 1, &apitypes.Rebalance{Hold: "paused", Left: 1} },
			"warning",
			[]string{"Let them go on|estorajed resume", noStop},
		},
		{
			"nor after forget", 2, func(s *Sources) { s.Own.Degraded, s.Own.Forgotten = 8, []string{"n3"} }, "warning",
			[]string{"Too few nodes" + join, "Or go on|estorajed remove n3"},
		},
		{
			"one certificate ends soon", 3, func(s *Sources) {
				s.Reports[2], s.Reports[3] = Report{CertificateExpires: s.Now.AddDate(0, 0, 29)}, Report{CertificateExpires: s.Now.AddDate(0, 0, 31)}
			},
			"warning",
			[]string{"Renew it|estorajed certs n2=h2"},
		},
		{"only one node has tokens", 3, func(s *Sources) { s.Own.Tokens, s.Own.Own.Required = "abc", true }, "warning", []string{"Give all nodes the same -token-file|"}},
		{"the node is starting", 3, func(s *Sources) { s.stop(2, 3); s.Own.Waiting = "waiting for n2" }, "outage", []string{"Wait for n1|"}},
	} {
		s := healthy(tc.nodes)
		tc.change(&s)
		page := ForPage(s)
		if page.Severity != tc.severity || page.Advice == nil || !slices.EqualFunc(page.Advice, tc.want, func(a apitypes.Advice, want string) bool {
			text, command, _ := strings.Cut(want, "|")
			return strings.HasPrefix(a.Text, text) && a.Command == command
		}) {
			t.Errorf("%s: %s %q, want %s %q", tc.name, page.Severity, page.Advice, tc.severity, tc.want)
		}
	}
}

func TestOnlyNodesThatReportHaveDetails(t *testing.T) {
	s := healthy(4)
	s.stop(3)
	delete(s.Reports, 4)
	slices.Reverse(s.Own.Members)
	m := ForPage(s).Members
	if m[1].Name != "n2" || m[1].Storage.Keys != 2 || m[1].Traffic.Requests != 2 || m[1].CertificateExpires != "" {
		t.Errorf("n2 is %+v", m[1])
	}
	for i, state := range map[int]string{2: "down for 0s", 3: "serving"} {
		if m[i].Storage != nil || m[i].Traffic != nil || m[i].StateText != state {
			t.Errorf("%+v, want %q and no details", m[i], state)
		}
	}
}

func TestShellReadsCommandsAsTheyAreMeant(t *testing.T) {
	args := []string{"n1", "", "a b", "it's", "$HOME", "`id`", "a=http://[::1]:2380", "*", "~", "a\nb", "a;b", "=x"}
	out, err := exec.Command("sh", "-c", `estorajed() { printf '%s|' "$@"; }; `+command(args...)).Output()
	if want := strings.Join(args, "|") + "|"; err != nil || string(out) != want {
		t.Errorf("the shell read %q, %v; want %q", out, err, want)
	}
}

func TestGrowingBacklogIsNamed(t *testing.T) {
	s := healthy(3)
	s.Own.Repair = &apitypes.Repair{Peers: []apitypes.PeerCopies{{Name: "n2", OwedKeys: 5}, {Name: "n3", OwedKeys: 300, OwedGrows: true}}}
	page := ForPage(s)
	advice, severity := page.Advice, page.Severity
	if text := strings.Join(page.Summary, "\n"); strings.Count(text, "more slowly") != 1 || !strings.Contains(text, "n3 takes writes more slowly than they come, and lacks 300 keys") {
		t.Errorf("the summary is:\n%s", text)
	}
	if len(advice) != 1 || !strings.HasPrefix(advice[0].Text, "Give n3 a faster") || severity != apitypes.SeverityWarning {
		t.Errorf("got %v, %s", advice, severity)
	}
}

func TestErrorsAndP99AreThoseSinceTheEarlierSample(t *testing.T) {
	sample := func(at float64, errors, quick, slow uint64) *Cluster {
		traffic := &apitypes.Traffic{At: at, Requests: quick + slow, Errors: errors, Latency: []apitypes.Bucket{{Seconds: 1, Count: quick}, {Seconds: 2, Count: quick + slow}}}
		m := apitypes.Member{Node: apitypes.Node{Name: "n"}, Requests: quick + slow, Traffic: traffic}
		return Merge(apitypes.Status{Node: "n", Members: []apitypes.Member{m}}, make([]apitypes.Status, 1), time.Time{}, 0)
	}
	o := sample(12, 13, 1098, 502)
	o.ComputeRates(sample(10, 7, 1000, 500))
	if m := o.Members[0]; m.Rate != 50 || m.ErrorRate != 3 || m.P99 != 1.5 {
		t.Errorf("%v requests and %v errors a second, and a p99 of %v; want 50, 3 and 1.5", m.Rate, m.ErrorRate, m.P99)
	}
}

func TestWaitIsSaidOnlyWhileRepairAdvances(t *testing.T) {
	for want, change := range map[string]func(*apitypes.Status){
		"There is nothing to do but wait": func(*apitypes.Status) {},
		"Read the log": func(s *apitypes.Status) {
			s.Faults = []health.Fault{{Cause: health.RepairStalled, Step: "Read the log."}}
		},
		"The missing copies are not being made: n2 is behind": func(s *apitypes.Status) { s.Rebalance = &apitypes.Rebalance{WaitReason: "n2 is behind"} },
	} {
		s := healthy(3)
		s.Own.Degraded = 1
		change(&s.Own)
		if advice := ForPage(s).Advice; len(advice) != 1 || !strings.HasPrefix(advice[0].Text, want) {
			t.Errorf("%v, want only %q", advice, want)
		}
	}
}
