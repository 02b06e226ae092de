package acceptance

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// enableTLS makes the nodes speak TLS with each other, with certificates of one new CA.
func (c testCluster) enableTLS() (certs string) {
	c.t.Helper()
	certs = filepath.Join(c.t.TempDir(), "certs")
	for i := range c.Nodes {
		c.enableNodeTLS(i, certs)
	}
	issueCerts(c.t, certs, c.Nodes[0].Flags[1])
	return certs
}

// enableNodeTLS changes the flags of a node to https.
func (c testCluster) enableNodeTLS(i int, certs string, flags ...string) {
	d := c.Nodes[i]
	d.Scheme = "https"
	d.Flags[1] = strings.ReplaceAll(d.Flags[1], "http://", "https://")
	d.Flags = append(d.Flags, "-certs", filepath.Join(certs, harness.NodeName(i)))
	d.Flags = append(d.Flags, flags...)
}

// checkOnlyNodeCertsAccepted checks that each node-to-node port accepts only node certificates, and that rejections are
// logged.
func (c testCluster) checkOnlyNodeCertsAccepted(certs string) {
	c.t.Helper()
	issueCerts(c.t, certs, "-client", "alice")
	other := filepath.Join(c.t.TempDir(), "other")
	issueCerts(c.t, other, "eve=127.0.0.1")
	caPEM, err := os.ReadFile(filepath.Join(certs, "ca.crt"))
	if err != nil {
		c.t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(caPEM)
	for i, d := range c.Nodes {
		for _, port := range []int{d.Ports.Peer, d.Ports.EtcdPeer, d.Ports.EtcdClient}[i : i+1] { // one port per node, as logging is rate-limited
			address := net.JoinHostPort(d.Host, fmt.Sprint(port))
			for _, tc := range []struct {
				folder, reason string
				accepted       bool
			}{
				{filepath.Join(certs, harness.NodeName(i)), "", true},
				{"", "didn't provide a certificate", false},
				{filepath.Join(certs, "alice"), `the certificate of \"alice\"`, false},
				{filepath.Join(other, "eve"), `the certificate of \"eve\"`, false},
			} {
				config := &tls.Config{RootCAs: roots}
				if tc.folder != "" {
					cert, err := tls.LoadX509KeyPair(filepath.Join(tc.folder, "tls.crt"), filepath.Join(tc.folder, "tls.key"))
					if err != nil {
						c.t.Fatal(err)
					}
					config.Certificates = []tls.Certificate{cert}
				}
				// At most one rejection per second is logged, and only after the client has seen it. So the line may
				// belong to an earlier attempt.
				before := len(d.Log())
				poll.Until(c.t, logTimeout, func() error {
					if accepted := acceptsConnection(address, config, tc.accepted); accepted != tc.accepted {
						c.t.Errorf("%s: a certificate from %q was accepted: %v, want %v", address, tc.folder, accepted, tc.accepted)
					}
					if !strings.Contains(d.Log()[before:], tc.reason) {
						return fmt.Errorf("the log of %s does not say %s:\n%s", address, tc.reason, d.Log()[before:])
					}
					return nil
				})
			}
			if acceptsConnection(address, nil, false) {
				c.t.Errorf("%s accepts plain text", address)
			}
		}
	}
}

// acceptsConnection sends the HTTP/2 preface to a server. It returns true if the server responds or waits for more
// input. If config is nil, the connection does not use TLS.
//
// A server on a busy machine can be silent for a second before it refuses. So the wait is longer if a refusal is
// expected. It stays below the server's own timeout for handshakes, whose expiry would look like a refusal.
func acceptsConnection(address string, config *tls.Config, expected bool) bool {
	wait := 4 * time.Second
	if expected {
		wait = time.Second
	}
	c, err := net.DialTimeout("tcp", address, wait)
	if err != nil {
		return false
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(wait))
	if config != nil {
		config.ServerName, _, _ = net.SplitHostPort(address)
		c = tls.Client(c, config)
	}
	if _, err := io.WriteString(c, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"); err != nil {
		return false
	}
	_, err = io.ReadFull(c, make([]byte, 1))
	return err == nil || errors.Is(err, os.ErrDeadlineExceeded)
}

// awaitAllVoters waits until every node reports that all nodes are healthy etcd voters.
func (c testCluster) awaitAllVoters(client *http.Client) {
	c.t.Helper()
	for _, d := range c.Nodes {
		poll.Until(c.t, outageTimeout, func() error {
			var s clusterStatus
			_, text, err := doRequest(client, "GET", d.URL("_cluster_status"), "")
			if err == nil {
				err = json.Unmarshal([]byte(text), &s)
			}
			if err != nil {
				return err
			}
			for _, v := range s.Etcd.Voters {
				if !v.Healthy {
					return fmt.Errorf("%s has no leader", v.Name)
				}
			}
			if len(s.Etcd.Voters) != len(c.Nodes) {
				return fmt.Errorf("%d voters, want %d", len(s.Etcd.Voters), len(c.Nodes))
			}
			return nil
		})
	}
}
