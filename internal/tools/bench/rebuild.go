package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// The targets for refilling an empty disk.
const (
	refillToWritesTarget = 1   // lowest ratio of the refill's rate to the rate at which clients wrote the keys
	refillToTarTarget    = 0.4 // lowest ratio of the refill's rate to that of tar, for large values
	fewKeysTarget        = 20 * time.Second
)

const (
	largeValueSize = 1 << 20
	// maxLoadedRefill is how long a refill stays under load. At its lowest pace, it would not end for many minutes.
	maxLoadedRefill = time.Minute
)

// A rebuildCase is one measurement of the part 'rebuild'. Each case has a cluster of its own.
type rebuildCase struct {
	name      string
	keys      int
	valueSize int // 0 means the size that -value gives
	measure   func(*refiller, context.Context, *rebuildReport) error
}

// rebuildCases returns all cases, with their default numbers of keys.
func rebuildCases() []rebuildCase {
	return []rebuildCase{
		{"few", 3000, 0, (*refiller).measureTime},
		{"small", 200_000, 0, (*refiller).measureRate},
		{"large", 2000, largeValueSize, (*refiller).measureAgainstTar},
		{"load", 50_000, 0, (*refiller).measureUnderLoad},
		{"many", 1_000_000, 0, (*refiller).measureRate},
	}
}

// parseRebuildCases parses the value of -rebuild, such as "few,small=20000". An empty text selects all cases.
func parseRebuildCases(text string) (cases []rebuildCase, err error) {
	all := rebuildCases()
	if text == "" {
		return all, nil
	}
	for field := range strings.SplitSeq(text, ",") {
		name, keys, hasKeys := strings.Cut(field, "=")
		i := slices.IndexFunc(all, func(c rebuildCase) bool { return c.name == name })
		if i < 0 {
			return nil, fmt.Errorf("-rebuild %s: unknown case %q", text, name)
		}
		c := all[i]
		if hasKeys {
			if c.keys, err = strconv.Atoi(keys); err != nil || c.keys < 1 {
				return nil, fmt.Errorf("-rebuild %s: the number of keys for %s must be positive", text, name)
			}
		}
		cases = append(cases, c)
	}
	return cases, nil
}

// A rebuildReport holds the rows of the tables that follow the table of refills.
type rebuildReport struct{ verdicts, latencies []string }

func (r *rebuildReport) addVerdict(c *refiller, figure, format string, value float64, target string) {
	r.verdicts = append(r.verdicts, fmt.Sprintf("| %s | %s | **"+format+"** | %s |", c.name, figure, value, target))
}

// measureRebuild measures how fast a node with an empty disk gets its copies back, and what clients notice of it.
func (b *bench) measureRebuild(ctx context.Context) error {
	fmt.Printf("Three nodes hold %d partitions. The third is killed, and started again with an empty directory and -add. "+
		"The time runs from that start until its keys and its digest equal those of the others. Each row is one run.\n\n", refillPartitions)
	fmt.Println("| case | keys | value, bytes | clients wrote, keys/s | first key after, s | time, s | refill, keys/s | values received per key | syncs per key | peak memory of the new node, MiB | of a source, MiB |")
	fmt.Println("| --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: |")
	var report rebuildReport
	for _, c := range b.rebuildCases {
		if err := b.measureRebuildCase(ctx, c, &report); err != nil {
			return fmt.Errorf("case %s: %w", c.name, err)
		}
	}
	if len(report.verdicts) > 0 {
		fmt.Println("\n| case | figure | | target |\n| --- | --- | ---: | ---: |")
		fmt.Println(strings.Join(report.verdicts, "\n"))
	}
	if len(report.latencies) > 0 {
		fmt.Printf("\n| %d connections to | operation | usual p99, ms | p99 during the refill, ms | ratio | target | refill under load, keys/s |\n", lightConns)
		fmt.Println("| --- | --- | ---: | ---: | ---: | ---: | ---: |")
		fmt.Println(strings.Join(report.latencies, "\n"))
	}
	return nil
}

func (b *bench) measureRebuildCase(ctx context.Context, c rebuildCase, report *rebuildReport) error {
	r, stop, err := b.startRefiller(ctx, c)
	if err != nil {
		return err
	}
	defer stop()
	return c.measure(r, ctx, report)
}

// measureTime measures a refill of so few keys that only its fixed delays count.
func (r *refiller) measureTime(ctx context.Context, report *rebuildReport) error {
	took, err := r.refill(ctx, r.name, pause)
	if err == nil {
		report.addVerdict(r, "time, s", "%.1f", took.Seconds(), fmt.Sprint("at most ", fewKeysTarget.Seconds()))
	}
	return err
}

