package apitypes

import (
	"testing"
	"time"
)

func TestUpkeepKeepsTheNewestBackupOfAllKeys(t *testing.T) {
	now := time.Date(2027, 1, 4, 0, 0, 0, 0, time.UTC)
	backup := func(path string, age time.Duration) Record {
		return Record{Upkeep: Upkeep{Backup: &Backup{Path: path, Made: now.Add(-age)}}}
	}
	u := Upkeep{}.With(backup("new", time.Hour), now).With(backup("old", 2*time.Hour), now)
	if u.Backup.Path != "new" || u.Backup.Verified != now {
		t.Errorf("an old backup has changed the record: %+v", u.Backup)
	}
	if b := u.With(backup("future", -time.Hour), now).Backup; b.Made != now {
		t.Errorf("a wrong clock would silence the alert: %+v", b)
	}
	if b := u.With(Record{NoBackups: true}, now).Backup; b != nil {
		t.Errorf("after no-backups: %+v", b)
	}
	narrow := backup("of a prefix", 0)
	narrow.Backup.Selected = true
	if b := u.With(narrow, now).Backup; b.Path != "new" {
		t.Errorf("a backup of a prefix has changed the record: %+v", b)
	}
	u = u.With(Record{Upkeep: Upkeep{Balancers: map[string]time.Time{"h8": now, "h9": now}}}, now)
	if left := u.With(Record{Upkeep: Upkeep{Balancers: map[string]time.Time{"h8": {}}}}, now).Balancers; len(left) != 1 || left["h9"] != now || len(u.Balancers) != 2 {
		t.Errorf("without h8, the balancers %v have become %v", u.Balancers, left)
	}
}
