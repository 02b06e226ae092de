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

const largeValueSize = 1 << 20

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
		{"load", 60_000, 0, (*refiller).measureUnderLoad},
		{"load-large", 2000, largeValueSize, (*refiller).measureUnderLoad},
		{"away", 60_000, 0, (*refiller).measureReturn},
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
type rebuildReport struct{ figures, latencies []string }

func (r *rebuildReport) addFigure(c *refiller, figure, format string, value float64) {
	r.figures = append(r.figures, fmt.Sprintf("| %s | %s | **"+format+"** |", c.name, figure, value))
}

// measureRebuild measures how fast a node with an empty disk gets its copies back, and what clients notice of it.
func (b *bench) measureRebuild(ctx context.Context) error {
	fmt.Printf("Three nodes hold %d partitions. The third is killed, and started again with an empty directory and -add. "+
		"The time runs from that start until its keys and its digest equal those of the others. Each row is one run.\n\n", refillPartitions)
	fmt.Println("| case | keys | value, bytes | clients wrote, keys/s | first key after, s | time, s | refill, keys/s | bytes received, to those lacked | syncs per key | peak memory of the new node, MiB | of a source, MiB |")
	fmt.Println("| --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: |")
	var report rebuildReport
	for _, c := range b.rebuildCases {
		if err := b.measureRebuildCase(ctx, c, &report); err != nil {
			return fmt.Errorf("case %s: %w", c.name, err)
		}
	}
	if len(report.figures) > 0 {
		fmt.Println("\n| case | figure | |\n| --- | --- | ---: |")
		fmt.Println(strings.Join(report.figures, "\n"))
	}
	if len(report.latencies) > 0 {
		fmt.Println("\n| case | requests a second | refill, to that of an idle cluster | p99, ms | failed |\n| --- | ---: | ---: | ---: | ---: |")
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
		report.addFigure(r, "time, s", "%.1f", took.Seconds())
	}
	return err
}

// measureRate compares the refill of an idle cluster with the clients' writes of the same keys.
func (r *refiller) measureRate(ctx context.Context, report *rebuildReport) error {
	took, err := r.refill(ctx, r.name, pause)
	if err == nil {
		ratio := r.written.Elapsed.Seconds() / took.Seconds()
		report.addFigure(r, "rate, to that of the clients' writes", "%.2f", ratio)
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
		report.addFigure(r, figure, "%.2f", tar.Seconds()/took.Seconds())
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

// loadedRates are the clients' requests a second.
var loadedRates = []int{300, 2000}

// measureUnderLoad compares refills beside clients with one on an idle cluster. The clients read and write small values
// at the two sources, at a fixed rate. Each refill counts from its first key.
func (r *refiller) measureUnderLoad(ctx context.Context, report *rebuildReport) error {
	clients := newFixedLoad(r.targetSettings.Port, newNode)
	defer clients.close()
	if err := clients.writeEverydayKeys(ctx); err != nil {
		return err
	}
	r.keys, r.everyday = r.keys+everydayKeys, everydayKeys
	if err := r.awaitIdle(ctx); err != nil {
		return err
	}
	if _, err := r.refill(ctx, r.name+", idle", pause); err != nil {
		return err
	}
	idle := r.copiedFor
	for _, rate := range loadedRates {
		if err := r.awaitIdle(ctx); err != nil {
			return err
		}
		var during tally
		stop := clients.start(ctx, rate, readsAndWrites)
		_, err := r.refill(ctx, fmt.Sprint(r.name, ", ", rate, " a second"), func(ctx context.Context) error {
			switch c, _ := r.fetchCopies(newNode); {
			case c.keys <= r.keptKeys():
				clients.take() // the wait for the first key would make the p99 look better than it is
			case c.keys == r.keys && during.sent == 0:
				stop() // under writes, the digests are never equal
				during = clients.take()
			}
			return pause(ctx)
		})
		if stop(); err != nil {
			return err
		}
		if during.sent == 0 {
			during = clients.take()
		}
		report.latencies = append(report.latencies, fmt.Sprintf("| %s | %d | **%.2f** | **%.0f** | %d |",
			r.name, rate, idle.Seconds()/r.copiedFor.Seconds(), millis(during.p99()), during.sent-len(during.served)))
	}
	return nil
}

// missedWrites is what a node misses in ten minutes at the lowest of loadedRates.
const missedWrites = 600 * 300 / 5

// measureReturn is like measureUnderLoad, but the node keeps its disk, and has missed new keys.
func (r *refiller) measureReturn(ctx context.Context, report *rebuildReport) error {
	r.missed = missedWrites
	return r.measureUnderLoad(ctx, report)
}

// lightLoad returns a short load on the first hosts nodes. It writes only keys that exist already.
func (r *refiller) lightLoad(hosts int) load {
	l := r.withTarget(load{Conns: lightConns, Keys: min(r.keys, sharedKeys), ValueSize: r.valueSize, Duration: r.duration / 2, AllLatencies: true})
	l.Hosts = hosts
	return l
}