// measureRate compares the refill of an idle cluster with the clients' writes of the same keys.
func (r *refiller) measureRate(ctx context.Context, report *rebuildReport) error {
	took, err := r.refill(ctx, r.name, pause)
	if err == nil {
		ratio := r.written.Elapsed.Seconds() / took.Seconds()
		report.addVerdict(r, "rate, to that of the clients' writes", "%.2f", ratio, fmt.Sprint("at least ", refillToWritesTarget))
	}
	return err
}

// measureAgainstTar compares the refill of an idle cluster with a plain copy of the same files.
func (r *refiller) measureAgainstTar(ctx context.Context, report *rebuildReport) error {
	tar, err := r.timeTar(ctx)
	if err != nil {
		return err
	}
	took, err := r.refill(ctx, r.name, pause)
	if err == nil {
		figure := fmt.Sprintf("rate, to that of tar and sync (%.1f s)", tar.Seconds())
		report.addVerdict(r, figure, "%.2f", tar.Seconds()/took.Seconds(), fmt.Sprint("at least ", refillToTarTarget))
	}
	return err
}

// timeTar copies the first node's key files with 'tar | tar' on the servers' core, and syncs the copy.
func (r *refiller) timeTar(ctx context.Context) (time.Duration, error) {
	to := filepath.Join(r.dir, "tar")
	if err := os.Mkdir(to, 0o700); err != nil {
		return 0, err
	}
	const script = `tar -C "$1" -cf - keys | tar -C "$2" -xf - && sync -f "$2"`
	unix.Sync() // earlier writes must not count
	began := time.Now()
	p, err := r.spawn(ctx, serverCore, to+".log", "bash", "-o", "pipefail", "-c", script, "tar", r.nodeDir(r.side, 0), to)
	if err != nil {
		return 0, err
	}
	if err := p.cmd.Wait(); err != nil {
		return 0, fmt.Errorf("copy the files with tar: %w\n%s", err, p.logTail())
	}
	return time.Since(began), nil
}

// measureUnderLoad compares the clients' p99 during a refill with their p99 just before it. A node sees only its own
// clients, so a load that spares the new node is measured too.
func (r *refiller) measureUnderLoad(ctx context.Context, report *rebuildReport) error {
	for _, target := range []struct {
		title string
		hosts int
	}{{"all nodes", numNodes}, {"the sources", numNodes - 1}} {
		usual, during := latencies{}, &loadedRefill{latencies: latencies{}}
		for range r.rounds {
			if err := r.runMethods(ctx, r.lightLoad(target.hosts), usual); err != nil {
				return err
			}
		}
		if err := r.awaitIdle(ctx); err != nil {
			return err
		}
		_, err := r.refill(ctx, r.name+" on "+target.title, func(ctx context.Context) error { return r.loadDuringRefill(ctx, target.hosts, during) })
		if err != nil {
			return err
		}
		for method := range strings.FieldsSeq(loadMethods) {
			if len(during.latencies[method]) == 0 {
				return fmt.Errorf("the refill was too short to measure %s; use more keys", method)
			}
			report.latencies = append(report.latencies, fmt.Sprintf("| %s | %s | %.1f | %.1f | **%.2f** | %d | %.0f |",
				target.title, method, usual.p99(method), during.p99(method), during.p99(method)/usual.p99(method), moveP99RatioTarget,
				float64(during.keys)/during.took.Seconds()))
		}
	}
	return nil
}

// A loadedRefill sums up the loads during which the new node gained keys. The other loads, such as those before the
// first key, would make the p99 look better than it is.
type loadedRefill struct {
	latencies
	keys int // gained by the new node
	took time.Duration
}

// loadDuringRefill runs a short load of each method. After maxLoadedRefill, it leaves the cluster idle.
func (r *refiller) loadDuringRefill(ctx context.Context, hosts int, into *loadedRefill) error {
	if into.took >= maxLoadedRefill {
		return pause(ctx)
	}
	for method := range strings.FieldsSeq(loadMethods) {
		began := time.Now()
		before, _ := r.fetchCopies(newNode) // a node that does not answer yet has no keys, and is not ready
		l := r.lightLoad(hosts)
		if l.Method = method; !before.ready {
			l.Hosts = numNodes - 1
		}
		result, err := r.runLoad(ctx, l)
		if err != nil {
			return err
		}
		if after, _ := r.fetchCopies(newNode); after.keys > before.keys {
			into.latencies[method] = append(into.latencies[method], result.All...)
			into.keys, into.took = into.keys+after.keys-before.keys, into.took+time.Since(began)
		}
	}
	return nil
}

// lightLoad returns a short load on the first hosts nodes. It writes only keys that exist already.
func (r *refiller) lightLoad(hosts int) load {
	l := r.withTarget(load{Conns: lightConns, Keys: min(r.keys, sharedKeys), ValueSize: r.valueSize, Duration: r.duration / 2, AllLatencies: true})
	l.Hosts = hosts
	return l
}
