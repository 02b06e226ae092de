package main

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/packaging"
)

// startSecured starts three nodes like those of 'estorajed init': they have TLS on every port, and hold the load's token
// in their policy. Only the bench's probes and scrapes need neither.
func (b *bench) startSecured(ctx context.Context, s *side, ports harness.Ports, collectorURL string, flags ...string) error {
	certs, holders := filepath.Join(b.dir, s.name+"-certs"), []security.Holder{{Name: "caddy"}}
	for i := range numNodes {
		holders = append(holders, security.Holder{Name: nodeName(i), Hosts: []string{nodeHost(i)}})
	}
	if _, err := security.Issue(certs, holders); err != nil {
		return err
	}
	tokens := filepath.Join(certs, "tokens.yaml")
	secret, err := token.Add(tokens, token.Token{Name: "load", Read: []string{""}, Write: []string{""}, Admin: true})
	if err != nil {
		return err
	}
	s.targetSettings = load{Port: ports.API, Hosts: numNodes, CA: filepath.Join(certs, "ca.crt"), Token: secret}
	plain := b.defaultCommand(ports, collectorURL, flags...)
	err = b.launch(ctx, s, "/_ready", sharedKeys, func(i int, name, dir string) []string {
		return append(plain(i, name, dir), "-tls=optional", "-certs="+filepath.Join(certs, name), "-token-file="+tokens, "-open-metrics",
			"-initialCluster="+strings.ReplaceAll(initialCluster(ports.EtcdPeer), "http://", "https://"))
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	api := s.adminClient()
	return poll.Await(ctx, func() error {
		_, err := api.AdoptPolicy(ctx)
		return err
	})
}

// adminClient returns a client for the first node of a secured side.
func (s *side) adminClient() client.Client {
	return client.New(client.Config{URL: url.URL{Scheme: "http", Host: localAddr(s.targetSettings.Port)}, Token: s.targetSettings.Token})
}

// startCaddy sends a secured side's loads through Caddy, with the shipped Caddyfile and TLS on both hops. Caddy shares the
// generator's core, because a balancer has a machine of its own.
func (b *bench) startCaddy(ctx context.Context, s *side) error {
	var nodes []string
	for i := range numNodes {
		nodes = append(nodes, fmt.Sprint(nodeHost(i), ":", s.targetSettings.Port))
	}
	dir := filepath.Join(b.dir, s.name+"-caddy")
	caddyfile := filepath.Join(dir, "Caddyfile")
	caddy, err := harness.NewBalancer(b.caddy, caddyfile, dir, 0, nodes...)
	if err != nil {
		return err
	}
	if err := os.WriteFile(caddyfile, []byte(packaging.Caddy), 0o600); err != nil {
		return err
	}
	if _, err := security.Issue(dir, []security.Holder{{Name: "site", Hosts: []string{harness.Host}}}); err != nil {
		return err
	}
	env := []string{
		"env", "BALANCER_SCHEME=https", "BALANCER_SITE=" + filepath.Join(dir, "site"),
		"BALANCER_TLS=on", "BALANCER_CERTS=" + filepath.Join(filepath.Dir(s.targetSettings.CA), "caddy"),
	}
	p, err := b.spawn(ctx, generatorCore, caddy.LogPath, slices.Concat(env, caddy.Env, caddy.Args)...)
	if err != nil {
		return err
	}
	s.balancer = p
	s.targetSettings = load{Port: caddy.Port, CA: filepath.Join(dir, "ca.crt"), Token: s.targetSettings.Token}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	err = poll.Await(ctx, func() error {
		_, err := s.withTarget(load{Method: "GET", Conns: 1, Count: 1, ValueSize: b.valueSize}).runHTTP()
		return err
	})
	if err != nil {
		return fmt.Errorf("%s did not start; 'make caddy' builds it: %w\n%s", b.caddy, err, p.logTail())
	}
	return nil
}
