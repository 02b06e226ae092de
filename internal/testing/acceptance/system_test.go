//go:build system

package acceptance

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

// The tests behind the tag 'system' take minutes, or need root for mounts and ptrace. They need the Debian packages
// e2fsprogs, iproute2, nftables, strace and util-linux.

func needRoot(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Fatal("system tests need root")
	}
}

// mustRun runs a command line that must succeed.
func mustRun(t testing.TB, args ...string) {
	t.Helper()
	if err := harness.RunTool(args...); err != nil {
		t.Fatal(err)
	}
}

// mountTmpfs returns a folder on a tmpfs of its own, which is unmounted when t ends.
func mountTmpfs(t *testing.T, options string) string {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, options); err != nil {
		t.Fatalf("mount a tmpfs with %s: %v", options, err)
	}
	t.Cleanup(func() { unmount(t, dir) })
	return dir
}

// unmount unmounts a file system. It falls back to a lazy unmount, because a killed process may briefly keep the file
// system busy.
func unmount(t testing.TB, dir string) {
	t.Helper()
	if err := unix.Unmount(dir, 0); err != nil && !errors.Is(err, unix.EINVAL) { // EINVAL: it is no longer mounted
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Errorf("unmount %s: %v", dir, err)
		}
		t.Logf("unmount %s: %v; detached it", dir, err)
	}
}
