package overview

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/ring"
)

func codesOf(findings []apitypes.Finding) string {
	var codes []string
	for _, f := range findings {
		codes = append(codes, strings.TrimSuffix(f.Code+":"+f.Node, ":"))
	}
	return strings.Join(codes, " ")
}

func (s *Sources) edit(node ring.NodeID, change func(*apitypes.Status)) {
	r := s.Reports[node]
	change(&r.Status)
	s.Reports[node] = r
}

func TestFindings(t *testing.T) {
	unsteady := health.Fault{Cause: health.Unsteady, Node: "n3", Text: "n3 dropped out", Step: "Look."}
	failing := health.Requests{Total: 530, Failed: 125}
	for _, tc := range []struct {
		name            string
		change          func(s *Sources)
		codes, severity string
		headline        string
	}{
		{"an open node", func(s *Sources) { s.edit(2, func(s *apitypes.Status) { s.Exposed = new(true) }) }, "open_node:n2", warning, "All keys are served."},
		{
			"a certificate, as the command learns of it", func(s *Sources) {
				s.edit(2, func(own *apitypes.Status) {
					own.Members[0].CertificateExpires = s.Now.AddDate(0, 0, 5).Format(time.RFC3339)
				})
			},
			"certificate_ends:n2", warning, "All keys are served.",
		},
		{
			"requests fail without a known cause", func(s *Sources) { s.Own.Members[2].Recent = failing },
			"requests_failing:n3", warning, "125 of 530 requests at n3 failed in the last minute.",
		},
		{
			"they fail at most nodes", func(s *Sources) {
				s.Own.Members[1].Recent, s.Own.Members[2].Recent = health.Requests{Total: 70, Failed: 5}, failing
			},
			"requests_failing:n2 requests_failing:n3", outage, "130 of 600 requests at n2 and n3 failed in the last minute, 125 of them at n3.",
		},
		{
			"they are slow", func(s *Sources) { s.Own.Members[2].Recent = health.Requests{Total: 50, Slow: 5} },
			"requests_slow:n3", warning, "5 of 50 requests at n3 took over a second in the last minute. All keys are served.",
		},
		{
			"a disk tells its error", func(s *Sources) {
				m := &s.Own.Members[2]
				m.State, m.Ready, m.DiskError = health.ReadOnly, false, "input/output error"
			},
			"disk_failed:n3", warning, "The disk of n3 has failed (input/output error). All keys are served.",
		},
		{
			"a lack of descriptors is no fault of the disk", func(s *Sources) {
				s.Own.Faults, s.Own.Members[2].State = []health.Fault{{Cause: health.NoDescriptors, Node: "n3", Text: "n3 has none"}}, health.ReadOnly
				s.edit(3, func(s *apitypes.Status) { s.Etcd.Failure = apitypes.EtcdBroken })
			},
			"no_descriptors:n3", warning, "n3 has none. All keys are served.",
		},
		{
			"a node is down, and its name is gone", func(s *Sources) { s.stop(3); s.Own.Members[2].LookupFails = true },
			"node_down:n3 copies_missing", warning, "n3 is down (n1 cannot look up n3). All keys are served.",
		},
		{
			"an unsteady node is away again", func(s *Sources) { s.stop(3); s.Own.Faults = []health.Fault{unsteady} },
			"unsteady:n3", warning, "n3 dropped out. All keys are served.",
		},
		{
			"it stays away", func(s *Sources) { s.stop(3); s.Own.Faults, s.Own.Members[2].DownSeconds = []health.Fault{unsteady}, 30 },
			"unsteady:n3 node_down:n3 copies_missing", warning, "n3 dropped out. n3 is down. All keys are served.",
		},
		{
			"another node has a problem", func(s *Sources) {
				s.edit(2, func(s *apitypes.Status) {
					s.Problems = []apitypes.Problem{{Code: apitypes.ClockWrong, Text: "the clock"}}
				})
			},
			"clock_wrong:n2", warning, "All keys are served.",
		},
		{
			"a later release knows more", func(s *Sources) { s.Own.Findings = []apitypes.Finding{{Code: "new", Severity: warning, Text: "news"}} },
			"new", warning, "All keys are served.",
		},
		{
			"an older one is asked", func(s *Sources) {
				s.Own.Findings, s.Own.Faults = nil, []health.Fault{}
				s.edit(2, func(s *apitypes.Status) { s.Faults = []health.Fault{unsteady} })
			},
			"unsteady:n3", warning, "n3 dropped out. All keys are served.",
		},
	} {
		s := healthy(3)
		tc.change(&s)
		if page := ForPage(s); codesOf(page.Findings) != tc.codes || page.Severity != tc.severity || page.Headline != tc.headline {
			t.Errorf("%s: %s, %s, %q; want %s, %s, %q", tc.name, codesOf(page.Findings), page.Severity, page.Headline, tc.codes, tc.severity, tc.headline)
		}
	}
}

