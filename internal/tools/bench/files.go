package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

// nginxConfig is a build cache as people set it up, with the data folder and the address to fill in. It runs as one
// process. nginx does not sync what it stores.
const nginxConfig = `daemon off; master_process off; pid %[1]s/pid; events {}
http {
	access_log off; sendfile on; keepalive_requests 1000000000; client_max_body_size 0;
	client_body_temp_path %[1]s/body; proxy_temp_path %[1]s/body; fastcgi_temp_path %[1]s/body; uwsgi_temp_path %[1]s/body; scgi_temp_path %[1]s/body;
	server { listen %[2]s; root %[1]s; dav_methods PUT; }
}`

// serveFiles implements 'bench files FOLDER ADDRESS': the simplest file server that is as durable as a build cache.
func serveFiles(args []string) error {
	return http.ListenAndServe(args[1], http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path := filepath.Join(args[0], filepath.Base(r.URL.Path))
		if r.Method != http.MethodPut {
			http.ServeFile(w, r, path)
			return
		}
		f, err := os.CreateTemp(args[0], "upload-")
		if err == nil {
			_, err = io.Copy(f, r.Body)
			err = errors.Join(err, f.Sync(), f.Close(), os.Rename(f.Name(), path))
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	}))
}

const fileConns = 16

// measureAgainstFileServers compares one node with two file servers, for the sizes of values that build caches have.
func (b *bench) measureAgainstFileServers(ctx context.Context) error {
	var rows []string
	for _, size := range []int{16 << 10, 200 << 10, 8 << 20} {
		starts := []func(context.Context, string) (*side, error){b.startNginx, b.startSynced, b.startFileNode}
		var rates [3][2][]float64 // by server; reads, then writes
		for range b.rounds {
			for i, start := range starts {
				reads, writes, err := b.measureFileServer(ctx, start, size)
				if err != nil {
					return err
				}
				rates[i][0], rates[i][1] = append(rates[i][0], reads), append(rates[i][1], writes)
			}
		}
		for op, method := range []string{http.MethodGet, http.MethodPut} {
			var toNginx, toSynced []float64
			for round, rate := range rates[2][op] {
				toNginx, toSynced = append(toNginx, rate/rates[0][op][round]), append(toSynced, rate/rates[1][op][round])
			}
			rows = append(rows, fmt.Sprintf("| %s | %d | %.0f | %.0f | %.0f | %.2f | **%.2f** |", method, size>>10,
				median(rates[0][op]), median(rates[1][op]), median(rates[2][op]), median(toNginx), median(toSynced)))
		}
	}
	printTable("operation | value, KiB | nginx req/s | synced req/s | estorajed req/s | ratio to nginx | ratio to synced", rows)
	return nil
}

// measureFileServer starts a server in a new folder, and returns its rates for reads of a few keys and writes of new ones.
// Key files that are written after the load count as its time.
func (b *bench) measureFileServer(ctx context.Context, start func(context.Context, string) (*side, error), size int) (reads, writes float64, err error) {
	dir, err := b.makeFolder("files")
	if err != nil {
		return 0, 0, err
	}
	defer os.RemoveAll(dir)
	s, err := start(ctx, dir)
	if err != nil {
		return 0, 0, err
	}
	defer s.stop()
	var rates []float64
	for _, l := range []load{
		{Method: http.MethodPut, Count: largeKeys},
		{Method: http.MethodGet, Keys: largeKeys, Duration: b.duration / 2},
		{Method: http.MethodPut, First: largeKeys, Duration: b.duration},
	} {
		unix.Sync() // earlier writes must not slow this load down
		l.Conns, l.ValueSize = fileConns, size
		r, err := b.runLoad(ctx, s.withTarget(l))
		if err != nil {
			return 0, 0, err
		}
		if l.First > 0 {
			work, err := s.settle(ctx)
			if err != nil {
				return 0, 0, err
			}
			r.Elapsed += work
		}
		rates = append(rates, r.rate())
	}
	return rates[1], rates[2], nil
}

func (b *bench) startFileNode(ctx context.Context, dir string) (*side, error) {
	s, err := b.startFileServer(ctx, dir, "/_ready", func(ports harness.Ports) ([]string, error) {
		return append(b.commandWith(ports), "-dataPath="+filepath.Join(dir, "data")), nil
	})
	if err == nil {
		s.defersWrites = true
	}
	return s, err
}

func (b *bench) startSynced(ctx context.Context, dir string) (*side, error) {
	return b.startFileServer(ctx, dir, "/log", func(ports harness.Ports) ([]string, error) {
		return []string{b.selfPath, "files", dir, localAddr(ports.API)}, nil
	})
}

func (b *bench) startNginx(ctx context.Context, dir string) (*side, error) {
	return b.startFileServer(ctx, dir, "/log", func(ports harness.Ports) ([]string, error) {
		config := filepath.Join(dir, "nginx.conf")
		return []string{"/usr/sbin/nginx", "-e", "stderr", "-c", config}, os.WriteFile(config, fmt.Appendf(nil, nginxConfig, dir, localAddr(ports.API)), 0o600)
	})
}

// startFileServer runs the command for free ports, and waits until it serves readyPath. Its log is the file dir/log.
func (b *bench) startFileServer(ctx context.Context, dir, readyPath string, command func(harness.Ports) ([]string, error)) (*side, error) {
	ports, err := harness.FreePorts()
	if err != nil {
		return nil, err
	}
	args, err := command(ports)
	if err != nil {
		return nil, err
	}
	p, err := b.spawn(ctx, serverCore, filepath.Join(dir, "log"), args...)
	if err != nil {
		return nil, err
	}
	if err := p.awaitServing(ctx, "http://"+localAddr(ports.API)+readyPath); err != nil {
		p.stop()
		return nil, err
	}
	return &side{targetSettings: load{Port: ports.API}, servers: []server{{p, nodeURL(0, ports.API) + "/metrics"}}}, nil
}
