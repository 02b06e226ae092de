package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/cli/client"
)

const teams = 1000

// measurePolicy compares a cluster that has one token with one that also has a token and a rule for each of many teams.
func (b *bench) measurePolicy(ctx context.Context) error {
	sides := []*side{{name: "one-token", secured: true}, {name: "many-teams", secured: true}}
	stop, err := b.startSides(ctx, sides)
	defer stop()
	if err != nil {
		return err
	}
	if err := addTeams(ctx, sides[1].adminClient()); err != nil {
		return err
	}
	return b.printCosts(ctx, sides, "with one token", fmt.Sprintf("with %d tokens and %[1]d rules more", teams))
}

// addTeams adds a token and a quota for each team.
func addTeams(ctx context.Context, api client.Client) error {
	text, etag, err := api.Policy(ctx)
	if err != nil {
		return err
	}
	p, err := policy.Parse(text)
	if err != nil {
		return err
	}
	var quotas []string
	for i := range teams {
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
