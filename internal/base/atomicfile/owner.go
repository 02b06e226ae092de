package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// The packaged service's user and its folder of settings, which belongs to root.
const (
	serviceUser   = "estorajed"
	serviceFolder = "/etc/estorajed/"
)

// setAccess prepares f to become the file at path. Whoever could read the old file can read the new one, so a command
// run as root does not lock the service out. A new file gets the given mode.
func setAccess(f *os.File, path string, mode fs.FileMode) error {
	var old unix.Stat_t
	if unix.Stat(path, &old) != nil {
		if filepath.Base(path) != "ca.key" { // a node gets the CA's key only from security.InstallCA
			GiveToService(f.Name())
		}
		return f.Chmod(mode)
	}
	if err := copyOwner(f, &old); err != nil {
		return err
	}
	_ = copyLabels(f, path) // a node must renew its certificate even if it may not set a label
	if filepath.Ext(path) == ".key" {
		old.Mode &^= 0o007
	}
	return copyPermissions(f, path, &old)
}

// MakeFolder creates a private folder and its parents, unless they exist.
func MakeFolder(path string) error {
	err := os.Mkdir(path, 0o700)
	if parent := filepath.Dir(path); errors.Is(err, fs.ErrNotExist) && parent != path {
		if err = MakeFolder(parent); err == nil {
			err = os.Mkdir(path, 0o700)
		}
	}
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err == nil {
		GiveToService(path)
	}
	return err
}

// GiveToService gives what root has just created to the owner of its folder, or within serviceFolder to serviceUser.
// Some file systems have no owners, so a failure is no error.
func GiveToService(path string) {
	var folder unix.Stat_t
	if os.Geteuid() != 0 || unix.Stat(filepath.Dir(path), &folder) != nil {
		return
	}
	uid, gid := int(folder.Uid), int(folder.Gid)
	if absolute, _ := filepath.Abs(path); uid == 0 && strings.HasPrefix(absolute, serviceFolder) {
		if u, err := user.Lookup(serviceUser); err == nil {
			uid, _ = strconv.Atoi(u.Uid)
			gid, _ = strconv.Atoi(u.Gid)
		}
	}
	if uid != 0 && folder.Mode&0o002 == 0 { // the owner of a folder like /tmp has no claim to its files
		_ = os.Lchown(path, uid, gid)
	}
}
