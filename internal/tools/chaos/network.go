package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// A campaign (one run of this tool) is isolated in Linux namespaces. This program starts itself again as the first
// process of a new PID namespace, with its own network and mounts. When that process exits for any reason, the kernel
// removes all interfaces, firewall rules, mounts and processes in the namespaces.

// childArg0 is passed to the child process as os.Args[0], to tell it that it is inside the namespaces.
const childArg0 = "chaos-inside"

// runInNamespaces runs this program in namespaces of its own, with the given arguments, and returns its exit code.
func runInNamespaces(args []string) (int, error) {
	child := exec.Command("/proc/self/exe")
	child.Args = append([]string{childArg0}, args...)
	child.Stdout, child.Stderr = os.Stdout, os.Stderr
	child.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWNS | unix.CLONE_NEWPID,
		Pdeathsig:  syscall.SIGKILL,
		Setpgid:    true, // keep Ctrl-C from reaching the child directly; signals are forwarded below
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(signals)
	if err := child.Start(); err != nil {
		return 0, fmt.Errorf("create the campaign's namespaces (this needs root): %w", err)
	}
	exited := make(chan struct{})
	go func() {
		select {
		case <-signals:
			_ = child.Process.Signal(syscall.SIGTERM) // the child may have exited already
		case <-exited:
			return
		}
		select {
		case <-signals: // the second signal kills at once
			_ = child.Process.Kill()
		case <-exited:
		}
	}()
	err := child.Wait()
	close(exited)
	if exit := (*exec.ExitError)(nil); err != nil && !errors.As(err, &exit) {
		return 0, err
	}
	return child.ProcessState.ExitCode(), nil
}

// nodeIP returns the IP address of node i, counting from 0.
func nodeIP(i int) string { return fmt.Sprintf("10.0.0.%d", i+1) }

// hostName returns the host name of node i.
func hostName(i int) string { return fmt.Sprintf("h%d", i+1) }

// mountHostsFile makes the nodes' host names resolvable, in the campaign's namespaces only.
func mountHostsFile(nodes int) error {
	var lines strings.Builder
	lines.WriteString("127.0.0.1 localhost\n")
	for i := range nodes {
		lines.WriteString(nodeIP(i) + " " + hostName(i) + "\n")
	}
	const hostsPath = "/run/hosts"
	if err := os.WriteFile(hostsPath, []byte(lines.String()), 0o644); err != nil {
		return err
	}
	if err := unix.Mount(hostsPath, "/etc/hosts", "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("mount /etc/hosts: %w", err)
	}
	return nil
}

// bridgeAddr is the address from which the clients and the load balancer reach the nodes.
const bridgeAddr = "10.0.0.254/24"

// networkNamespace returns the name of a node's network namespace.
func networkNamespace(i int) string { return fmt.Sprintf("n%d", i+1) }

// makeNetwork makes the network: a namespace for each node, all joined by one bridge. Each namespace has an nftables
// set named "deaf", which is empty at first. Packets from the addresses in this set are counted and dropped. From
// those in the set "narrow", only large packets are dropped.
func makeNetwork(nodes int) error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("keep mounts private: %w", err)
	}
	if err := unix.Mount("proc", "/proc", "proc", 0, ""); err != nil {
		return fmt.Errorf("mount /proc: %w", err)
	}
	if err := unix.Mount("tmpfs", "/run", "tmpfs", 0, ""); err != nil {
		return fmt.Errorf("mount /run: %w", err)
	}
	if err := mountHostsFile(nodes); err != nil {
		return err
	}
	lines := []string{
		"ip link set lo up",
		"ip link add nodes type bridge",
		"ip address add " + bridgeAddr + " dev nodes",
		"ip link set nodes up",
	}
	for i := range nodes {
		ns := networkNamespace(i)
		lines = append(
			lines,
			"ip netns add "+ns,
			"ip link add "+ns+" type veth peer name eth0 netns "+ns,
			"ip link set "+ns+" master nodes up",
			"ip -n "+ns+" address add "+nodeIP(i)+"/24 dev eth0",
			"ip -n "+ns+" link set eth0 up",
			"ip -n "+ns+" link set lo up",
		)
	}
	if err := runLines(lines...); err != nil {
		return err
	}
	for i := range nodes {
		err := runNft(i, `table ip chaos {
	set deaf { type ipv4_addr; counter; }
	set narrow { type ipv4_addr; }
	chain heard { type filter hook input priority 0; ip saddr @deaf drop; ip saddr @narrow meta length > 1300 drop; }
}`)
		if err != nil {
			return err
		}
	}
	return nil
}

// nsenterPrefix returns the command prefix that runs a program in the network namespace of node i.
func nsenterPrefix(i int) []string {
	return []string{"nsenter", "--net=/run/netns/" + networkNamespace(i)}
}

// runNft passes a command to nft in the network namespace of node i.
func runNft(i int, command string) error {
	return runCommand(append(nsenterPrefix(i), "nft", command)...)
}

// cutLink drops the packets that node 'from' sends to node 'to'. Packets in the other direction still arrive.
func cutLink(from, to int) error { return runNft(to, "add element ip chaos deaf { "+nodeIP(from)+" }") }

// restoreLinks undoes cutLink: node i receives packets from all nodes again.
func restoreLinks(i int) error { return runNft(i, "flush set ip chaos deaf") }

// runCommand runs an external command. If the command fails, the error includes its output.
func runCommand(args ...string) error {
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, out)
	}
	return nil
}

// checkPrerequisites returns an error if the process is not root or a required program is missing.
func checkPrerequisites(ctx context.Context) error {
	if os.Geteuid() != 0 {
		return errors.New("the campaign needs root for namespaces, mounts and ptrace")
	}
	for _, name := range []string{"ip", "tc", "nft", "nsenter", "mount", "mkfs.ext4", "strace", "go"} {
		if _, err := exec.LookPath(name); err != nil {
			return fmt.Errorf("%w: install Go and the Debian packages iproute2, nftables, util-linux, mount, e2fsprogs and strace", err)
		}
	}
	return ctx.Err()
}

// leakedProcesses lists the other processes in this PID namespace, except zombies.
func leakedProcesses() (list []string, err error) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err != nil || pid == os.Getpid() {
			continue
		}
		stat, err := os.ReadFile("/proc/" + e.Name() + "/stat")
		if _, state, _ := strings.Cut(string(stat), ") "); err == nil && !strings.HasPrefix(state, "Z") {
			list = append(list, string(stat[:min(len(stat), 60)]))
		}
	}
	return list, nil
}
