//go:build system

package acceptance

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// A nameserver serves the search domain kv.test, in a test's own network.
type nameserver struct {
	wrap  []string // makes a command use it
	hosts sync.Map // addresses, by short name
	delay atomic.Int64
}

func startNameserver(t *testing.T) *nameserver {
	settings := filepath.Join(t.TempDir(), "resolv.conf")
	if err := os.WriteFile(settings, []byte("nameserver 127.0.0.53\nsearch kv.test\noptions timeout:10\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	c, err := net.ListenPacket("udp", "127.0.0.53:53")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	s := &nameserver{wrap: []string{"unshare", "-m", "sh", "-c", `mount --bind "$0" /etc/resolv.conf && exec "$@"`, settings}}
	go s.serve(c)
	return s
}

func (s *nameserver) serve(c net.PacketConn) {
	for buffer := make([]byte, 1500); ; {
		var m dnsmessage.Message
		n, client, err := c.ReadFrom(buffer)
		if err != nil || m.Unpack(buffer[:n]) != nil {
			return
		}
		q := m.Questions[0]
		m.Response, m.Authoritative = true, true
		if host, ok := s.hosts.Load(strings.TrimSuffix(q.Name.String(), ".kv.test.")); !ok {
			m.RCode = dnsmessage.RCodeNameError
		} else if q.Type == dnsmessage.TypeA {
			a := &dnsmessage.AResource{A: [4]byte(net.ParseIP(host.(string)).To4())}
			m.Answers = []dnsmessage.Resource{{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}, Body: a}}
		}
		text, _ := m.Pack()
		time.AfterFunc(time.Duration(s.delay.Load()), func() { _, _ = c.WriteTo(text, client) })
	}
}

func TestSystemSlowOrDeadDNSKeepsNoNodeOut(t *testing.T) {
	t.Parallel()
	needRoot(t)
	if !inOwnNetwork(t, 3) {
		return
	}
	t.Run("plain text", func(t *testing.T) {
		c := newTestCluster(t, 3, "-partitions=16")
		c.outlastDNS(t, "-url=http://n0")
	})
	t.Run("TLS", func(t *testing.T) {
		c, _ := newSecretCluster(t, 3, 3)
		c.outlastDNS(t, "-url=https://n0", "-cacert="+filepath.Join(c.Nodes[0].DataPath, "certs", "ca.crt"))
	})
}

func (c testCluster) outlastDNS(t *testing.T, url string, trust ...string) {
	dns, hosts := startNameserver(t), []string{"n0", "n1", "n2"}
	for i, d := range c.Nodes {
		dns.hosts.Store(hosts[i], d.Host)
		d.Flags[1] = "-initialCluster=" + harness.InitialCluster(hosts, d.Ports)
		d.Wrap, d.Flags = dns.wrap, append(d.Flags, "-host="+hosts[i], "-bind="+d.Host)
	}
	dns.delay.Store(int64(4 * time.Second)) // beyond the limits of all dials, also etcd's
	c.start(nil)
	health := slices.Concat(dns.wrap, []string{binary, "health", fmt.Sprint(url, ":", c.Nodes[0].Ports.API)}, trust)
	if out, err := exec.Command(health[0], health[1:]...).CombinedOutput(); err != nil {
		t.Errorf("health with slow DNS: %v: %s", err, out)
	}

	moved := c.Nodes[2]
	moved.Kill()
	moved.Host = harness.Hosts(4)[3]
	moved.Flags[len(moved.Flags)-1] = "-bind=" + moved.Host
	dns.hosts.Store("n2", moved.Host)
	c.launch(2)
	rig.Within(t, formTimeout, moved.AwaitReady)
	for i := range c.Nodes {
		c.node(i).awaitOutput("3 of 3 voters are healthy", "status")
	}

	dns.delay.Store(int64(time.Hour))
	for _, d := range c.Nodes {
		d.Kill()
	}
	c.start(nil)
	c.node(0).awaitOutput("3 of 3 voters are healthy", "status")
}

func TestSystemNodeJoinsOnlyWhereTheOthersReachIt(t *testing.T) {
	t.Parallel()
	needRoot(t)
	if !inOwnNetwork(t, 4) {
		return
	}
	c, _ := newSecretCluster(t, 4, 1)
	dns, first, unknown, known, late := startNameserver(t), c.node(0), c.node(1), c.node(2), c.node(3)
	withoutHost := slices.Concat(dns.wrap, []string{"sh", "-c", `data=$2; shift 4; exec "$0" -dataPath "$data" "$@"`})
	first.Wrap, unknown.Wrap, known.Wrap, late.Wrap = dns.wrap, withoutHost, withoutHost, dns.wrap
	late.Flags = append(late.Flags, "-host=late")
	dns.hosts.Store("node_3", known.Host)
	for i, d := range c.Nodes {
		d.Flags = append(d.Flags, "-bind="+d.Host)
		c.launch(i)
	}
	late.awaitOutput("the name late cannot be resolved", "health")
	first.awaitOutput(`"address": "node_3:`, "status", "-json")
	first.awaitOutput(`"address": "`+unknown.Address(), "status", "-json")
	dns.hosts.Store("late", late.Host)
	first.awaitOutput(`"address": "late:`, "status", "-json")

	first.awaitOutput("4 of 4 nodes serve", "status")
	unknown.stop()
	unknown.start()
	first.awaitOutput("4 of 4 nodes serve", "status")
	unknown.awaitOutput(`"address": "`+unknown.Address(), "status", "-json")
}
