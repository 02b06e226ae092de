package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

const (
	syncCalls   = "fdatasync,fsync,syncfs,sync_file_range,msync"
	syncWriters = 64
	syncWrites  = 20_000
	syncDelay   = 5 * time.Millisecond // added to each sync
)

// measureSyncs counts the daemon's sync system calls with strace. It runs once at the disk's real speed, and once with
// syncDelay added to each sync.
func (b *bench) measureSyncs(ctx context.Context) error {
	if _, err := exec.LookPath("strace"); err != nil {
		fmt.Println("Not measured: strace is not installed.")
		return nil
	}
	fmt.Printf("| %d connections | req/s | p50 | p99 | sync system calls per acknowledged write | journal syncs per acknowledged write |\n", syncWriters)
	fmt.Println("| --- | ---: | ---: | ---: | ---: | ---: |")
	plainRow, err := b.countSyncs(ctx, "no added delay, under strace", load{Count: syncWrites})
	if err != nil {
		return err
	}
	fmt.Println(plainRow)
	inject := fmt.Sprintf("inject=fdatasync,fsync,syncfs:delay_exit=%d", syncDelay.Microseconds())
	delayedRow, err := b.countSyncs(ctx, fmt.Sprintf("with %v added to each sync", syncDelay), load{Keys: sharedKeys, Duration: 2 * b.duration}, "-e", inject)
	if err != nil {
		return err
	}
	fmt.Println(delayedRow)
	return nil
}

// countSyncs runs a write load against a daemon under strace and returns one row of the results table. The daemon and
// strace may use all cores, because on a single core strace would take CPU time from the daemon. Syncs during startup
// and shutdown are counted too, but they are few.
func (b *bench) countSyncs(ctx context.Context, label string, l load, straceArgs ...string) (string, error) {
	dir, err := b.makeFolder("strace")
	if err != nil {
		return "", err
	}
	summaryPath := filepath.Join(dir, "counts")
	d, err := b.newDaemon("syncs")
	if err != nil {
		return "", err
	}
	// With -D, the daemon remains a direct child of this process. With --seccomp-bpf, strace interrupts the daemon only
	// at the traced calls. With -c, strace prints only a summary table at the end.
	d.Wrap = append([]string{"strace", "-D", "-f", "--seccomp-bpf", "-c", "-e", "trace=" + syncCalls, "-o", summaryPath}, straceArgs...)
	defer removeDaemonDir(d)
	defer d.Kill()
	if _, err := timedStart(ctx, d); err != nil {
		return "", err
	}
	before, err := scrapeMetric(d.URL("metrics"), "estorajed_journal_syncs_total", `result="ok"`)
	if err != nil {
		return "", err
	}
	l.Port, l.Method, l.Conns, l.ValueSize = d.Ports.API, http.MethodPost, syncWriters, b.valueSize
	r, err := b.runLoad(ctx, l)
	if err != nil {
		return "", err
	}
	after, err := scrapeMetric(d.URL("metrics"), "estorajed_journal_syncs_total", `result="ok"`)
	if err != nil {
		return "", err
	}
	if _, err := timedStop(ctx, d); err != nil {
		return "", err
	}
	calls, err := callCount(ctx, summaryPath)
	if err != nil {
		return "", err
	}
	writes := float64(r.Requests)
	return fmt.Sprintf("| %s | %.0f | %d µs | %d µs | **%.3f** | %.3f |",
		label, r.rate(), r.P50.Microseconds(), r.P99.Microseconds(), calls/writes, (after-before)/writes), nil
}

// callCount reads the number of calls from the summary table of strace -c. It polls, because strace writes the table
// shortly after the daemon has exited.
func callCount(ctx context.Context, file string) (calls float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	err = poll.Await(ctx, func() error {
		table, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		calls, err = totalCalls(string(table))
		return err
	})
	return calls, err
}

// totalCalls returns the number of calls from the last line of the output of strace -c. The columns of that line are:
// share of the time, seconds, microseconds per call, calls, errors if any, and 'total'.
func totalCalls(table string) (float64, error) {
	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		if len(fields) >= 5 && fields[len(fields)-1] == "total" {
			return strconv.ParseFloat(fields[3], 64)
		}
	}
	return 0, errors.New("the output of strace contains no summary table")
}
