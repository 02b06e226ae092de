package store

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/store/journal"
	"github.com/estorajed/estorajed/internal/store/vfs"
)

// The test uses a real disk, because the simulated disk lets a plain file be listed and synced like a folder.
func TestStrayFilesAreIgnoredAndLeftInPlace(t *testing.T) {
	_, part := simLocate("Foo")
	folder := folderName(part, 1)
	for _, where := range []string{".", keysDir, folder, folder + "/" + deletedDir, stagingDir, quarantineDir} {
		for _, ignoreCase := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s,ignoreCase=%v", where, ignoreCase), func(t *testing.T) {
				dir := t.TempDir()
				var fs vfs.FS = openDisk(t, dir)
				if ignoreCase {
					fs = ignoringCase(fs)
				}
				config := Config{FS: fs, SyncEach: true}
				if where == folder || where == folder+"/"+deletedDir {
					startStore(t, config).stop() // a first start refuses a directory that has a partition's folder
				}
				var strays []string
				for _, name := range []string{".DS_Store", ".nfs0001", "thumbs.db", "s-1-1~", "p0.g0", "lost+found/#12"} {
					name = filepath.Join(dir, where, name)
					if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
						t.Fatal(err)
					}
					if err := os.WriteFile(name, nil, 0o600); err != nil {
						t.Fatal(err)
					}
					strays = append(strays, name)
				}

				s := startStore(t, config)
				s.mustPut("Foo", 1, []byte("v"))
				s.stop()
				s = startStore(t, config)
				s.checkpoint()
				s.mustGet("Foo", []byte("v"))
				if found := s.scrubOnce(); found.Damaged+found.Suspects > 0 {
					t.Errorf("the scrub found %+v; want no damage", found)
				}
				s.stop()

				if more, err := s.cleanUp(cleanupJob{folder: folder}); more || err != nil { // as after a discard
					t.Errorf("cleanUp returned %v, %v; want it to finish", more, err)
				}
				if _, err := os.Stat(filepath.Join(dir, folder, s.fileName("Foo"))); !os.IsNotExist(err) {
					t.Errorf("stat of the key file after the cleanup returned %v; want no such file", err)
				}
				for _, name := range strays {
					if _, err := os.Stat(name); err != nil {
						t.Errorf("%v; want the stray file left in place", err)
					}
				}
			})
		}
	}
}

func TestRenamedJournalSegmentStopsTheStart(t *testing.T) {
	dir := t.TempDir()
	config := Config{FS: openDisk(t, dir), Partitions: simPartitions, Locate: simLocate}
	startStore(t, config).stop()
	s, err := Open(config) // begins a second segment
	if err != nil {
		t.Fatal(err)
	}
	newest := filepath.Join(dir, journal.FileName(s.m.currentSegment().id))
	s.closeJournal()
	if err := os.Rename(newest, newest+".1"); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(config); err == nil || !strings.Contains(err.Error(), filepath.Base(newest)+".1") {
		t.Errorf("Open returned %v; want an error that names the file", err)
	}
}
