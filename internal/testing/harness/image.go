package harness

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"time"

	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// The ioctl EXT4_IOC_SHUTDOWN shuts down a mounted ext4 file system immediately. With the flag noLogFlush, it does not
// flush the journal. What was not synced is lost, as in a power cut (fs/ext4/ioctl.c).
const (
	ext4Shutdown = 0x8004587d
	noLogFlush   = 2
)

// An Image is an ext4 file system in a file. Tests use it to simulate power cuts. It needs root, and Debian's e2fsprogs
// and util-linux.
type Image struct {
	File string
	Dir  string // where it is mounted
}

// Create creates a sparse file with an empty file system of the given size, and the folder to mount it on.
func (i Image) Create(size int64) error {
	if err := os.MkdirAll(i.Dir, 0o700); err != nil {
		return err
	}
	f, err := os.Create(i.File)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := f.Truncate(size); err != nil {
		return err
	}
	return RunTool("mkfs.ext4", "-q", "-F", i.File)
}

// Mount mounts the file system on Dir.
func (i Image) Mount() error { return RunTool("mount", "-o", "loop", i.File, i.Dir) }

// busyTimeout bounds the wait for a file system to be released.
const busyTimeout = 10 * time.Second

// Unmount unmounts the file system. No process may keep a file open there.
//
// A child of this process holds a copy of every open file until its exec. So a file that was just closed can keep the
// file system busy for a moment, and Unmount waits for that.
func (i Image) Unmount() error {
	ctx, cancel := context.WithTimeout(context.Background(), busyTimeout)
	defer cancel()
	if err := poll.Await(ctx, func() error { return unix.Unmount(i.Dir, 0) }); err != nil {
		return fmt.Errorf("unmount %s: %w", i.Dir, err)
	}
	return nil
}

// CutPower stops the file system at once, as a power cut does.
func (i Image) CutPower() error {
	f, err := os.Open(i.Dir)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := unix.IoctlSetPointerInt(int(f.Fd()), ext4Shutdown, noLogFlush); err != nil {
		return fmt.Errorf("cut the power of %s: %w", i.Dir, err)
	}
	return nil
}

// RunTool runs a command. If the command fails, the error includes its output.
func RunTool(args ...string) error {
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%v: %w\n%s", args, err, out)
	}
	return nil
}
