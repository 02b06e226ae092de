package main

import (
	"context"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

const teams = 1000

// measurePolicy compares a cluster that has one token with one that also has a token and a rule for each of many teams.
func (b *bench) measurePolicy(ctx context.Context) error {
	collector, err := b.startWatch(ctx)
	if err != nil {
		return err
	}
	defer collector.stop()
	file := filepath.Join(b.dir, "tokens.yaml")
	secret, err := token.Add(file, token.Token{Name: "load", Read: []string{""}, Write: []string{""}, Admin: true})
	if err != nil {
		return err
	}
	sides := []*side{{name: "one-token"}, {name: "many-teams"}}
	for i, s := range sides {
		defer s.stop()
		ports, err := harness.FreePorts(harness.Hosts(numNodes)...)
		if err != nil {
			return err
		}
		s.targetSettings = load{Port: ports.API, Hosts: numNodes, Plain: true, Token: secret}
		if err := b.launch(ctx, s, "/_ready", sharedKeys, b.defaultCommand(ports, collector.url, "-token-file="+file, "-open-metrics")); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		api := client.New(client.Config{URL: url.URL{Scheme: "http", Host: fmt.Sprint(nodeHost(0), ":", ports.API)}, Token: secret})
		ctx, cancel := context.WithTimeout(ctx, readyTimeout)
		defer cancel()
		if err := poll.Await(ctx, func() error { return addTeams(ctx, api, i*teams) }); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return b.printCosts(ctx, sides, "with one token", fmt.Sprintf("with %d tokens and %[1]d rules more", teams))
}

// addTeams makes the cluster hold its tokens, and adds a token and a quota for each of n teams.
func addTeams(ctx context.Context, api client.Client, n int) error {
	if _, err := api.AdoptPolicy(ctx); err != nil {
		return err
	}
	text, etag, err := api.Policy(ctx)
	if err != nil {
		return err
	}
	p, err := policy.Parse(text)
	if err != nil {
		return err
	}
	var quotas []string
	for i := range n {
		prefix := fmt.Sprintf("team-%d/", i)
		t := &token.Token{Name: prefix[:len(prefix)-1], Read: []string{prefix}, Write: []string{prefix}}
		t.NewSecret()
		p.Tokens[t.Name], quotas = t, append(quotas, prefix+"=1MiB")
	}
	if err = p.Rules.Set("quota", strings.Join(quotas, " ")); err == nil {
		_, err = api.ReplacePolicy(ctx, p.Text(), etag, false)
	}
	return err
}
