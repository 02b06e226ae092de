// Command bench measures estorajed (the daemon): three nodes against etcd, one node against file servers, and what
// single features cost. The compared systems take turns on one machine. The results are printed as Markdown, and the
// progress goes to standard error.
//
// Requests per second say little by themselves: machines differ, and a machine's speed varies from one minute to the
// next. So every round runs the systems one after the other under the same load. Each round yields the ratio of their
// rates, and the median ratio is reported. The "bare server" is net/http behind httprouter: GET calls os.ReadFile, and
// POST discards the body. It has no durability, checks or instrumentation, so it shows the highest rate that these
// libraries allow.
//
// The etcd cluster has three members and runs the etcd version that the daemon embeds. Each member is a separate
// process with default tuning, and receives its load from etcd's Go client.
//
// Besides rates, the bench measures what a request costs: processor time, allocations, bytes, syncs and round trips.
// Unlike rates, these costs carry over to other machines.
//
// The load generator is a process of its own on one core; the servers share another core. The generator and the other
// servers are subcommands of this binary: 'bench load', 'bench bare', 'bench files' and 'bench etcd'. Two more
// subcommands help: 'bench pin' pins a process to its core, and 'bench watch' collects the daemon's metrics and traces.
// 'bench links' and 'bench sink' run in the network namespaces of the part 'links'.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// run runs the subcommand that args names, or the benchmarks if args names none.
func run(ctx context.Context, args []string) error {
	subcommands := map[string]func([]string) error{"pin": pin, "load": runGenerator, "bare": serveBare, "files": serveFiles, "etcd": serveEtcd, "watch": watch, "links": runLinks, "sink": serveSink}
	if len(args) > 0 {
		if subcommand, ok := subcommands[args[0]]; ok {
			return subcommand(args[1:])
		}
	}
	b, err := parseFlags(args)
	if err != nil {
		return err
	}
	return b.run(ctx)
}

// The cores that the processes are pinned to.
const (
	generatorCore = 0
	serverCore    = 1
)

// A bench holds the settings for one run of the command. A run consists of parts, each a separate benchmark.
type bench struct {
	rows              string   // selects rows of the cluster benchmark
	only              []string // parts to run; empty means all
	rounds            int
	repetitions       int           // how often the slow parts repeat their whole measurement
	duration          time.Duration // duration of one measurement
	conns             []int         // numbers of client connections to measure with
	manyKeysCount     int           // number of keys for the 'keys' and 'lists' benchmarks
	valueSize         int           // value size in bytes
	manyKeysValueSize int           // value size in bytes for the 'keys' benchmark
	waiters           int           // number of long polls for the 'waiters' benchmark
	steadyTime        time.Duration // length of the long run of the 'steady' benchmark
	steadyRate        int           // its requests a second; 0 means half of the limit
	expiryRate        int           // writes a second of the 'expiry' benchmark
	rebuildCases      []rebuildCase
	dir               string
	binary            string // path of the daemon
	baseline          string // path of another build of the daemon, for the 'baseline' benchmark
	secured           bool   // the 'baseline' benchmark has TLS and a token
	caddy             string // path of Caddy
	profilePath       string // if set, write a CPU profile to this path instead of running the parts
	selfPath          string
}

// parts returns all parts, in the order in which they run.
func parts() []part {
	return []part{
		{"syncs", "Syncs per acknowledged write", (*bench).measureSyncs},
		{"keys", "Many keys", (*bench).measureManyKeys},
		{"rebuild", "A node that has lost its disk", (*bench).measureRebuild},
		{"lists", "Lists and exports", (*bench).measureLists},
		{"expiry", "Keys that expire", (*bench).measureExpiry},
		{"quotas", "Quotas and eviction", (*bench).measureQuotas},
		{"steady", "A mixed load at a fixed rate", (*bench).measureSteady},
		{"waiters", "Clients that wait for changes", (*bench).measureWaiters},
		{"moves", "A node that joins, and one that leaves", (*bench).measureMoves},
		{"overload", "Overload: ten times the optimal number of clients, and more", (*bench).measureOverloads},
		{"telemetry", "What telemetry costs", (*bench).measureTelemetry},
		{"tls", "What TLS and a token cost", (*bench).measureTLS},
		{"policy", "What many tokens and rules cost", (*bench).measurePolicy},
		{"links", "Links with delay", (*bench).measureLinks},
		{"baseline", "Reads and writes against another build", (*bench).measureAgainstBaseline},
		{"files", "One node against file servers", (*bench).measureAgainstFileServers},
		{"cluster", "Three nodes against three members of etcd", (*bench).measureCluster},
	}
}

type part struct {
	name, title string
	run         func(*bench, context.Context) error
}

