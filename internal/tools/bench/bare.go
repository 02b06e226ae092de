package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strconv"

	"github.com/julienschmidt/httprouter"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

// serveBare implements 'bench bare', the minimal HTTP server that the daemon is compared with. GET reads a file, and
// POST discards the body. On a second port, /metrics reports how many objects the server has allocated.
func serveBare(args []string) error {
	flags := flag.NewFlagSet("bare", flag.ContinueOnError)
	port := flags.Int("port", 0, "")
	statsPort := flags.Int("stats-port", 0, "")
	dir := flags.String("dir", "", "")
	if err := flags.Parse(args); err != nil {
		return err
	}
	router := httprouter.New()
	router.GET("/:key", func(w http.ResponseWriter, _ *http.Request, p httprouter.Params) {
		value, err := os.ReadFile(filepath.Join(*dir, p.ByName("key")))
		if err != nil {
			http.Error(w, err.Error(), http.StatusNotFound)
			return
		}
		w.Header().Set("Content-Type", "application/octet-stream")
		_, _ = w.Write(value) // if this fails, the client reports it
	})
	router.POST("/:key", func(w http.ResponseWriter, r *http.Request, _ httprouter.Params) {
		_, _ = io.Copy(io.Discard, r.Body) // if this fails, the client reports it
		w.WriteHeader(http.StatusCreated)
	})
	stats := http.NewServeMux()
	stats.HandleFunc("/metrics", func(w http.ResponseWriter, _ *http.Request) {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		fmt.Fprintln(w, mallocsMetric, m.Mallocs)
	})
	errc := make(chan error, 2)
	go func() { errc <- http.ListenAndServe(localAddr(*statsPort), stats) }()
	go func() { errc <- http.ListenAndServe(localAddr(*port), router) }()
	return <-errc
}

func localAddr(port int) string { return net.JoinHostPort(harness.Host, strconv.Itoa(port)) }

// mallocsMetric is the metric in which the Prometheus Go client counts allocated objects.
const mallocsMetric = "go_memstats_mallocs_total"

// A bareServer is a running 'bench bare' process.
type bareServer struct {
	*process
	port       int
	metricsURL string
}

// startBare starts a bare server with the given number of keys, one file each.
func (b *bench) startBare(ctx context.Context, keys int) (*bareServer, error) {
	dir, err := b.makeFolder("bare")
	if err != nil {
		return nil, err
	}
	for i := range keys {
		if err := os.WriteFile(filepath.Join(dir, keyName(i)), make([]byte, b.valueSize), 0o600); err != nil {
			return nil, err
		}
	}
	ports, err := harness.FreePorts()
	if err != nil {
		return nil, err
	}
	s := &bareServer{port: ports.API, metricsURL: "http://" + localAddr(ports.Peer) + "/metrics"}
	s.process, err = b.spawn(ctx, serverCore, dir+".log", b.selfPath, "bare", "-port", strconv.Itoa(s.port), "-stats-port", strconv.Itoa(ports.Peer), "-dir", dir)
	if err != nil {
		return nil, err
	}
	for _, url := range []string{s.metricsURL, "http://" + localAddr(s.port) + "/" + keyName(0)} {
		if err := s.awaitServing(ctx, url); err != nil {
			s.stop()
			return nil, err
		}
	}
	return s, nil
}
