//go:build !linux || portable

package daemon

import "os"

// Executable returns the path from which this program was started. After an upgrade, the new build is there.
func Executable() string {
	path, err := os.Executable()
	if err != nil {
		return os.Args[0]
	}
	return path
}
