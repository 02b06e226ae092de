package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

// imageBytes is the size of a node's disk. The image file is sparse.
const imageBytes = 2 << 30

// A member is a node with its disk, its network and its clock.
type member struct {
	*harness.Daemon
	access
	client    harness.Client
	disk      harness.Image
	index     int    // position among the nodes, counting from 0
	skewPath  string // path of the file that holds the node's clock skew, in seconds
	logOffset int64  // how many bytes of its log were checked
}

// newMembers configures n nodes and creates their disks under dir. It does not start the nodes.
func newMembers(binary, dir string, n int, a access) ([]*member, error) {
	var hosts []string
	for i := range n {
		hosts = append(hosts, hostName(i))
	}
	ports := harness.Ports{API: 8000, Peer: 9000, EtcdClient: 2379, EtcdPeer: 2380}
	// A scrub checks all of a node's files. It repeats every minute here, so that scrubs and repairs overlap with every
	// fault.
	cluster := harness.NewClusterAt(hosts, ports, binary, dir, "-log-format=json", "-drain-delay=1s", "-scrub-period=1m", "-partitions=128")
	var members []*member
	for i, d := range cluster.Nodes {
		name := harness.NodeName(i)
		m := &member{
			Daemon: d, access: a, index: i, skewPath: filepath.Join(dir, name+".clock"),
			disk: harness.Image{File: filepath.Join(dir, name+".ext4"), Dir: filepath.Join(dir, name)},
		}
		if err := errors.Join(m.disk.Create(imageBytes), m.disk.Mount(), m.setSkew(0)); err != nil {
			return nil, err
		}
		m.client = harness.NewClient(m, 1)
		d.DataPath = filepath.Join(m.disk.Dir, "data")
		d.Wrap = nsenterPrefix(i)
		d.Env = []string{clockEnv + "=" + m.skewPath}
		members = append(members, m)
	}
	return members, nil
}

func (m *member) String() string { return harness.NodeName(m.index) }

// setSkew sets the offset of the node's clock from real time. It also works while the node runs.
func (m *member) setSkew(offset time.Duration) error {
	temp := m.skewPath + ".new"
	if err := os.WriteFile(temp, []byte(strconv.Itoa(int(offset/time.Second))), 0o600); err != nil {
		return err
	}
	return os.Rename(temp, m.skewPath)
}

// siblingPath returns the path of a file or folder next to the node's data directory.
func (m *member) siblingPath(name string) string { return filepath.Join(m.disk.Dir, name) }

// fillDisk uses up all free space on the node's disk.
func (m *member) fillDisk() error {
	f, err := os.OpenFile(m.siblingPath("ballast"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	offset := int64(0)
	for size := int64(imageBytes); size >= 4<<10; {
		err := unix.Fallocate(int(f.Fd()), 0, offset, size)
		switch {
		case err == nil:
			offset += size
		case errors.Is(err, unix.ENOSPC):
			size /= 2
		default:
			return fmt.Errorf("fill the disk of %s: %w", m, err)
		}
	}
	return nil
}

// freeSpace frees the space that member.fillDisk took.
func (m *member) freeSpace() error { return os.Remove(m.siblingPath("ballast")) }

// cutPower cuts the node's power. Unsynced data is lost, and nothing that the node was about to send gets out.
func (m *member) cutPower(ctx context.Context) error {
	if err := m.Freeze(ctx); err != nil {
		return fmt.Errorf("freeze %s: %w", m, err)
	}
	if err := m.disk.CutPower(); err != nil {
		return err
	}
	m.Kill()
	return m.disk.Unmount()
}

// Exit codes of a daemon.
const (
	exitBadDataDir = 2 // the node refuses to use its data directory
	exitRemoved    = 3 // the node was removed from its cluster
)

// runSubcommand runs "estorajed <subcommand> <node name>", for example to drain or remove the node.
func (m *member) runSubcommand(ctx context.Context, subcommand string) error {
	return m.runCLI(ctx, subcommand, m.String())
}

// runCLI runs "estorajed <words>" on the node's machine.
func (m *member) runCLI(ctx context.Context, words ...string) error {
	args := slices.Concat(nsenterPrefix(m.index), []string{"env", "ESTORAJED_TOKEN=" + m.Token(), m.Binary}, words)
	if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
		return violationf("%s: %w: %s", strings.Join(words, " "), err, out)
	}
	return nil
}

// join starts the node with -add, so that it joins as a new member with an empty data directory. Later starts omit the
// flag. With -add, the node would accept an empty directory, but the fault 'directory wiped' expects a refusal.
func (m *member) join() error { return m.launchWith("-add") }

// launchWith launches the node with a flag that later starts omit.
func (m *member) launchWith(flag string) error {
	flags := m.Flags
	defer func() { m.Flags = flags }()
	m.Flags = append(slices.Clone(flags), flag)
	return m.Launch()
}

// startWithTamperedDir starts the node with a data directory that was tampered with, and reports whether the node
// serves. A node that does not serve must exit with exitBadDataDir and a one-line reason. Otherwise the error is a
// [violation]. dirState describes the tampering, for error messages.
func (m *member) startWithTamperedDir(ctx context.Context, dirState string) (serves bool, err error) {
	logStart := len(m.Log())
	if err := m.Launch(); err != nil {
		return false, err
	}
	readyCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	ready := make(chan bool, 1)
	go func() { ready <- m.Ready(readyCtx) == nil }()
	select {
	case <-m.Ended():
	case serves = <-ready:
		if serves {
			return true, nil
		}
		m.Kill()
		return false, violationf("%s neither serves nor exits, although its data directory is %s:\n%s", m, dirState, m.LogTail())
	}
	code, err := m.Wait(ctx)
	if err != nil {
		return false, err
	}
	output := m.Log()[logStart:]
	lines := slices.Collect(strings.Lines(output))
	if n := len(lines); code != exitBadDataDir || n == 0 || !strings.HasPrefix(lines[n-1], "estorajed: ") {
		return false, violationf("the data directory of %s is %s; the node exited with code %d, want code %d and a one-line reason:\n%s", m, dirState, code, exitBadDataDir, output)
	}
	return false, nil
}

// A violation means that the product broke one of its guarantees. Other errors are failures of this tool.
type violation struct{ error }

func (v violation) Unwrap() error { return v.error }

func violationf(format string, args ...any) error { return violation{fmt.Errorf(format, args...)} }
