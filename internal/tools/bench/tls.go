package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/testing/harness"
)

// measureTLS measures what TLS costs, between nodes and with clients. It runs two clusters, one with TLS on every port
// and one without TLS. The same HTTP client puts them under load in turn.
func (b *bench) measureTLS(ctx context.Context) error {
	collector, err := b.startWatch(ctx)
	if err != nil {
		return err
	}
	defer collector.stop()
	certDir, err := b.makeFolder("certs")
	if err != nil {
		return err
	}
	var holders []security.Holder
	for i := range numNodes {
		holders = append(holders, security.Holder{Name: nodeName(i), Hosts: []string{nodeHost(i)}})
	}
	if _, err := security.Issue(certDir, holders); err != nil {
		return err
	}
	sides := []*side{{name: "plain"}, {name: "secured"}}
	for i, s := range sides {
		defer s.stop()
		ports, err := harness.FreePorts(harness.Hosts(numNodes)...)
		if err != nil {
			return err
		}
		s.targetSettings = load{Port: ports.API, Hosts: numNodes, Plain: i == 0}
		command := b.defaultCommand(ports, collector.url)
		if i == 1 {
			s.targetSettings.CA = filepath.Join(certDir, "ca.crt")
			plainCommand := command
			command = func(i int, name, dir string) []string {
				// With -tls=optional, the nodes also accept plain HTTP, which this tool uses to check readiness.
				return append(plainCommand(i, name, dir), "-tls=optional", "-certs="+filepath.Join(certDir, name),
					"-initialCluster="+strings.ReplaceAll(initialCluster(ports.EtcdPeer), "http://", "https://"))
			}
		}
		if err := b.launch(ctx, s, "/_ready", sharedKeys, command); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return b.printCosts(ctx, sides, "without TLS", "with TLS on every port")
}

// printCosts prints the first side's processor time for each operation, and the second side's as a multiple of it.
func (b *bench) printCosts(ctx context.Context, sides []*side, first, second string) error {
	idle, err := idleCost(ctx, sides[0])
	if err != nil {
		return err
	}
	fmt.Printf("| processor time per request | rounds | %s, ms | %s |\n", first, second)
	fmt.Println("| --- | ---: | ---: | ---: |")
	for _, op := range operations() {
		c, err := b.compareCPU(ctx, op, optimalConns, sides, idle, 2*b.rounds, b.duration) // long rounds, so that handshakes matter little
		if err != nil {
			return err
		}
		fmt.Printf("| %s | %d | %.3f | %s |\n", op.title, len(c.costs[0]), median(c.costs[0]), formatRatio(1, c))
	}
	return nil
}

// runHTTP runs the load with Go's HTTP client, which can speak TLS. Each concurrent worker has its own connection.
func (l load) runHTTP() (result, error) {
	scheme, tlsConfig := "http", (*tls.Config)(nil)
	if l.CA != "" {
		pem, err := os.ReadFile(l.CA)
		if err != nil {
			return result{}, err
		}
		scheme, tlsConfig = "https", &tls.Config{RootCAs: x509.NewCertPool()}
		if !tlsConfig.RootCAs.AppendCertsFromPEM(pem) {
			return result{}, fmt.Errorf("%s has no certificate", l.CA)
		}
	}
	query := ""
	if l.Eventual {
		query = "?consistency=eventual"
	}
	value := strings.Repeat("v", l.ValueSize)
	return l.runCallers(context.Background(), func(i int) func(context.Context, string) error {
		client := http.Client{Transport: &http.Transport{TLSClientConfig: tlsConfig.Clone()}, Timeout: responseTimeout}
		baseURL := strings.Replace(nodeURL(l.hostOf(i), l.Port), "http", scheme, 1)
		return func(ctx context.Context, key string) error {
			var body io.Reader
			if l.Method == http.MethodPost {
				body = strings.NewReader(value)
			}
			r, err := http.NewRequestWithContext(ctx, l.Method, baseURL+"/"+key+query, body)
			if err != nil {
				return err
			}
			if l.Token != "" {
				r.Header.Set("Authorization", "Bearer "+l.Token)
			}
			resp, err := client.Do(r)
			if err != nil {
				return err
			}
			n, err := io.Copy(io.Discard, resp.Body)
			if resp.StatusCode >= http.StatusBadRequest || l.Method == http.MethodGet && n != int64(l.ValueSize) {
				err = errors.Join(err, fmt.Errorf("%s %s: %s, %d bytes", l.Method, r.URL, resp.Status, n))
			}
			return errors.Join(err, resp.Body.Close())
		}
	})
}
