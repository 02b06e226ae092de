package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// measureLinks runs 'bench links' in a network namespace of its own, so that no packet leaves this process's network.
func (b *bench) measureLinks(ctx context.Context) error {
	if os.Geteuid() != 0 {
		fmt.Println("Not measured: network namespaces need root.")
		return nil
	}
	cmd := exec.CommandContext(ctx, b.selfPath, "links", b.binary, b.dir, b.rows)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	return cmd.Run()
}

// runLinks implements 'bench links BINARY FOLDER ROWS'.
func runLinks(args []string) error {
	runtime.LockOSThread() // a child is killed when the thread that started it ends
	rows, err := regexp.Compile(args[2])
	if err != nil {
		return err
	}
	fmt.Print("One client stands beside the first node, and asks only that node; etcd's leader is there, too. Nothing is pinned. " +
		"Times are medians, in ms. Plain TCP is an upload to the second node that is discarded.\n\n" +
		"| layout | value | plain TCP | write | to TCP | etcd's write | read | slowest read | etcd's read | all copies after | left to repair |\n" +
		"| --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: | ---: |\n")
	var refills []string
	for _, l := range layouts() {
		if !rows.MatchString(l.name) {
			continue
		}
		r := &linkRun{layout: l, dir: filepath.Join(args[1], "links")}
		if err := errors.Join(r.run(context.Background(), args[0]), r.close(), os.RemoveAll(r.dir)); err != nil {
			return fmt.Errorf("%s: %w", l.name, err)
		}
		refills = append(refills, r.refills...)
	}
	fmt.Println("\n| refill of the third node | keys | value | time, s |\n| --- | ---: | ---: | ---: |\n" + strings.Join(refills, "\n"))
	return nil
}

// A linkRun measures one layout.
type linkRun struct {
	layout
	network
	dir     string
	cluster *harness.Cluster
	refills []string // rows of the second table
}

// etcdValueMax is the largest size at which etcd is measured. It refuses values of 1.5 MiB.
const etcdValueMax = 1 << 20

