package daemon

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/estorajed/estorajed/internal/base/textfile"

	"github.com/estorajed/estorajed/internal/node/config"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// An Owner is the user who owns a data directory that root works in. Root must leave no files there that this user's
// service cannot open. So the process becomes that user, or stays root and hands its files over at the end.
//
// The zero value means that the process is not root's, or that the directory is.
type Owner struct {
	name      string
	uid, gid  int
	groups    []int
	switched  bool   // the process runs as this user
	needsRoot string // why it does not
}

// becomeOwner makes a process of root continue as the owner of the data directory, unless the settings need root.
func becomeOwner(c config.Config) Owner {
	o := FindOwner(c.DataPath)
	if o.uid != 0 && o.needsRoot == "" {
		o.try(func() { o.needsRoot = findObstacle(c) })
		o.become()
	}
	return o
}

// FindOwner returns the owner of a data directory.
func FindOwner(dataPath string) (o Owner) {
	if os.Geteuid() != 0 {
		return Owner{}
	}
	if o.uid, o.gid = datadir.Owner(dataPath); o.uid == 0 {
		var folder syscall.Stat_t
		if syscall.Stat(dataPath, &folder) != nil || folder.Uid == 0 {
			return Owner{}
		}
		o.uid, o.gid, o.needsRoot = int(folder.Uid), int(folder.Gid), "the node's files belong to root"
	}
	o.name = strconv.Itoa(o.uid)
	if u, err := user.LookupId(o.name); err == nil {
		o.name = u.Username
		ids, _ := u.GroupIds() // a group may be what lets the service read its key
		for _, id := range ids {
			if group, err := strconv.Atoi(id); err == nil {
				o.groups = append(o.groups, group)
			}
		}
		if primary, err := strconv.Atoi(u.Gid); err == nil {
			o.gid = primary
		}
	}
	canEnter := false
	o.try(func() {
		_, err := os.Stat(dataPath + "/.")
		canEnter = err == nil
	})
	if !canEnter {
		return Owner{} // no service runs there as that user
	}
	return o
}

// try calls f with the user's permissions. It does nothing if a container forbids that.
func (o *Owner) try(f func()) {
	groups, _ := syscall.Getgroups()
	gid := os.Getegid()
	if syscall.Setgroups(o.groups) == nil && syscall.Setegid(o.gid) == nil && syscall.Seteuid(o.uid) == nil {
		f()
	}
	_, _, _ = syscall.Seteuid(0), syscall.Setegid(gid), syscall.Setgroups(groups) // the real user is still root
}

// become gives up root for good, unless root is needed.
func (o *Owner) become() {
	o.switched = o.uid != 0 && o.needsRoot == "" && syscall.Setgroups(o.groups) == nil && syscall.Setgid(o.gid) == nil && syscall.Setuid(o.uid) == nil
}

// findObstacle names a configured file or port that this process may not open, or returns "".
func findObstacle(c config.Config) string {
	files := []string{c.File, c.TokenFile, c.Secret} // a reload reads c.File again
	if c.Certificates != "" {
		files = append(files, filepath.Join(c.Certificates, "tls.key"), filepath.Join(c.Certificates, "tls.crt"), filepath.Join(c.Certificates, "ca.crt"))
	}
	for _, name := range files {
		if f, err := os.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0); err == nil {
			f.Close()
		} else if errors.Is(err, fs.ErrPermission) {
			return "the owner may not read " + textfile.Printable(name)
		}
	}
	for _, port := range []int{c.Port, c.PeerPort, c.AdminPort, c.EtcdClientPort, c.EtcdPeerPort} {
		if port == 0 || port > 1023 {
			continue
		}
		// Containers often let every user open these ports.
		if l, err := net.Listen("tcp", net.JoinHostPort(c.Bind, strconv.Itoa(port))); err == nil {
			l.Close()
		} else if errors.Is(err, fs.ErrPermission) {
			return fmt.Sprintf("the owner may not open port %d", port)
		}
	}
	return ""
}

// HandOver gives the owner what a process that stayed root has created. Only a process that could open the data
// directory may call it.
func (o *Owner) HandOver(dataPath string) error {
	if o.uid == 0 || o.switched {
		return nil
	}
	if err := datadir.GiveTo(dataPath, o.uid, o.gid); err != nil {
		return fmt.Errorf("give root's files in %s to the user %s: %w: run 'chown -R' on that folder", dataPath, o.name, err)
	}
	return nil
}

// explain names the switch in an error about permissions, which would otherwise puzzle root.
func (o *Owner) explain(err error) error {
	// Most errors of a start are sentences, and wrap no cause.
	if text := fmt.Sprint(err); o.switched && (strings.Contains(text, "permission") || strings.Contains(text, "not permitted") || strings.Contains(text, "may not read") || strings.Contains(text, "privileges")) {
		return fmt.Errorf("%w (started as root, this process runs as the user %s, who owns the data directory)", err, o.name)
	}
	return err
}
