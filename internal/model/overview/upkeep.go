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

func (j *judge) stoppedBackups() {
	if j.Upkeep == nil || j.Upkeep.Backup == nil {
		return
	}
	const turnOn = "sudo systemctl enable --now estorajed-backup.timer"
	switch b := j.Upkeep.Backup; {
	case b.OnNode && !slices.Contains(namesOf(j.Members), b.Host):
		j.find(nil, b.Host+" made the backups, and has left the cluster", step(turnOn, "Turn them on at another node."))
	case j.Time.Sub(b.Made) > apitypes.BackupAgeMax:
		j.find(nil, fmt.Sprintf("backups have stopped: the last is %.0f hours old", j.Time.Sub(b.Made).Hours()),
			step(turnOn, "See 'journalctl -u estorajed-backup' on %s, or turn them on at another node.", cmp.Or(b.Host, "their machine")))
	}
}

// certificateNotice is how long before a certificate's end it is named. The alert uses the same time.
const certificateNotice = 30 * 24 * time.Hour

func (j *judge) endingCertificates() {
	for _, m := range j.Members {
		if end, err := time.Parse(time.RFC3339, m.CertificateExpires); err == nil && end.Sub(j.Time) < certificateNotice {
			j.find([]string{m.Name}, fmt.Sprintf("the certificate of %s, or its CA, is valid only until %s", m.Name, end.UTC().Format(time.DateOnly)),
				step(command("certs", m.Name+"="+hostOf(m)), "%s", j.check.Step))
		}
	}
}

func (j *judge) endingBalancers() {
	if j.Upkeep == nil {
		return
	}
	for _, host := range slices.Sorted(maps.Keys(j.Upkeep.Balancers)) {
		if end := j.Upkeep.Balancers[host]; end.Sub(j.Time) < certificateNotice {
			j.find(nil, fmt.Sprintf("the certificate of the balancer on %s is valid only until %s", host, end.UTC().Format(time.DateOnly)))
		}
	}
}
