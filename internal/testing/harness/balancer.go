package harness

import (
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/estorajed/estorajed/internal/testing/freeport"
)

// A Balancer is Caddy with the configuration that the product ships.
type Balancer struct {
	Program
	Port int
}

// NewBalancer configures a balancer that listens on Host at the given port, or at a free port if port is 0. Each
// upstream is the host:port of a node's API. Caddy's own files and its log go to dir. NewBalancer does not start Caddy.
func NewBalancer(binary, caddyfile, dir string, port int, upstreams ...string) (*Balancer, error) {
	if port == 0 {
		ports, err := freeport.Free(1, Host)
		if err != nil {
			return nil, err
		}
		port = ports[0]
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	b := &Balancer{Port: port}
	b.LogPath = filepath.Join(dir, "log")
	b.Env = []string{
		"BALANCER_BIND=" + Host, "BALANCER_PORT=" + strconv.Itoa(port), "BALANCER_NODES=" + strings.Join(upstreams, " "),
		"XDG_DATA_HOME=" + dir, "XDG_CONFIG_HOME=" + dir,
	}
	b.Args = []string{binary, "run", "--adapter", "caddyfile", "--config", caddyfile}
	b.Healthy = "http://" + b.Address() + "/_health" // Caddy answers this itself
	return b, nil
}

// Address is where clients connect: host:port.
func (b *Balancer) Address() string { return net.JoinHostPort(Host, strconv.Itoa(b.Port)) }
