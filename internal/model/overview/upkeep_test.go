package overview

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
)

func TestAdviceWhenBackupsStopOrACertificateEnds(t *testing.T) {
	now := time.Date(2027, 1, 4, 0, 0, 0, 0, time.UTC)
	ends := func(days int) map[string]time.Time {
		return map[string]time.Time{"h9": now.AddDate(0, 0, days)}
	}
	for want, u := range map[string]apitypes.Upkeep{
		"":                      {Backup: &apitypes.Backup{Host: "laptop", Made: now.Add(-35 * time.Hour)}, Balancers: ends(31)},
		"is 37 hours old":       {Backup: &apitypes.Backup{Host: "h2", OnNode: true, Made: now.Add(-37 * time.Hour)}},
		"h1 made the backups":   {Backup: &apitypes.Backup{Host: "h1", OnNode: true, Made: now}},
		"only until 2027-02-02": {Balancers: ends(29)},
	} {
		own := apitypes.Status{Node: "h2", Members: []apitypes.Member{{Node: apitypes.Node{Name: "h2"}, Ready: true}}, Upkeep: &u, Exposed: new(false)}
		steps := Merge(own, make([]apitypes.Status, 1), now, 0).Findings
		if len(steps) != min(len(want), 1) || want != "" && !strings.Contains(steps[0].Text, want) {
			t.Errorf("got %+v, want %q", steps, want)
		}
	}
}

func TestTeamSeesOnlyTheAgeOfTheBackup(t *testing.T) {
	backup := &apitypes.Backup{Host: "vault", OnNode: true, Path: "/srv/all.tar", Keys: 4711}
	own := apitypes.Status{Node: "h2", Members: []apitypes.Member{{Node: apitypes.Node{Name: "h2"}}}, Upkeep: &apitypes.Upkeep{Backup: backup}}
	for _, grant := range []string{"team/", ""} {
		page := ForPage(Sources{Own: own, Now: time.Now()}.Within(func(prefix string) bool { return strings.HasPrefix(prefix, grant) }))
		text, _ := json.Marshal(page)
		for _, fact := range []string{"vault", "all.tar", ":4711"} {
			if strings.Contains(string(text), fact) != (grant == "") || !strings.Contains(page.BackupSummary, "made ") {
				t.Errorf("%s, for a token that reads %q: %s", fact, grant, text)
			}
		}
	}
}
