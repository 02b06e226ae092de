package main

import (
	"context"
	"fmt"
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

// measureAgainstNginx compares one node with nginx, for the sizes of values that build caches have.
func (b *bench) measureAgainstNginx(ctx context.Context) error {
	nginx, nginxPort, err := b.startNginx(ctx)
	if err != nil {
		return err
	}
	defer nginx.stop()
	d, err := b.startDaemon(ctx, "beside-nginx", 1)
	if err != nil {
		return err
	}
	defer d.Kill()
	var rows []string
	for _, size := range []int{16 << 10, 200 << 10, 8 << 20} {
		for _, method := range []string{http.MethodPut, http.MethodGet} {
			var rates [2][]float64
			var ratios []float64
			for round := range b.rounds {
				for i, port := range []int{nginxPort, d.Ports.API} {
					l := load{Port: port, Method: http.MethodPut, Conns: largeCallers, Count: largeKeys, ValueSize: size}
					if _, err := b.runLoad(ctx, l); err != nil {
						return err
					}
					unix.Sync() // the other server's writes must not slow this one down
					l.Method, l.Count, l.Keys, l.Duration = method, 0, largeKeys, b.duration
					r, err := b.runLoad(ctx, l)
					if err != nil {
						return err
					}
					rates[i] = append(rates[i], r.rate())
				}
				ratios = append(ratios, rates[1][round]/rates[0][round])
			}
			rows = append(rows, fmt.Sprintf("| %s | %d | %.0f | %.0f | **%.2f** |", method, size>>10, median(rates[0]), median(rates[1]), median(ratios)))
		}
	}
	printTable("operation | value, KiB | nginx req/s | estorajed req/s | ratio", rows)
	return nil
}

func (b *bench) startNginx(ctx context.Context) (p *process, port int, err error) {
	dir, err := b.makeFolder("nginx")
	if err != nil {
		return nil, 0, err
	}
	ports, err := harness.FreePorts()
	if err != nil {
		return nil, 0, err
	}
	config := filepath.Join(dir, "nginx.conf")
	if err := os.WriteFile(config, fmt.Appendf(nil, nginxConfig, dir, localAddr(ports.API)), 0o600); err != nil {
		return nil, 0, err
	}
	if p, err = b.spawn(ctx, serverCore, dir+".log", "/usr/sbin/nginx", "-e", "stderr", "-c", config); err != nil {
		return nil, 0, err
	}
	if err := p.awaitServing(ctx, "http://"+localAddr(ports.API)+"/nginx.conf"); err != nil {
		p.stop()
		return nil, 0, err
	}
	return p, ports.API, nil
}