func (r *linkRun) run(ctx context.Context, binary string) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Minute)
	defer cancel()
	defer linkClient.CloseIdleConnections()
	self, err := os.Executable()
	if err = errors.Join(err, os.MkdirAll(r.dir, 0o700)); err != nil {
		return err
	}
	if err := r.build(ctx, r.layout, self); err != nil {
		return err
	}
	sizes := []struct{ bytes, requests int }{{1 << 10, 60}, {1 << 20, 15}, {32 << 20, 5}}
	etcdTimes := map[int][2]string{}
	err = r.withEtcd(ctx, self, func(etcd *clientv3.Client) error {
		for _, s := range sizes {
			if etcdTimes[s.bytes] = [2]string{"-", "-"}; s.bytes > etcdValueMax {
				continue
			}
			value := string(randomBytes(s.bytes))
			writes, err := timeEach(s.requests, func(i int) error { _, err := etcd.Put(ctx, fmt.Sprint(i), value); return err })
			reads, readErr := timeEach(s.requests, func(i int) error { _, err := etcd.Get(ctx, fmt.Sprint(i)); return err })
			if err = errors.Join(err, readErr); err != nil {
				return err
			}
			etcdTimes[s.bytes] = [2]string{fmt.Sprintf("%.0f", median(writes)), fmt.Sprintf("%.0f", median(reads))}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("etcd: %w", err)
	}
	defer func() { r.cluster.Kill() }()
	if err := r.startNodes(ctx, binary, "first"); err != nil {
		return err
	}
	for _, s := range sizes {
		if err := r.measureSize(ctx, s.bytes, s.requests, etcdTimes[s.bytes]); err != nil {
			return err
		}
	}
	if r.nodes > numNodes || r.near != r.far {
		return nil
	}
	for _, s := range []struct{ bytes, keys int }{{1 << 10, 20_000}, {128 << 10, 2000}, {4 << 20, 100}} {
		r.cluster.Kill()
		if err := errors.Join(r.startNodes(ctx, binary, fmt.Sprint(s.bytes)), r.measureRefill(ctx, s.bytes, s.keys)); err != nil {
			return err
		}
	}
	return nil
}

func (r *linkRun) hosts(n int) (list []string) {
	for i := range n {
		list = append(list, linkAddress(i+1))
	}
	return list
}

// startNodes starts an empty cluster, and waits until it has settled.
func (r *linkRun) startNodes(ctx context.Context, binary, name string) error {
	r.cluster = harness.NewClusterAt(r.hosts(r.nodes), harness.Ports{API: 8000, Peer: 9000, EtcdClient: 2379, EtcdPeer: 2380}, binary, r.dir)
	for i, d := range r.cluster.Nodes {
		d.Wrap, d.DataPath, d.Flags = r.enter(i), d.DataPath+"-"+name, append(d.Flags, fmt.Sprint("-zone=site", i%3))
	}
	linkClient.CloseIdleConnections()
	if err := r.cluster.Start(ctx, nil); err != nil {
		return err
	}
	return sleep.For(ctx, 3*time.Second)
}

// withEtcd runs a member of etcd at each site while measure runs.
func (r *linkRun) withEtcd(ctx context.Context, self string, measure func(*clientv3.Client) error) error {
	hosts := r.hosts(numNodes)
	var urls []string
	for i, host := range hosts {
		urls = append(urls, "http://"+host+":12379")
		args := append(r.enter(i), self, "etcd", "-name", nodeName(i), "-dir", filepath.Join(r.dir, fmt.Sprint("etcd", i)),
			"-initial-cluster", harness.InitialCluster(hosts, harness.Ports{EtcdPeer: 12380}), "-client", urls[i], "-peer", "http://"+host+":12380")
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		if err := cmd.Start(); err != nil {
			return err
		}
		defer (&process{cmd: cmd}).stop()
	}
	all, err := clientv3.New(clientv3.Config{Endpoints: urls, Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	defer all.Close()
	err = poll.Await(ctx, func() error {
		status, err := all.Status(ctx, urls[0])
		if err != nil || status.Leader == status.Header.MemberId {
			return err
		}
		_, err = all.MoveLeader(ctx, status.Header.MemberId) // only the leader obeys, and the client asks each in turn
		return errors.Join(errors.New("the leader is elsewhere"), err)
	})
	if err != nil {
		return err
	}
	first, err := clientv3.New(clientv3.Config{Endpoints: urls[:1], Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	defer first.Close()
	return measure(first)
}

func (r *linkRun) measureSize(ctx context.Context, size, n int, etcd [2]string) error {
	value, first := randomBytes(size), r.cluster.Nodes[0]
	each := func(method, base string, body []byte) ([]float64, error) {
		return timeEach(n, func(i int) error { return transfer(ctx, method, fmt.Sprint(base, size, "/", i), body, size) })
	}
	keys, err := r.sum("estorajed_store_keys")
	hints, hintsErr := r.sum("estorajed_repair_hints_stored_total")
	plain, plainErr := each(http.MethodPut, fmt.Sprintf("http://%s:%d/", linkAddress(2), sinkPort), value)
	writes, writeErr := each(http.MethodPut, first.URL(""), value)
	written := time.Now()
	if err := errors.Join(err, hintsErr, plainErr, writeErr, r.awaitCopies(ctx, keys+float64(numNodes*n))); err != nil {
		return err
	}
	copied := time.Since(written)
	reads, err := each(http.MethodGet, first.URL(""), nil)
	hintsAfter, hintsErr := r.sum("estorajed_repair_hints_stored_total")
	if err := errors.Join(err, hintsErr); err != nil {
		return err
	}
	fmt.Printf("| %s | %s | %.0f | %.0f | **%.1f** | %s | %.0f | %.0f | %s | %d | %.0f |\n", r.name, sizeText(size), median(plain), median(writes),
		median(writes)/median(plain), etcd[0], median(reads), slices.Max(reads), etcd[1], copied.Milliseconds(), hintsAfter-hints)
	return nil
}

// measureRefill times how long the third node, started with an empty disk, needs from its first key to its last.
func (r *linkRun) measureRefill(ctx context.Context, size, keys int) error {
	value, third := randomBytes(size), r.cluster.Nodes[2]
	var next atomic.Int64
	var writers errgroup.Group
	for range min(512, 64<<20/size) {
		writers.Go(func() (err error) {
			for i := next.Add(1); i <= int64(keys) && err == nil; i = next.Add(1) {
				err = transfer(ctx, http.MethodPut, r.cluster.Nodes[0].URL(fmt.Sprint(i)), value, size)
			}
			return err
		})
	}
	if err := writers.Wait(); err != nil {
		return err
	}
	if err := r.awaitCopies(ctx, float64(numNodes*keys)); err != nil {
		return err
	}
	third.Kill()
	third.DataPath, third.Flags = third.DataPath+"-new", append(third.Flags, "-add")
	if err := errors.Join(third.Start(ctx), r.awaitCopies(ctx, float64((numNodes-1)*keys+1))); err != nil {
		return err
	}
	began := time.Now()
	err := r.awaitCopies(ctx, float64(numNodes*keys))
	r.refills = append(r.refills, fmt.Sprintf("| %s | %d | %s | %.1f |", r.name, keys, sizeText(size), time.Since(began).Seconds()))
	return err
}

// sum adds up a metric of all nodes.
func (r *linkRun) sum(metric string) (float64, error) {
	values := make([]float64, r.nodes)
	var scrapes errgroup.Group
	for i, d := range r.cluster.Nodes {
		scrapes.Go(func() (err error) {
			values[i], err = scrapeMetric(d.URL("metrics"), metric, "")
			return err
		})
	}
	err, total := scrapes.Wait(), 0.0
	for _, v := range values {
		total += v
	}
	return total, err
}

func (r *linkRun) awaitCopies(ctx context.Context, want float64) error {
	for {
		copies, err := r.sum("estorajed_store_keys")
		if err != nil || copies >= want {
			return err
		}
		if err := sleep.For(ctx, 100*time.Millisecond); err != nil {
			return fmt.Errorf("the nodes hold %.0f of %.0f copies: %w", copies, want, err)
		}
	}
}

var linkClient = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 512}}

// transfer sends one request. A read must return size bytes.
func transfer(ctx context.Context, method, url string, body []byte, size int) error {
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := linkClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	n, err := io.Copy(io.Discard, resp.Body)
	if err == nil && (resp.StatusCode >= http.StatusMultipleChoices || method == http.MethodGet && n != int64(size)) {
		err = fmt.Errorf("%s %s: %s, %d bytes", method, url, resp.Status, n)
	}
	return err
}

// timeEach returns how many milliseconds each of n requests took.
func timeEach(n int, request func(i int) error) (millis []float64, err error) {
	for i := 0; i < n && err == nil; i++ {
		began := time.Now()
		err = request(i)
		millis = append(millis, time.Since(began).Seconds()*1000)
	}
	return millis, err
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return b
}

func sizeText(bytes int) string {
	if bytes < 1<<20 {
		return fmt.Sprint(bytes>>10, " KiB")
	}
	return fmt.Sprint(bytes>>20, " MiB")
}
