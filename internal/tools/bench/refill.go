package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

const (
	refillPartitions   = 1024
	refillTimeout      = 30 * time.Minute
	refillPollInterval = 200 * time.Millisecond // long, because each poll takes processor time from the refill
	largeValueConns    = 8                      // connections that write large values
	newNode            = numNodes - 1           // index of the node that loses its disk
)

// A refiller is a cluster of three nodes whose third node loses its disk.
type refiller struct {
	*bench // a copy, with the folder and the value size of this cluster
	*side
	keys      int
	everyday  int           // those of the keys that the clients use; their values are small
	missed    int           // if not 0, the node keeps its disk, and misses this many new keys
	copiedFor time.Duration // of the latest refill, from its first key on
	written   result        // the clients' writes of all keys
}

// startRefiller starts an idle cluster with the keys of a case. The returned function stops it and removes its files.
func (b *bench) startRefiller(ctx context.Context, c rebuildCase, flags ...string) (r *refiller, stop func(), err error) {
	own := *b
	own.valueSize = cmp.Or(c.valueSize, b.valueSize)
	if own.dir, err = b.makeFolder("rebuild"); err != nil {
		return nil, nil, err
	}
	ports, err := harness.FreePorts(harness.Hosts(numNodes)...)
	if err != nil {
		return nil, nil, err
	}
	collector, err := own.startWatch(ctx, ports.API)
	if err != nil {
		return nil, nil, err
	}
	s := &side{name: c.name, targetSettings: load{Port: ports.API, Hosts: numNodes}}
	stop = func() {
		s.stop()
		collector.stop()
		_ = os.RemoveAll(own.dir) // the end of the run tries again, and reports a failure
	}
	r = &refiller{bench: &own, side: s, keys: c.keys}
	err = r.startServers(ctx, s, "/_ready", r.defaultCommand(ports, collector.url, append(flags, fmt.Sprint("-partitions=", refillPartitions))...))
	if err == nil {
		err = r.writeKeys(ctx)
	}
	if err != nil {
		stop()
		return nil, nil, err
	}
	return r, stop, nil
}

// writeKeys writes the keys that the previous call has left missing.
func (r *refiller) writeKeys(ctx context.Context) (err error) {
	l := r.withTarget(load{Method: http.MethodPost, Conns: manyKeysConns, First: r.written.Requests, Count: r.keys - r.written.Requests, ValueSize: r.valueSize})
	if r.valueSize >= largeValueSize {
		l.Conns, l.Plain = largeValueConns, true // the generator's own client needs a request to fit into one write
	}
	if r.written, err = r.runLoad(ctx, l); err != nil {
		return fmt.Errorf("write the keys: %w", err)
	}
	return r.awaitIdle(ctx)
}

