// Command chaos implements `make chaos`. It runs a cluster of real processes in a private network. It injects every
// fault that the product promises to survive, and some that are worse.
//
// A run, called a campaign, is a series of steps generated from a random seed. In each step, clients write, read and
// delete keys at every node and through the load balancer, Caddy. A fault lasts for a few seconds, after which the
// cluster must become healthy again. Each step has its own keys, and Porcupine checks that their history is
// linearizable.
//
// In each step, other clients compete for a lock with leases. No two holders may overlap, fencing tokens must grow, and
// no key may end early. Long polls follow the lock, and streams follow the step's keys. They must hear the last states.
//
// Other keys last for the whole campaign, and are written once or rarely. At the end, these keys are read from every
// node and compared with the acknowledged writes. By then all damaged files must have been repaired, and every key file
// (a node's copy of one key) is verified.
//
// The cluster holds its tokens and rules, and they change all the time. No node may serve a revoked token after it has
// confirmed the revocation or was down, and none may ever serve without a token.
//
// Most steps inject faults that the product promises to tolerate, so the cluster must keep answering. The other steps,
// marked 'beyond' in the report, inject worse faults. During such a step the cluster may refuse requests, but must not
// give wrong answers.
//
// Throughout, each node's verdict in /_cluster_status is compared with what reads and writes at that node get.
// One fault fills all disks, and checks that the nodes tell of it, and that keys can still be listed and deleted.
//
// With -drills, the command measures how well /_overview tells of faults, and runs no campaign. Each drill draws one
// fault, or a harmless operation, and gets a fresh cluster. The figures are printed, and not asserted, because they
// depend on the machine. Only lost or wrong data, a node's panic, or a failure of this tool ends the drills early.
//
// The campaign needs root, because each node runs in a network namespace and keeps its data on a mounted ext4 image.
// The campaign itself also runs in private namespaces; see runInNamespaces.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/rotation"
)

const minNodes = 5 // the smallest cluster in which all scheduled faults are possible

func main() {
	runtime.LockOSThread() // Linux kills a child process when the thread that started it ends (Pdeathsig)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code, err := run(ctx, os.Args, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		code = 1
	}
	os.Exit(code)
}

// options are the values of the flags.
type options struct {
	seconds, nodes               int
	seed                         uint64
	part                         rotation.Part
	keep                         bool
	dir, only                    string
	daemon, caddy, caddyfilePath string

	drills              bool
	kinds               []drillKind
	count, drillSeconds int
}

func parseFlags(args []string) (o options, err error) {
	flags := flag.NewFlagSet("chaos", flag.ContinueOnError)
	flags.IntVar(&o.seconds, "seconds", 60, "keep starting new steps for this many seconds")
	flags.Uint64Var(&o.seed, "seed", 0, "random seed that determines the steps; 0 picks a seed at random")
	flags.Var(&o.part, "part", "run only a subset of the steps; for example, 2/3 runs every third step, starting with the second")
	flags.IntVar(&o.nodes, "nodes", minNodes, "number of nodes")
	flags.BoolVar(&o.keep, "keep", false, "keep the logs and disk images even if the campaign passes")
	flags.StringVar(&o.dir, "dir", "", "where to create the campaign's directory (default: the system's temporary directory)")
	flags.StringVar(&o.only, "only", "", "run only the steps whose name, as shown in the report, contains this text")
	flags.StringVar(&o.daemon, "daemon", "", "reuse the daemon binary that an earlier campaign built with clock skew support; -drills takes any binary (default: build a new one)")
	flags.StringVar(&o.caddy, "caddy", "bin/caddy", "Caddy's binary")
	flags.StringVar(&o.caddyfilePath, "caddyfile", "packaging/Caddyfile", "the balancer's configuration")
	flags.BoolVar(&o.drills, "drills", false, "measure the verdict of /_overview in drills, and run no campaign")
	flags.IntVar(&o.drillSeconds, "drill-seconds", 50, "length of a drill")
	flags.IntVar(&o.count, "count", 0, "run this many drills, regardless of -seconds")
	flags.Func("kinds", fmt.Sprint("run only these kinds of drill, separated by commas: ", drillKinds()), func(list string) error {
		for kind := range strings.SplitSeq(list, ",") {
			if !slices.Contains(drillKinds(), drillKind(kind)) {
				return fmt.Errorf("the kinds are %v", drillKinds())
			}
			o.kinds = append(o.kinds, drillKind(kind))
		}
		return nil
	})
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if flags.NArg() > 0 { // it would hide the flags that runParent appends
		return o, fmt.Errorf("%q is not a flag", flags.Arg(0))
	}
	if o.kinds == nil {
		o.kinds = drillKinds()
	}
	if o.drillSeconds < 1 || o.count < 0 {
		return o, errors.New("-drill-seconds must be at least 1, and -count at least 0")
	}
	if o.nodes < minNodes {
		return o, fmt.Errorf("-nodes is %d, but must be at least %d", o.nodes, minNodes)
	}
	if o.only != "" && o.part.Of > 1 {
		return o, errors.New("-only and -part both select steps; use one of them")
	}
	kinds := append(toleratedKinds(), safetyOnlyKinds()...)
	if !slices.ContainsFunc(kinds, func(k faultKind) bool { return strings.Contains(string(k), o.only) }) {
		return o, fmt.Errorf("-only %q matches no kind of fault; the kinds are %q", o.only, kinds)
	}
	return o, nil
}

