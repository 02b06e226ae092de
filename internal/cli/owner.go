package cli

import (
	"os"
	"os/user"
	"strconv"
	"syscall"

	"github.com/estorajed/estorajed/internal/datadir"
)

// becomeOwner makes a process of root continue as the user who owns the data directory. Root would leave files there
// that the service cannot open. It returns that user's name or number, or "" if the process stays as it is.
func becomeOwner(dataPath string) string {
	uid, gid := datadir.Owner(dataPath)
	if os.Geteuid() != 0 || uid == 0 || !canEnter(uid, dataPath) {
		return ""
	}
	name, groups := strconv.Itoa(uid), []int{}
	if u, err := user.LookupId(name); err == nil {
		name = u.Username
		ids, _ := u.GroupIds() // a group may be what lets the service read its key
		for _, id := range ids {
			if group, err := strconv.Atoi(id); err == nil {
				groups = append(groups, group)
			}
		}
		if primary, err := strconv.Atoi(u.Gid); err == nil {
			gid = primary
		}
	}
	if syscall.Setgroups(groups) != nil || syscall.Setgid(gid) != nil || syscall.Setuid(uid) != nil {
		return "" // a container may forbid it
	}
	return name
}

// canEnter reports whether the user can reach the folder. If not, no service runs there as that user.
func canEnter(uid int, folder string) bool {
	if syscall.Seteuid(uid) != nil {
		return false
	}
	_, err := os.Stat(folder + "/.")
	return syscall.Seteuid(0) == nil && err == nil
}
