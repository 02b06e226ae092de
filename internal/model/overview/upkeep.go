package overview

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
)

// BackupSummary describes the latest backup. It is empty if the node that was asked cannot know of any.
func (o *Cluster) BackupSummary() string {
	if o.Upkeep == nil {
		return ""
	}
	b := o.Upkeep.Backup
	if b == nil {
		return "Last verified backup: never."
	}
	const layout = "2006-01-02 15:04 MST"
	var what string
	if b.Path != "" { // see apitypes.Status.Within
		what = b.Host + ":" + b.Path + ", "
	}
	if b.Selected {
		what += "of selected keys, "
	}
	return fmt.Sprintf("Last verified backup: %smade %s, verified %s.", what, b.Made.UTC().Format(layout), b.Verified.UTC().Format(layout))
}

// onUpkeep advises on backups that have stopped, and on balancers whose certificates end.
func (a *adviser) onUpkeep() {
	if a.Upkeep == nil {
		return
	}
	const turnOn = "sudo systemctl enable --now estorajed-backup.timer"
	switch b := a.Upkeep.Backup; {
	case b == nil:
	case b.OnNode && !slices.ContainsFunc(a.Members, func(m Member) bool { return m.Name == b.Host }):
		a.add(turnOn, "%s made the backups, and has left the cluster. Turn them on at another node.", b.Host)
	case a.fetchedAt.Sub(b.Made) > apitypes.BackupAgeMax:
		a.add(turnOn, "Backups have stopped: the last is %.0f hours old. See 'journalctl -u estorajed-backup' on %s, or turn them on at another node.", a.fetchedAt.Sub(b.Made).Hours(), cmp.Or(b.Host, "their machine"))
	}
	for _, host := range slices.Sorted(maps.Keys(a.Upkeep.Balancers)) {
		if end := a.Upkeep.Balancers[host]; end.Sub(a.fetchedAt) < certificateNotice {
			a.add("", "The certificate of the balancer on %s is valid only until %s. Renew it there.", host, end.UTC().Format(time.DateOnly))
		}
	}
}
