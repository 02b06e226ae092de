package datadir

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// TokenFile is the file with the running node's own token, for commands on its machine. Each start makes a new token.
// So whoever listens on the port of a stopped node gains nothing by receiving the old one.
const TokenFile = "node.token"

// SaveToken stores the node's token, with the addresses at which it is valid. Errors: *Error.
func (d *Dir) SaveToken(addresses []string, token string) error {
	return d.writeError(overwrite(filepath.Join(d.Path, TokenFile), []byte(token+"\n"+strings.Join(addresses, " ")+"\n")))
}

// ReadToken returns the token of the node in a data directory, if that node serves at address and the caller may read
// its files. Otherwise it returns "".
func ReadToken(path, address string) string {
	text, _ := os.ReadFile(filepath.Join(path, TokenFile))
	if fields := strings.Fields(string(text)); len(fields) > 1 && slices.Contains(fields[1:], address) {
		return fields[0]
	}
	return ""
}

// Peek reads a small file without the directory's lock, and repairs nothing. It returns nil if it cannot.
func Peek[T any](path, name string) (v *T) {
	text, _ := os.ReadFile(filepath.Join(path, name))
	_ = decode(text, &v)
	return v
}

// PeekIdentity is Peek for the identity.
func PeekIdentity(path string) *Identity { return Peek[Identity](path, identityName) }
