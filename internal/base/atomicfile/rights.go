package atomicfile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	posixACL = "system.posix_acl_access"
	nfsACL   = "system.nfs4_acl"

	attributeBytesMax = 64 << 10 // Linux's limit for one extended attribute, and for the list of their names
)

// CopyRights gives f the owner, group, extended attributes, ACL and mode of the file at path. f must be private, and
// then no step lets in anybody whom that file keeps out. Call it after the last write, which may clear the setuid bit.
func CopyRights(f *os.File, path string) error {
	var old unix.Stat_t
	if err := unix.Stat(path, &old); err != nil {
		return err
	}
	if err := copyOwner(f, &old); err != nil {
		return err
	}
	if err := copyLabels(f, path); err != nil {
		return err
	}
	return copyPermissions(f, path, &old)
}

func copyOwner(f *os.File, old *unix.Stat_t) error {
	var made unix.Stat_t
	if unix.Fstat(int(f.Fd()), &made) == nil && made.Uid == old.Uid && made.Gid == old.Gid {
		return nil // the service's sandbox forbids chown, even one that changes nothing
	}
	return f.Chown(int(old.Uid), int(old.Gid))
}

// copyLabels copies the extended attributes, except for ACLs and those that the kernel ties to the old contents.
func copyLabels(f *os.File, path string) error {
	names, err := attributeNames(path)
	for _, name := range names {
		if !slices.Contains([]string{posixACL, nfsACL, "security.ima", "security.evm", "security.capability"}, name) {
			err = cmp.Or(err, copyAttribute(f, path, name))
		}
	}
	return err
}

// copyPermissions sets the ACL before the mode. With an ACL, the mode's group bits are only a mask: see acl(5).
func copyPermissions(f *os.File, path string, old *unix.Stat_t) error {
	fd := int(f.Fd())
	names, err := attributeNames(path)
	if _, absent := unix.Fgetxattr(fd, posixACL, nil); absent == nil { // inherited from the folder
		err = cmp.Or(err, unix.Fremovexattr(fd, posixACL))
	}
	for _, name := range names {
		if name == posixACL || name == nfsACL {
			err = cmp.Or(err, copyAttribute(f, path, name))
		}
	}
	var made unix.Stat_t
	if err = cmp.Or(err, unix.Fstat(fd, &made)); err != nil || made.Mode == old.Mode { // some file systems refuse any chmod
		return err
	}
	return unix.Fchmod(fd, uint32(old.Mode)&0o7777)
}

func attributeNames(path string) ([]string, error) {
	list := make([]byte, attributeBytesMax)
	n, err := unix.Listxattr(path, list)
	if errors.Is(err, errors.ErrUnsupported) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("list the attributes of %s: %w", path, err)
	}
	return strings.FieldsFunc(string(list[:n]), func(r rune) bool { return r == 0 }), nil
}

func copyAttribute(f *os.File, path, name string) error {
	want, has := make([]byte, attributeBytesMax), make([]byte, attributeBytesMax)
	n, err := unix.Getxattr(path, name, want)
	// Setting a label may need a privilege, even if that changes nothing.
	if m, absent := unix.Fgetxattr(int(f.Fd()), name, has); err == nil && (absent != nil || !bytes.Equal(has[:m], want[:n])) {
		err = unix.Fsetxattr(int(f.Fd()), name, want[:n], 0)
	}
	if err != nil {
		return fmt.Errorf("keep %s of %s: %w", name, path, err)
	}
	return nil
}