func parseFlags(args []string) (*bench, error) {
	b := &bench{}
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	only := flags.String("only", "", "comma-separated benchmarks to run: syncs, keys, rebuild, lists, expiry, quotas, steady, waiters, moves, overload, telemetry, tls, policy, links, baseline, files, cluster (default all)")
	conns := flags.String("conns", "1,32,128", "comma-separated connection counts to measure")
	rebuild := flags.String("rebuild", "", "comma-separated cases of the 'rebuild' benchmark: few, small, large, load, load-large, away, many; small=20000 also sets the number of keys (default all)")
	flags.StringVar(&b.rows, "rows", "", "measure only those rows of the 'cluster' or 'links' benchmark whose name has this text, such as hot, or one of several, such as 'hot|new' (default all)")
	flags.IntVar(&b.rounds, "rounds", 5, "number of rounds; the median is reported")
	flags.IntVar(&b.repetitions, "repeat", 3, "number of repetitions of the 'cluster' and 'telemetry' benchmarks, in place of -rounds")
	flags.DurationVar(&b.duration, "length", 2*time.Second, "duration of one measurement")
	flags.IntVar(&b.manyKeysCount, "keys", 1_000_000, "number of keys for the 'keys' benchmark")
	flags.IntVar(&b.waiters, "waiters", 10_000, "number of long polls for the 'waiters' benchmark")
	flags.DurationVar(&b.steadyTime, "steady-time", time.Hour, "length of the long run of the 'steady' benchmark; 0 only finds the limit")
	flags.IntVar(&b.steadyRate, "steady-rate", 0, "requests a second of that run (default: find the limit, and take half)")
	flags.IntVar(&b.expiryRate, "expiry-rate", 1000, "expiring keys a second that the 'expiry' benchmark writes")
	flags.IntVar(&b.valueSize, "value", 1<<10, "value size in bytes")
	flags.IntVar(&b.manyKeysValueSize, "key-value", 100, "value size in bytes for the 'keys' and 'lists' benchmarks")
	flags.StringVar(&b.dir, "dir", os.TempDir(), "folder for the data; it determines which disk is measured")
	flags.StringVar(&b.profilePath, "profile", "", "skip the benchmarks, profile three nodes under load, and write the CPU profile to this file")
	flags.StringVar(&b.binary, "binary", "", "path of the daemon's binary (default: build it)")
	flags.StringVar(&b.baseline, "baseline", "", "path of another build of the daemon, for the 'baseline' benchmark")
	flags.BoolVar(&b.secured, "secured", false, "run the 'baseline' benchmark with TLS and a token; the other build must be 0.5 or later")
	flags.StringVar(&b.caddy, "caddy", "bin/caddy", "path of Caddy, for the 'cluster' benchmark")
	if err := flags.Parse(args); err != nil {
		return nil, err
	}
	for text := range strings.SplitSeq(*conns, ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 {
			return nil, fmt.Errorf("-conns %s: want comma-separated positive numbers", *conns)
		}
		b.conns = append(b.conns, n)
	}
	if *only != "" {
		b.only = strings.Split(*only, ",")
	}
	for _, name := range b.only {
		if !slices.ContainsFunc(parts(), func(p part) bool { return p.name == name }) {
			return nil, fmt.Errorf("-only %s: unknown benchmark %q", *only, name)
		}
	}
	if b.rounds < 1 || b.repetitions < 1 || b.duration <= 0 || b.manyKeysCount < 1 || b.waiters < 1 || b.expiryRate < 1 {
		return nil, errors.New("-rounds, -repeat, -length, -keys, -waiters and -expiry-rate must be positive")
	}
	var err error
	b.rebuildCases, err = parseRebuildCases(*rebuild)
	return b, err
}

// run runs the chosen parts in a temporary folder, which is removed at the end.
func (b *bench) run(ctx context.Context) (err error) {
	if b.selfPath, err = os.Executable(); err != nil {
		return err
	}
	if b.dir, err = os.MkdirTemp(b.dir, "estorajed-bench-"); err != nil {
		return err
	}
	defer func() {
		progress("removing the data")
		err = errors.Join(err, os.RemoveAll(b.dir))
	}()
	if b.binary == "" {
		progress("building the daemon")
		var flags []string
		if b.profilePath != "" {
			flags = []string{"-tags=profile", "-trimpath", "-pgo=off"} // the profile must not depend on the last one
		}
		if b.binary, err = harness.Build(b.dir, flags...); err != nil {
			return err
		}
	}
	if b.profilePath != "" {
		return b.recordProfile(ctx)
	}
	fmt.Println(b.describeSetup())
	for _, p := range parts() {
		if len(b.only) > 0 && !slices.Contains(b.only, p.name) {
			continue
		}
		fmt.Printf("\n### %s\n\n", p.title)
		progress("part %s", p.name)
		if err := p.run(b, ctx); err != nil {
			return fmt.Errorf("benchmark %s: %w", p.name, err)
		}
	}
	return nil
}

// progress tells the user what the bench is doing. Standard output is kept for the results.
func progress(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%s %s\n", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

// describeSetup describes the machine and the parameters of the measurement.
func (b *bench) describeSetup() string {
	pinned := fmt.Sprintf("load generator pinned to core %d, servers to core %d", generatorCore, serverCore)
	if !canPin() {
		pinned = "load generator and servers share one core"
	}
	return fmt.Sprintf("%s, %s, %d cores of %s, data on %s; %s; median of %d interleaved rounds of %v, unless a part says otherwise; values of %d bytes.",
		time.Now().UTC().Format(time.DateOnly), runtime.Version(), runtime.NumCPU(), cpuModel(), fileSystemName(b.dir), pinned, b.rounds, b.duration, b.valueSize)
}

// makeFolder makes a new folder for one part's data.
func (b *bench) makeFolder(name string) (string, error) {
	dir := filepath.Join(b.dir, name)
	return dir, os.MkdirAll(dir, 0o700)
}
