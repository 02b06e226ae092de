package key

import "strings"

// Clients cannot name a key that begins with an underscore, but every release stores and repairs it. An earlier version
// of a key is such a hidden key: _old/, the key, a zero byte, and the version's ID. So versions sort as their keys do.
const (
	HiddenPrefix    = "_"
	versionsPrefix  = HiddenPrefix + "old/"
	VersionIDLength = 24
	// MaxVersioned is the maximum length of a key whose earlier versions can be named.
	MaxVersioned = Max - len(versionsPrefix) - 1 - VersionIDLength
)

// IsHidden reports whether k is the daemon's own.
func (k Key) IsHidden() bool { return strings.HasPrefix(string(k), HiddenPrefix) }

// VersionsOf returns the prefix of the earlier versions of all keys with a prefix.
func VersionsOf(prefix string) string { return versionsPrefix + prefix }

// Version returns the hidden key of an earlier version of k. With an empty ID, it returns the prefix of them all.
func (k Key) Version(id string) Key { return versionsPrefix + k + "\x00" + Key(id) }

// Owner undoes Version. For any other key, it returns that key and an empty ID.
func (k Key) Owner() (owner Key, id string) {
	rest, found := strings.CutPrefix(string(k), versionsPrefix)
	end := len(rest) - VersionIDLength - 1
	if !found || end < 1 || rest[end] != 0 {
		return k, ""
	}
	return Key(rest[:end]), rest[end+1:]
}
