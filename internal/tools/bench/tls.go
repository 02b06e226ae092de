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
	"strings"
)

// measureTLS measures what TLS and a token cost. It runs two clusters, one with both and one with neither. The same HTTP
// client puts them under load in turn.
func (b *bench) measureTLS(ctx context.Context) error {
	sides := []*side{{name: "plain"}, {name: "secured", secured: true}}
	stop, err := b.startSides(ctx, sides)
	defer stop()
	if err != nil {
		return err
	}
	sides[0].targetSettings.Plain = true
	return b.printCosts(ctx, sides, "without TLS", "with a token, and TLS on every port")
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
		sent := i
		return func(ctx context.Context, key string) error {
			sent++
			method := l.methodOf(sent)
			var body io.Reader
			if method == http.MethodPost {
				body = strings.NewReader(value)
			}
			r, err := http.NewRequestWithContext(ctx, method, baseURL+"/"+key+query, body)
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
			if resp.StatusCode >= http.StatusBadRequest || method == http.MethodGet && n != int64(l.ValueSize) {
				err = errors.Join(err, fmt.Errorf("%s %s: %s, %d bytes", method, r.URL, resp.Status, n))
			}
			return errors.Join(err, resp.Body.Close())
		}
	})
}
