package archive

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func expiringKeys() map[string]value {
	now := time.Now().Truncate(time.Millisecond)
	return map[string]value{"due": {Data: "d", Expires: now.Add(-time.Second)}, "kept": {Data: "k"}, "lease": {Data: "l", Expires: now.Add(time.Hour)}}
}

func TestImportKeepsDeadlines(t *testing.T) {
	want := expiringKeys()
	source, folder := newFakeCluster(t, want), t.TempDir()
	export := source.job(t)
	export.expect(t, export.ExportFolder(t.Context(), folder))
	for name, open := range map[string]func() Backup{
		"tar":    func() Backup { return openTar(t, source.export(t)) },
		"folder": func() Backup { return openFolder(t, folder, false) },
	} {
		c := newFakeCluster(t, nil)
		c.defaultTTL = time.Minute
		j := c.job(t)
		j.expect(t, j.Import(t.Context(), open(), false))
		c.change(func() {
			late := c.keys["lease"].Expires.Sub(want["lease"].Expires)
			if len(c.keys) != 2 || c.keys["kept"] != want["kept"] || late < 0 || late > deadlineTolerance || j.Progress.Expired.Load() != 1 {
				t.Errorf("%s: imported %v, and counted %d as expired", name, c.keys, j.Progress.Expired.Load())
			}
		})
		j = c.job(t)
		if j.expect(t, j.Verify(t.Context(), open())); j.Progress.Expired.Load() != 1 {
			t.Errorf("%s: verify counted %d keys as expired, want 1", name, j.Progress.Expired.Load())
		}
	}
}

func TestOrdinaryFilesGetTheClustersRule(t *testing.T) {
	c, folder := newFakeCluster(t, nil), t.TempDir()
	c.defaultTTL = time.Hour
	must(t, os.WriteFile(filepath.Join(folder, "a"), nil, 0o600))
	j := c.job(t)
	j.expect(t, j.Import(t.Context(), openFolder(t, folder, false), false))
	c.change(func() {
		if c.keys["a"].Expires.IsZero() {
			t.Error("the file never expires")
		}
	})
}

func TestAWrongClockDropsNoKeyOfABackup(t *testing.T) {
	archive := newFakeCluster(t, map[string]value{"lease": {Expires: time.Now().Add(time.Hour)}}).export(t)
	for _, skew := range []time.Duration{-24 * time.Hour, 24 * time.Hour} {
		c := newFakeCluster(t, nil)
		c.change(func() { c.skew = skew })
		wantError(t, c.job(t).Import(t.Context(), openTar(t, archive), false), "correct the one that is wrong")
		wantError(t, c.job(t).Verify(t.Context(), openTar(t, archive)), "correct the one that is wrong")
	}
}

func TestVerifyComparesDeadlines(t *testing.T) {
	keys := expiringKeys()
	archive := newFakeCluster(t, keys).export(t)
	c := newFakeCluster(t, map[string]value{
		"kept": {Data: "k", Expires: keys["lease"].Expires}, "lease": {Data: "l"}, "unswept": keys["due"],
	})
	j := c.job(t)
	j.expect(t, j.Verify(t.Context(), openTar(t, archive)), "kept", "but never in the backup", "lease", "it expires never in the cluster")
}

func TestImportIntoAReleaseWithoutExpiry(t *testing.T) {
	plain := map[string]value{"a": {Data: "a"}, "b": {Data: "b"}}
	c := newFakeCluster(t, nil)
	c.release = "refuses ttl"
	j := c.job(t)
	j.expect(t, j.Import(t.Context(), openTar(t, newFakeCluster(t, plain).export(t)), false))
	c.expect(t, plain)
	expiring := newFakeCluster(t, expiringKeys()).export(t)
	wantError(t, c.job(t).Import(t.Context(), openTar(t, expiring), false), "upgrade all nodes")

	c = newFakeCluster(t, nil)
	c.release = "ignores ttl"
	j = c.job(t)
	j.expect(t, j.Import(t.Context(), openTar(t, expiring), false), "lease", "stored without its deadline")
}
