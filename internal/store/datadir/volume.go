package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Inspect returns the name of the directory's node, or "" if it has none yet. It returns an *Error if a node would refuse
// the directory as somebody else's. It takes no lock and changes nothing.
func Inspect(path string) (name string, err error) {
	text, err := os.ReadFile(filepath.Join(path, identityName))
	if _, statErr := os.Stat(path); statErr == nil && errors.Is(err, fs.ErrNotExist) {
		return "", (&Dir{Path: path}).findForeignFile()
	}
	var id Identity
	_ = decode(text, &id) // a start repairs a damaged file, or says why it cannot
	return id.Name, nil
}

// Owner returns the user and group that run the directory's node: those of its identity file, or else of the directory
// itself. It returns root's if there is no directory.
func Owner(path string) (uid, gid int) {
	var stat unix.Stat_t
	if unix.Stat(filepath.Join(path, identityName), &stat) != nil && unix.Stat(path, &stat) != nil {
		return 0, 0
	}
	return int(stat.Uid), int(stat.Gid)
}

// GiveTo gives what root owns in a data directory to a user. The identity file comes last, so Owner names that user only
// once the user can run the node.
func GiveTo(path string, uid, gid int) error {
	root, err := os.OpenRoot(path) // the user may have put links there
	if err != nil {
		return err
	}
	defer root.Close()
	give := func(name string) error {
		info, err := root.Lstat(name)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			return err
		}
		if stat := info.Sys().(*syscall.Stat_t); stat.Uid != 0 || !info.IsDir() && stat.Nlink > 1 {
			return nil // a hard link may be any file of root's
		}
		return root.Lchown(name, uid, gid)
	}
	err = fs.WalkDir(root.FS(), ".", func(name string, e fs.DirEntry, err error) error {
		switch {
		case err != nil || name == "." || name == identityName:
			return err
		case name != e.Name() || !BelongsToVolume(e):
			return give(name)
		case e.IsDir():
			return fs.SkipDir
		}
		return nil
	})
	if err != nil {
		return err
	}
	return give(identityName)
}

// preparedNames are the entries that may be put into a data directory before the node's first start.
var preparedNames = []string{CertsFolder, SettingsFile}

// findForeignFile returns an error if a directory without an identity holds more than a new volume, its preparation or
// an interrupted first start leaves there.
func (d *Dir) findForeignFile() error {
	entries, err := os.ReadDir(d.Path)
	if err != nil {
		return d.readError(err)
	}
	for _, e := range entries {
		if name := e.Name(); name != lockName && name != identityName+newSuffix && name != identityName+copySuffix && !BelongsToVolume(e) && !slices.Contains(preparedNames, name) {
			if d.hasCopy(identityName) {
				return d.missingFileError(identityName)
			}
			return d.Errorf("holds %q but no file %q, so it is not an estorajed data directory: give an empty directory", name, identityName)
		}
	}
	return nil
}

// BelongsToVolume reports whether file systems, storage servers or desktops put such an entry into a new volume. Most
// use hidden folders, such as .snapshot, .zfs and .Trash-1000.
func BelongsToVolume(e fs.DirEntry) bool {
	return e.IsDir() && strings.HasPrefix(e.Name(), ".") || slices.Contains([]string{
		"lost+found", "aquota.user", "aquota.group", ".snapshot", "~snapshot", "#snapshot", "#recycle", "@eaDir", "@Recycle",
		"@Recently-Snapshot", "$RECYCLE.BIN", "System Volume Information", ".DS_Store", ".metadata_never_index", ".keep", ".gitkeep",
	}, e.Name())
}