// run is the entry point of both the parent and the child process. The parent stays outside the campaign's namespaces,
// and starts the child inside them.
func run(ctx context.Context, args []string, out io.Writer) (code int, err error) {
	o, err := parseFlags(args[1:])
	if err != nil {
		return 0, err
	}
	if args[0] == childArg0 {
		return 0, o.runChild(ctx, out)
	}
	return o.runParent(ctx, args[1:], out)
}

// runParent builds the daemon if necessary, runs the campaign in namespaces of its own, and cleans up.
func (o options) runParent(ctx context.Context, args []string, out io.Writer) (int, error) {
	if err := checkPrerequisites(ctx); err != nil {
		return 0, err
	}
	if o.seed == 0 {
		o.seed = rand.Uint64N(1<<32) + 1
	}
	dir, err := os.MkdirTemp(o.dir, "estorajed-chaos-")
	if err != nil {
		return 0, err
	}
	fmt.Fprintf(out, "seed %d, part %s, in %s\n", o.seed, cmp.Or(o.part.String(), "1/1"), dir)
	code := 1
	if o.drills && os.Mkdir(cgroupOf(dir), 0o700) == nil {
		defer os.Remove(cgroupOf(dir)) // here, because the child may be killed
	} else if o.drills {
		fmt.Fprintln(out, "cannot make a cgroup, so SIGSTOP and SIGCONT imitate CPU quotas")
	}
	if o.daemon == "" && o.drills {
		o.daemon, err = harness.Build(dir)
	} else if o.daemon == "" {
		o.daemon, err = buildSkewable(ctx, dir)
	}
	if err == nil {
		code, err = runInNamespaces(append(slices.Clone(args), fmt.Sprint("-seed=", o.seed), "-dir="+dir, "-daemon="+o.daemon)) // the last value of a flag counts
	}
	if (code != 0 || o.keep) && err == nil && ctx.Err() == nil {
		disks := dir
		if o.drills {
			disks += "/drill-N"
		}
		fmt.Fprintf(out, "logs and disks are in %s; to inspect a disk: mount -o loop,ro,noload %s/%s.ext4 /mnt\n", dir, disks, harness.NodeName(0))
		return code, nil
	}
	return code, errors.Join(err, os.RemoveAll(dir))
}

// runChild runs the campaign itself, inside the namespaces.
func (o options) runChild(ctx context.Context, out io.Writer) error {
	if err := makeNetwork(o.nodes); err != nil {
		return err
	}
	if o.drills {
		return o.runDrills(ctx, out)
	}
	c, err := o.newCampaign(out)
	if err != nil {
		return err
	}
	endpoints := []harness.Server{c.balancer}
	for _, m := range c.members {
		endpoints = append(endpoints, m)
	}
	for i := range ledgerClients {
		c.ledgers = append(c.ledgers, harness.NewLedgerClient(endpoints, fmt.Sprintf("cold/%d/", i), ledgerKeys, clientTimeout, c.newRNG(i, 3), c.requestRecorder(false, true)))
		c.ledgers[i].Lists = true
	}
	err = c.run(ctx, newSchedule(o.seed, o.nodes, o.only, o.part), time.Duration(o.seconds)*time.Second)
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	fmt.Fprintln(out)
	c.report.write(out)
	switch {
	case err != nil:
		return err
	case c.hasViolations():
		return errors.New("the product violated a guarantee; see BROKEN in the report")
	}
	return nil
}

// newCampaign configures the nodes and the balancer in o.dir. It starts nothing.
func (o options) newCampaign(out io.Writer) (*campaign, error) {
	access, err := newAccess(o.dir)
	if err != nil {
		return nil, err
	}
	members, err := newMembers(o.daemon, o.dir, o.nodes, access)
	if err != nil {
		return nil, err
	}
	var upstreams []string
	for _, m := range members {
		upstreams = append(upstreams, m.Address())
	}
	balancer, err := harness.NewBalancer(o.caddy, o.caddyfilePath, filepath.Join(o.dir, "caddy"), 0, upstreams...)
	if err != nil {
		return nil, err
	}
	c := &campaign{
		targets: targets{members: members, balancer: guardedBalancer{balancer, access}, tracers: map[int]*harness.SyscallInjector{}, damage: newDamageLog()},
		dir:     o.dir, out: out, seed: o.seed, report: newReport(o.seed, o.nodes),
	}
	c.logf = c.printf
	return c, nil
}