// awaitIdle waits until all nodes have the same copies, and have written them to their key files.
func (r *refiller) awaitIdle(ctx context.Context) error {
	if err := r.awaitConverged(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	defer unix.Sync()
	return poll.Await(ctx, func() error {
		pending, err := sumMetric(r.servers, "estorajed_store_pending_files", "")
		if err == nil && pending > 0 {
			err = fmt.Errorf("%.0f key files are not written yet", pending)
		}
		return err
	})
}

// refill replaces the third node's disk with an empty one, and calls meanwhile until the node has all copies again. It
// prints a row with the given title, and returns the time since the start of the new process.
func (r *refiller) refill(ctx context.Context, title string, meanwhile func(context.Context) error) (time.Duration, error) {
	sources := r.servers[:newNode]
	bytesBefore, err := sumMetric(sources, repairBytesMetric, "")
	if err != nil {
		return 0, err
	}
	if err := errors.Join(r.takeAway(ctx), resetPeakMemory(sources)); err != nil {
		return 0, err
	}
	began := time.Now()
	if err := r.spawnNode(ctx, r.side, newNode, "-add"); err != nil {
		return 0, err
	}
	firstKeyAt, err := r.awaitRefilled(ctx, meanwhile)
	if err != nil {
		return 0, fmt.Errorf("%w\n%s", err, r.servers[newNode].logTail())
	}
	took, keys := time.Since(began), float64(r.keys-r.keptKeys())
	r.copiedFor = time.Since(firstKeyAt)
	lacked := keys * float64(r.valueSize)
	if r.missed == 0 {
		lacked += float64(r.everyday * (everydayValueSize - r.valueSize))
	}
	bytes, bytesErr := sumMetric(r.servers, repairBytesMetric, "") // a copy counts at the node that repairs it
	syncs, syncsErr := sumMetric(r.servers[newNode:], "estorajed_journal_syncs_total", `result="ok"`)
	newPeak, newErr := peakMemory(r.servers[newNode:])
	sourcePeak, sourceErr := peakMemory(sources)
	if err := errors.Join(bytesErr, syncsErr, newErr, sourceErr); err != nil {
		return 0, err
	}
	fmt.Printf("| %s | %d | %d | %.0f | %.1f | %.1f | %.0f | %.2f | %.3f | %d | %d |\n", title, r.keys, r.valueSize, r.written.rate(),
		firstKeyAt.Sub(began).Seconds(), took.Seconds(), keys/took.Seconds(), (bytes-bytesBefore)/lacked, syncs/keys, newPeak>>20, sourcePeak>>20)
	return took, nil
}

const repairBytesMetric = "estorajed_repair_value_bytes_total"

// takeAway kills the third node, and makes it lack keys.
func (r *refiller) takeAway(ctx context.Context) error {
	if r.missed == 0 {
		return r.loseDisk()
	}
	r.servers[newNode].stop()
	l := r.withTarget(load{Method: http.MethodPost, Conns: manyKeysConns, First: r.keys, Count: r.missed, ValueSize: r.valueSize})
	l.Hosts, r.keys = newNode, r.keys+r.missed
	_, err := r.runLoad(ctx, l)
	return err
}

// keptKeys returns how many keys the third node has when it starts again.
func (r *refiller) keptKeys() int {
	if r.missed == 0 {
		return 0
	}
	return r.keys - r.missed
}

// loseDisk kills the third node and takes its directory away. The files are deleted later. Deleting them now would
// take a time that depends on their number, and would slow down the creation of files on some file systems.
func (r *refiller) loseDisk() error {
	r.servers[newNode].stop()
	lost, err := os.MkdirTemp(r.dir, "lost-")
	if err != nil {
		return err
	}
	return os.Rename(r.nodeDir(r.side, newNode), filepath.Join(lost, "data"))
}

// awaitRefilled calls meanwhile until the new node has all keys, and the same digest as the others. It ignores what the
// nodes say about their moves. It returns when it first saw a key on the new node.
func (r *refiller) awaitRefilled(ctx context.Context, meanwhile func(context.Context) error) (firstKeyAt time.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, refillTimeout)
	defer cancel()
	for answeredAt := time.Now(); ; {
		if err := meanwhile(ctx); err != nil {
			return firstKeyAt, fmt.Errorf("the refill is incomplete: %w", err)
		}
		c, err := r.fetchCopies(newNode)
		if err == nil {
			answeredAt = time.Now()
		} else if time.Since(answeredAt) > readyTimeout {
			return firstKeyAt, fmt.Errorf("the new node does not serve: %w", err)
		}
		if c.keys > r.keptKeys() && firstKeyAt.IsZero() {
			firstKeyAt = time.Now()
		}
		if c.keys == r.keys && r.checkConverged() == nil {
			return firstKeyAt, nil
		}
	}
}

// pause waits until the next poll.
func pause(ctx context.Context) error { return sleep.For(ctx, refillPollInterval) }

// sumMetric adds up a metric of several servers.
func sumMetric(servers []server, name, label string) (sum float64, err error) {
	for _, s := range servers {
		v, err := scrapeMetric(s.metricsURL, name, label)
		if err != nil {
			return 0, err
		}
		sum += v
	}
	return sum, nil
}

// peakMemory returns the largest resident set that any of the servers has had, in bytes.
func peakMemory(servers []server) (largest int64, err error) {
	for _, s := range servers {
		_, peak, err := harness.MemoryOf(s.cmd.Process.Pid)
		if err != nil {
			return 0, err
		}
		largest = max(largest, peak)
	}
	return largest, nil
}

// resetPeakMemory makes the kernel forget the servers' earlier peaks; see proc_pid_clear_refs(5).
func resetPeakMemory(servers []server) error {
	for _, s := range servers {
		if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", s.cmd.Process.Pid), []byte("5"), 0); err != nil {
			return err
		}
	}
	return nil
}
