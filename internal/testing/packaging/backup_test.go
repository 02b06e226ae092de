//go:build system

package packaging

import "strings"

const (
	backupFolder   = "/var/backups/estorajed"
	backupSettings = "/etc/estorajed/backup.env"
)

// backUp runs the backup's unit once, and returns the path of the newest backup.
func (m *machine) backUp() string {
	m.t.Helper()
	if out, err := m.tryRun("systemctl", "start", "estorajed-backup"); err != nil {
		m.t.Fatalf("the backup failed: %v\n%s\n%s", err, out, m.run("journalctl", "-q", "-u", "estorajed-backup"))
	}
	return m.run("sh", "-c", "ls "+backupFolder+"/estorajed-*.tar.gz | tail -n 1")
}

func (c cluster) testBackup() {
	m := c.machines[0]
	if state, _ := m.tryRun("systemctl", "is-enabled", "estorajed-backup.timer"); strings.TrimSpace(state) != "disabled" {
		c.t.Errorf("the timer is %q after the install, want disabled", state)
	}
	if out := m.run("systemd-analyze", "verify", "--man=no", "estorajed-backup.service", "estorajed-backup.timer"); out != "" {
		c.t.Errorf("systemd-analyze verify: %s", out)
	}
	if out, err := m.tryRun("systemd-analyze", "security", "--no-pager", "--threshold=20", "estorajed-backup.service"); err != nil {
		c.t.Errorf("systemd-analyze security: %v\n%s", err, out)
	}
	backup := m.backUp()
	if modes := m.run("stat", "-c", "%U %a", backup, backupSettings); modes != "estorajed 600\nroot 600" {
		c.t.Errorf("owner and mode of a backup and of its settings: %q, want estorajed 600 and root 600", modes)
	}
	m.run("estorajed", "verify", backup)
}

// testBackupWithCredentials follows the manual for a node that has TLS and tokens, and gets its secrets from systemd.
func (c cluster) testBackupWithCredentials(certs, token string) {
	m := c.machines[0]
	const dropIn = "/etc/systemd/system/estorajed-backup.service.d"
	before := m.read(backupSettings)
	m.run("mkdir", "-p", dropIn)
	m.write(dropIn+"/secrets.conf", strings.Join([]string{
		"[Service]", "Environment=ESTORAJED_CERTS=/run/credentials/estorajed-backup.service",
		"LoadCredential=ca.crt:" + certs + "/ca.crt", "LoadCredential=tls.crt:" + certs + "/tls.crt", "LoadCredential=tls.key:" + certs + "/tls.key",
	}, "\n"))
	m.run("systemctl", "daemon-reload")
	m.run("tar", "-tf", m.backUp(), "greeting") // with the node's own token
	m.write(backupSettings, "ESTORAJED_TOKEN=wrong\n")
	if _, err := m.tryRun("systemctl", "start", "estorajed-backup"); err == nil {
		c.t.Error("a backup with a wrong token succeeded")
	}
	m.write(backupSettings, "BACKUP_KEEP=1\nESTORAJED_TOKEN="+token+"\n")
	if backup, all := m.backUp(), m.run("sh", "-c", "ls "+backupFolder+"/*"); all != backup {
		c.t.Errorf("with BACKUP_KEEP=1 the folder holds %q, want only %s", all, backup)
	}
	m.write(backupSettings, before)
	m.run("rm", "-r", dropIn)
}
