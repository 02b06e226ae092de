package apitypes

import (
	"cmp"
	"maps"
	"time"
)

// Upkeep is what a cluster has been told about the things around it, so that it can watch them.
type Upkeep struct {
	Backup       *Backup              `json:"backup,omitempty"`        // the latest complete one
	Balancers    map[string]time.Time `json:"balancers,omitempty"`     // when their certificates expire, by host name
	RestoredFrom string               `json:"restored_from,omitempty"` // the id of the lost cluster that this one succeeds
}

// A Backup has been read back, and found complete.
type Backup struct {
	Made     time.Time `json:"made"` // when its export began
	Verified time.Time `json:"verified"`
	Host     string    `json:"host"`
	OnNode   bool      `json:"on_node,omitempty"` // Host is the name of a node
	Path     string    `json:"path"`
	Keys     int64     `json:"keys"`
	Selected bool      `json:"selected,omitempty"` // it was meant to have only some of the keys
}

// A Record is the request body of POST /_upkeep. Its fields that are set replace what the cluster knows. A balancer
// with the zero time is forgotten.
type Record struct {
	Upkeep
	NoBackups bool `json:"no_backups,omitempty"` // backups were turned off on purpose
}

// BackupAgeMax is the age from which a backup is overdue. The alert uses the same time.
const BackupAgeMax = 36 * time.Hour

const balancersMax = 100

// With returns u after a record. A backup that is older or narrower than the known one must not silence the alert, so
// it changes nothing.
func (u Upkeep) With(r Record, now time.Time) Upkeep {
	now = now.UTC().Truncate(time.Second)
	if r.Backup != nil {
		b, old := *r.Backup, u.Backup
		if b.Verified = now; b.Made.After(now) {
			b.Made = now
		}
		if old == nil || (!b.Made.Before(old.Made) || old.Made.After(now)) && (old.Selected || !b.Selected) {
			u.Backup = &b
		}
	}
	if r.NoBackups {
		u.Backup = nil
	}
	u.RestoredFrom = cmp.Or(r.RestoredFrom, u.RestoredFrom)
	balancers := map[string]time.Time{}
	maps.Copy(balancers, u.Balancers)
	for host, expires := range r.Balancers {
		if delete(balancers, host); !expires.IsZero() && len(balancers) < balancersMax {
			balancers[host] = expires
		}
	}
	u.Balancers = balancers
	return u
}

// RecoverHeader marks the requests of 'estorajed recover'. With an admin token, they pass while all others get 503.
const RecoverHeader = "Estorajed-Recover"
