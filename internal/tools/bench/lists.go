package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/testing/harness"
)

const (
	pageKeys       = 1000
	pagesMeasured  = 200
	exportedValues = 500 // keys with large values
)

// measureLists measures lists in a cluster of two sizes, and exports of small and of large values.
func (b *bench) measureLists(ctx context.Context) error {
	r, stop, err := b.startRefiller(ctx, rebuildCase{name: "lists", keys: max(b.manyKeysCount/10, pageKeys), valueSize: b.manyKeysValueSize})
	if err != nil {
		return err
	}
	defer stop()
	fmt.Printf("| keys | page of %d, ms: median, p99 | whole list, s | largest resident set, MiB: before, during the list | list as JSON, s | du, s | its resident set, MiB |\n", pageKeys)
	fmt.Println("| ---: | ---: | ---: | ---: | ---: | ---: | ---: |")
	if err := r.printListRow(ctx); err != nil {
		return err
	}
	small, err := r.exportRow(ctx)
	if err != nil {
		return err
	}
	latencyRows, err := r.exportLatencyRows(ctx)
	if err != nil {
		return err
	}
	progress("writing %d keys", b.manyKeysCount)
	r.keys = max(b.manyKeysCount, r.keys+1)
	if err := r.writeKeys(ctx); err != nil {
		return err
	}
	if err := r.printListRow(ctx); err != nil {
		return err
	}
	r.stop()
	large, err := b.largeExportRow(ctx)
	if err != nil {
		return err
	}
	fmt.Println("\n| keys | value, bytes | export, s | tar, s | rate, to that of tar |\n| ---: | ---: | ---: | ---: | ---: |")
	fmt.Println(small + "\n" + large)
	fmt.Printf("\n| operation, %d connections | usual p99, ms | p99 during exports, ms | ratio |\n| --- | ---: | ---: | ---: |\n", lightConns)
	fmt.Println(strings.Join(latencyRows, "\n"))
	return nil
}

// printListRow measures pages that begin at random keys, and then the whole list.
func (r *refiller) printListRow(ctx context.Context) error {
	c := clientFor(nodeURL(0, r.targetSettings.Port))
	defer c.CloseIdleConnections()
	pages, err := timePages(ctx, c, r.keys)
	if err != nil {
		return err
	}
	if err := resetPeakMemory(r.servers); err != nil {
		return err
	}
	before, err := peakMemory(r.servers)
	if err != nil {
		return err
	}
	whole, err := timeList(ctx, c, nil, r.keys)
	if err != nil {
		return err
	}
	during, err := peakMemory(r.servers)
	if err != nil {
		return err
	}
	du, err := r.duCells(ctx, c, r.keys)
	fmt.Printf("| %d | **%.1f**, %.1f | **%.2f** | %d, %d | %s |\n", r.keys, millis(pages.P50), millis(pages.P99),
		whole.Seconds(), before>>20, during>>20, du)
	return err
}

// timePages reads pages that begin at random keys.
func timePages(ctx context.Context, c client.Client, keys int) (result, error) {
	var pages []time.Duration
	for range pagesMeasured {
		query := url.Values{"limit": {strconv.Itoa(pageKeys)}}
		if skipped := rand.IntN(max(keys-pageKeys, 0) + 1); skipped > 0 {
			query.Set("after", keyName(skipped-1))
		}
		took, err := timeList(ctx, c, query, min(pageKeys, keys))
		if err != nil {
			return result{}, err
		}
		pages = append(pages, took)
	}
	return summarize(pages, time.Second, 0), nil
}

// duCells times `estorajed du` beside the JSON list that it sums, which is only read here.
func (b *bench) duCells(ctx context.Context, c client.Client, keys int) (string, error) {
	began := time.Now()
	resp, err := c.OpenList(ctx, client.ListQuery{}, "application/json")
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		return "", err
	}
	list := time.Since(began)
	began = time.Now()
	p, err := b.spawn(ctx, generatorCore, filepath.Join(b.dir, "du.log"), b.binary, "du", "-url", c.URL())
	if err != nil {
		return "", err
	}
	// The peak that wait(2) reports includes the memory of the parent, so it is sampled instead.
	exited := make(chan error, 1)
	go func() { exited <- p.cmd.Wait() }()
	var peak int64
	for ticks := time.Tick(10 * time.Millisecond); ; {
		select {
		case <-ticks:
			if _, now, err := harness.MemoryOf(p.cmd.Process.Pid); err == nil {
				peak = max(peak, now)
			}
		case err := <-exited:
			if err != nil || !strings.Contains(string(p.logTail()), fmt.Sprintf(" %d  ", keys)) {
				return "", fmt.Errorf("du has not counted %d keys (%v):\n%s", keys, err, p.logTail())
			}
			return fmt.Sprintf("%.2f | **%.2f** | %d", list.Seconds(), time.Since(began).Seconds(), peak>>20), nil
		}
	}
}