func TestEachCheckIsWhole(t *testing.T) {
	var codes []string
	for _, c := range Checks() {
		if c.Meaning == "" || !strings.HasSuffix(c.Step, ".") || !slices.Contains([]string{notice, warning, outage}, c.Severity) || slices.Contains(codes, c.Code) {
			t.Errorf("%+v lacks something, or has the code of another", c)
		}
		codes = append(codes, c.Code)
	}
}

// look lets a node judge, as it does twice a second.
func (m *Memory) look(s Sources) {
	m.Complete(&s.Own)
	if m.ShouldAsk(s.Own, s.Now) {
		m.Learn(s.Own, s.Reports, s.Now)
	}
	m.Remember(m.Sources(s.Own, s.Now).Cluster())
}

func TestFindingKeepsItsBegin(t *testing.T) {
	var m Memory
	s := healthy(3)
	began := s.Now
	s.stop(3)
	for range 3 {
		m.look(s)
		s.Now = s.Now.Add(time.Minute)
	}
	m.Complete(&s.Own)
	if o := s.Cluster(); !o.Findings[0].Since.Equal(began) || o.Age(o.Findings[0]) != 3*time.Minute || m.Trouble() != "n3 is down" {
		t.Errorf("%+v, %q", o.Findings, m.Trouble())
	}
}

func TestCallersClockChangesNoFinding(t *testing.T) {
	s := healthy(3)
	s.stop(3)
	s.Own.Time, s.Own.Members[0].CertificateExpires = s.Now, s.Now.Add(2*certificateNotice).Format(time.RFC3339)
	s.Own.Findings = []apitypes.Finding{{Code: NodeDown, Node: "n3", Since: s.Now.Add(-time.Minute)}}
	want := codesOf(s.Cluster().Findings)
	for _, skew := range []time.Duration{-time.Hour, 2 * certificateNotice} {
		s.Now = s.Own.Time.Add(skew)
		if o := s.Cluster(); codesOf(o.Findings) != want || o.Age(o.Findings[0]) != time.Minute {
			t.Errorf("with a clock that is off by %v: %s, the first for %v; want %s, for 1m", skew, codesOf(o.Findings), o.Age(o.Findings[0]), want)
		}
	}
}

func TestOldReportsDoNotMakeSettingsDiffer(t *testing.T) {
	var m Memory
	s := healthy(3)
	m.look(s)
	s.Own.Policy, s.Own.Tokens, s.Own.Own.Required = 7, "abc", true
	if found := m.Sources(s.Own, s.Now).Cluster().Findings; len(found) > 0 {
		t.Errorf("before new reports have come: %s", codesOf(found))
	}
	if m.look(s); codesOf(m.Findings()) != "policy_differs:n2 policy_differs:n3" {
		t.Errorf("with new reports: %s", codesOf(m.Findings()))
	}
}

func TestMemoryKeepsNoPrefixAndNoBackup(t *testing.T) {
	var m Memory
	s := healthy(3)
	s.fill(2, apitypes.Folder{Path: "secret/", Bytes: 1})
	s.Own.Prefixes = []apitypes.Prefix{{Prefix: "secret/", Path: "secret/", Quota: 10, QuotaUsed: 11}}
	s.Own.Upkeep = &apitypes.Upkeep{Backup: &apitypes.Backup{Host: "secret"}}
	m.look(s)
	text, _ := json.Marshal(m.Findings())
	if codesOf(m.Findings()) != "disk_full:n2 backups_stopped quota_used largest_prefixes" || strings.Contains(string(text)+m.Trouble(), "secret") {
		t.Errorf("%s\n%s", text, m.Trouble())
	}
}

func TestFailuresAtAnOlderNodeAreFoundByItsReports(t *testing.T) {
	var m Memory
	s := healthy(3)
	s.edit(3, func(s *apitypes.Status) { s.Findings = nil })
	for range 5 {
		r := s.Reports[3]
		r.Traffic.Requests, r.Traffic.Errors = r.Traffic.Requests+10, r.Traffic.Errors+2
		s.Reports[3], s.Now = r, s.Now.Add(busyAskInterval)
		m.look(s)
	}
	if want := "6 of 30 requests at n3 failed in the last minute"; m.Trouble() != want {
		t.Errorf("%q, want %q", m.Trouble(), want)
	}
}

func TestFailuresOutlastABriefAbsence(t *testing.T) {
	var m Memory
	s := healthy(3)
	s.Own.Members[2].Recent = health.Requests{Total: 30, Failed: 6}
	m.look(s)
	s = healthy(3)
	s.stop(3)
	if m.look(s); codesOf(m.Findings()) != "node_down:n3 requests_failing:n3 copies_missing" {
		t.Error(codesOf(m.Findings()))
	}
}
