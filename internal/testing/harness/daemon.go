// Package harness runs the daemon as users do: as a real process on real sockets and a real disk. Tests can kill or
// freeze it, cut its power, or fill its disk.
//
// A Daemon is one such process, which can be restarted. A Cluster is several Daemons, and a Balancer is Caddy in front
// of a Cluster. The acceptance tests, the bench, `make cluster` and `make chaos` use these types.
//
// Clients check the product's guarantees in two ways. First, if a key has a single writer, that writer keeps a ledger
// of acknowledged writes (see [KeyLedger]). After a crash, a read of the key must return the last acknowledged write or
// the one that was in flight. This check is cheap, because it needs no search for a valid order of operations. It finds
// every lost write, every torn value, and every key that reappears after a delete. A LedgerClient keeps such ledgers,
// and continues after failed requests.
//
// Second, several clients read and write the same keys (see [HistoryClient]). A Recorder collects their requests and
// answers, and the porcupine library checks that this history is linearizable.
//
// A [VerdictChecker] checks that a node's status tells the truth about which keys can be served.
package harness

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/estorajed/estorajed/internal/testing/freeport"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// Host is the address that a daemon under test listens on, unless it is part of a cluster.
const Host = "127.0.0.1"

// Build compiles the daemon into dir and returns the path of the binary. It must be called from within the module.
func Build(dir string, flags ...string) (string, error) {
	binary := filepath.Join(dir, "estorajed")
	args := append([]string{"build", "-o", binary}, flags...)
	build := exec.Command("go", append(args, "github.com/estorajed/estorajed/cmd/estorajed")...)
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the daemon: %w\n%s", err, out)
	}
	return binary, nil
}

// A Daemon is one estorajed process under test. It keeps its data directory, ports and log across restarts. Its methods
// are not safe for concurrent use, except URL, Address, Log and Ready.
type Daemon struct {
	Process
	Binary   string
	DataPath string
	Host     string   // the address that it listens on
	Ports    Ports    // constant after New
	Flags    []string // in addition to the flags for the data directory, the host and the ports
	Scheme   string   // https, or "" for http
	Wrap     []string // a command prefix, such as prlimit or strace -D; it must exec the daemon
}

// New configures a daemon with its data directory in dir/data and its log in dir/log, but does not start it.
func New(binary, dir string, flags ...string) (*Daemon, error) {
	ports, err := FreePorts()
	if err != nil {
		return nil, err
	}
	return &Daemon{
		Process:  Process{LogPath: filepath.Join(dir, "log")},
		Binary:   binary,
		DataPath: filepath.Join(dir, "data"),
		Host:     Host,
		Ports:    ports,
		Flags:    flags,
	}, nil
}

// Args is the command line of the daemon.
func (d *Daemon) Args() []string {
	args := append([]string{}, d.Wrap...)
	args = append(
		args, d.Binary, "-dataPath", d.DataPath, "-host", d.Host,
		"-port", strconv.Itoa(d.Ports.API), "-peer-port", strconv.Itoa(d.Ports.Peer),
		"-etcd-client-port", strconv.Itoa(d.Ports.EtcdClient), "-etcd-peer-port", strconv.Itoa(d.Ports.EtcdPeer),
	)
	return append(args, d.Flags...)
}

// Sudo runs a command as root on the daemon's machine would: with its data directory, and no token. It returns the
// standard output without its last line end, and the standard error. The error includes the latter.
func (d *Daemon) Sudo(ctx context.Context, args ...string) (stdout, stderr string, err error) {
	var notes strings.Builder
	cmd := exec.CommandContext(ctx, d.Binary, append(args, "-dataPath", d.DataPath, "-host", d.Host, "-port", strconv.Itoa(d.Ports.API))...)
	if cmd.Stderr = &notes; d.Scheme == "https" {
		cmd.Args = append(cmd.Args, "-certs", filepath.Join(d.DataPath, "certs"))
	}
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("estorajed %s: %w: %s", strings.Join(args, " "), err, &notes)
	}
	return strings.TrimSuffix(string(out), "\n"), notes.String(), err
}

// Launch starts the process without waiting for it to become ready.
func (d *Daemon) Launch() error { return d.launch(d.Args()) }

// Start launches the process and waits until it is ready. If that fails, the error includes the tail of the log.
func (d *Daemon) Start(ctx context.Context) error {
	if err := d.Launch(); err != nil {
		return err
	}
	return d.AwaitReady(ctx)
}

// AwaitReady waits until the launched process is ready. If the process exits or ctx ends first, the error includes the
// tail of the log.
func (d *Daemon) AwaitReady(ctx context.Context) error {
	ctx, cancel := d.cancelOnExit(ctx)
	defer cancel()
	if err := d.Ready(ctx); err != nil {
		return fmt.Errorf("the daemon is not ready: %w (%w)\n%s", context.Cause(ctx), err, d.LogTail())
	}
	return nil
}

// Ready waits until /_ready returns 200, or ctx ends.
func (d *Daemon) Ready(ctx context.Context) error {
	return poll.Await(ctx, func() error { return checkHealth(ctx, d.URL("_ready")) })
}

// URL returns the daemon's URL for the given path. It does not escape the path.
func (d *Daemon) URL(path string) string {
	return cmp.Or(d.Scheme, "http") + "://" + d.Address() + "/" + path
}

// Address is where the daemon serves its API: host:port.
func (d *Daemon) Address() string { return net.JoinHostPort(d.Host, strconv.Itoa(d.Ports.API)) }

// Ports holds the ports that one daemon listens on.
type Ports struct {
	API, Peer, EtcdClient, EtcdPeer int
}

// FreePorts finds four ports that are free on each of the hosts. The default host is the constant Host.
func FreePorts(hosts ...string) (Ports, error) {
	if len(hosts) == 0 {
		hosts = []string{Host}
	}
	ports, err := freeport.Free(4, hosts...)
	if err != nil {
		return Ports{}, err
	}
	return Ports{ports[0], ports[1], ports[2], ports[3]}, nil
}