// timeList returns how long a list takes. The list must have the wanted number of keys.
func timeList(ctx context.Context, c client.Client, query url.Values, want int) (time.Duration, error) {
	began := time.Now()
	resp, err := c.Call(ctx, client.Request{Path: "/_keys", Query: query})
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	took := time.Since(began)
	if got := bytes.Count(text, []byte("\n")); err == nil && got != want {
		err = fmt.Errorf("the list %q has %d keys, want %d", query.Encode(), got, want)
	}
	return took, err
}

func (b *bench) largeExportRow(ctx context.Context) (string, error) {
	r, stop, err := b.startRefiller(ctx, rebuildCase{name: "export", keys: exportedValues, valueSize: largeValueSize})
	if err != nil {
		return "", err
	}
	defer stop()
	return r.exportRow(ctx)
}

// exportRow compares an export with tar over one node's key files. They take turns, and both write into a pipe.
func (r *refiller) exportRow(ctx context.Context) (string, error) {
	var exports, tars, ratios []float64
	for range r.repetitions {
		tar, err := r.timePiped(ctx, serverCore, "tar", "-C", r.nodeDir(r.side, 0), "-cf", "-", "keys")
		if err != nil {
			return "", err
		}
		export, err := r.timeExport(ctx)
		if err != nil {
			return "", err
		}
		exports, tars, ratios = append(exports, export), append(tars, tar), append(ratios, tar/export)
	}
	return fmt.Sprintf("| %d | %d | %.2f | %.2f | **%.2f** |", r.keys, r.valueSize, median(exports), median(tars), median(ratios)), nil
}

func (r *refiller) timeExport(ctx context.Context) (seconds float64, err error) {
	return r.timePiped(ctx, generatorCore, r.binary, "export", "-url", nodeURL(0, r.targetSettings.Port))
}

// timePiped runs a command on a core, and discards its output through a pipe. Into /dev/null, tar would read no file.
func (r *refiller) timePiped(ctx context.Context, core int, command ...string) (seconds float64, err error) {
	began := time.Now()
	p, err := r.spawn(ctx, core, filepath.Join(r.dir, "piped.log"), append([]string{"bash", "-o", "pipefail", "-c", `"$@" | cat >/dev/null`, "piped"}, command...)...)
	if err != nil {
		return 0, err
	}
	if err := p.cmd.Wait(); err != nil {
		return 0, fmt.Errorf("%s: %w\n%s", command, err, p.logTail())
	}
	return time.Since(began).Seconds(), nil
}

// exportLatencyRows compares the clients' p99 during exports, one after the other, with their p99 just before.
func (r *refiller) exportLatencyRows(ctx context.Context) (rows []string, err error) {
	usual, during := latencies{}, latencies{}
	runLoads := func(into latencies) error {
		for range r.rounds {
			if err := r.runMethods(ctx, r.lightLoad(numNodes), into); err != nil {
				return err
			}
		}
		return nil
	}
	if err := runLoads(usual); err != nil {
		return nil, err
	}
	loaded := make(chan error, 1)
	go func() { loaded <- runLoads(during) }()
	for len(loaded) == 0 && err == nil {
		_, err = r.timeExport(ctx)
	}
	if err = errors.Join(err, <-loaded); err != nil {
		return nil, err
	}
	for method := range strings.FieldsSeq(loadMethods) {
		rows = append(rows, fmt.Sprintf("| %s | %.1f | %.1f | **%.2f** |", method, usual.p99(method), during.p99(method), during.p99(method)/usual.p99(method)))
	}
	return rows, nil
}
