package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// canPin reports whether the load generator and the servers can run on separate cores.
func canPin() bool { return runtime.NumCPU() > max(generatorCore, serverCore) }

// pinPrefix returns the command prefix that pins a program to the given core, or nil if there are too few cores.
func (b *bench) pinPrefix(core int) []string {
	if !canPin() {
		return nil
	}
	return []string{b.selfPath, "pin", strconv.Itoa(core)}
}

// pin pins this process to the core args[0] and then execs the command args[1:]. The new program inherits the CPU
// affinity of the thread that calls exec. A Go program pinned to one core would default to GOMAXPROCS=1. A system call
// that waits for the disk would then hold up all other goroutines for a while. To avoid this, pin sets GOMAXPROCS to
// the machine's number of cores.
func pin(args []string) error {
	if len(args) < 2 {
		return errors.New("usage: bench pin CORE COMMAND")
	}
	core, err := strconv.Atoi(args[0])
	if err != nil {
		return err
	}
	command, err := exec.LookPath(args[1])
	if err != nil {
		return err
	}
	runtime.LockOSThread()
	var set unix.CPUSet
	set.Set(core)
	if err := unix.SchedSetaffinity(0, &set); err != nil {
		return fmt.Errorf("pin to core %d: %w", core, err)
	}
	return syscall.Exec(command, args[1:], append(os.Environ(), "GOMAXPROCS="+strconv.Itoa(runtime.NumCPU())))
}

// cpuModel returns the name of the machine's processor.
func cpuModel() string {
	info, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return runtime.GOARCH
	}
	for line := range strings.Lines(string(info)) {
		if name, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return runtime.GOARCH
}

// fileSystemName names the file system that holds dir.
func fileSystemName(dir string) string {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return err.Error()
	}
	names := map[int64]string{unix.EXT4_SUPER_MAGIC: "ext4", unix.XFS_SUPER_MAGIC: "XFS", unix.BTRFS_SUPER_MAGIC: "btrfs", unix.TMPFS_MAGIC: "tmpfs", unix.OVERLAYFS_SUPER_MAGIC: "overlayfs"}
	if name, ok := names[int64(fs.Type)]; ok {
		return name
	}
	return fmt.Sprintf("a file system of type %#x", fs.Type)
}

// dropCaches asks the kernel to drop its page cache, and reports whether that succeeded.
func dropCaches() bool {
	unix.Sync()
	return os.WriteFile("/proc/sys/vm/drop_caches", []byte("3"), 0) == nil
}
