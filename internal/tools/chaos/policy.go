package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// An access is the token of the campaign's clients. Only the nodes' first start names its file.
type access struct{ tokenFile, secret string }

func newAccess(dir string) (a access, err error) {
	a.tokenFile = filepath.Join(dir, "tokens.yaml")
	a.secret, err = token.Add(a.tokenFile, token.Token{Name: "clients", Read: []string{""}, Write: []string{""}, Admin: true})
	return a, err
}

func (a access) Token() string { return a.secret }

type guardedBalancer struct {
	*harness.Balancer
	access
}

const (
	policyPause  = 700 * time.Millisecond // between two changes
	probeTimeout = time.Second
)

// policyChanges is the record of the changes so far. Each makes a token and a public prefix, and ends all earlier ones.
type policyChanges struct {
	attempts int
	done     []policyChange  // those that have succeeded
	learned  map[*member]int // how many of them each node must know
	refusals atomic.Int64
}

type policyChange struct {
	attempt        int
	secret, public string
}

// changePolicies changes the policy at one node after the other, and probes all nodes after each change.
func (c *campaign) changePolicies(ctx context.Context) {
	for range sleep.Every(ctx, policyPause) {
		_ = c.changePolicy(ctx) // any request may fail during a fault
		c.recordViolation(c.probePolicy(ctx))
	}
}

func (c *campaign) changePolicy(ctx context.Context) error {
	p := &c.policy
	p.attempts++
	at := c.members[p.attempts%len(c.members)]
	readCtx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	text, etag, err := at.client.API.Policy(readCtx)
	if err != nil {
		return err
	}
	next, err := policy.Parse(text)
	if err != nil {
		return err
	}
	token := &token.Token{Name: "changing", Read: []string{""}}
	change := policyChange{p.attempts, token.NewSecret(), fmt.Sprintf("public/%d/", p.attempts)}
	next.Tokens[token.Name] = token
	if err := next.Rules.Set("public", change.public); err != nil {
		return err
	}
	spread, err := at.client.API.ReplacePolicy(ctx, next.Text(), etag, false)
	if err != nil {
		return err
	}
	if p.done = append(p.done, change); p.learned == nil {
		p.learned = map[*member]int{}
	}
	for _, m := range c.members {
		if slices.Contains(spread.InForce, m.String()) {
			p.learned[m] = len(p.done)
		}
	}
	return nil
}

// probePolicy holds each node to the changes that it has confirmed, and to those that were made before it was down.
func (c *campaign) probePolicy(ctx context.Context) error {
	p := &c.policy
	var probes errgroup.Group
	isDown := make([]bool, len(c.members))
	for i, m := range c.members {
		probes.Go(func() error {
			refuses := func(what, secret, prefix string) error {
				status, err := probe(ctx, m, secret, prefix)
				if isDown[i] = isDown[i] || errors.Is(err, syscall.ECONNREFUSED); status == http.StatusNotFound {
					return fmt.Errorf("%s has served %s", m, what)
				} else if status == http.StatusUnauthorized {
					p.refusals.Add(1)
				}
				return nil
			}
			err, n := refuses("a request without a token", "", "private/"), p.learned[m]
			if n > 1 {
				ended := p.done[n-2]
				err = errors.Join(err, refuses("a revoked token", ended.secret, "private/"), refuses("a prefix that is no longer public", "", ended.public))
			}
			if n > 0 && p.done[n-1].attempt == p.attempts { // no later attempt can have ended it
				if status, _ := probe(ctx, m, p.done[n-1].secret, "private/"); status == http.StatusUnauthorized {
					err = errors.Join(err, fmt.Errorf("%s has refused a new token", m))
				}
			}
			return err
		})
	}
	err := probes.Wait()
	for i, m := range c.members {
		if isDown[i] && p.learned != nil {
			p.learned[m] = len(p.done)
		}
	}
	return err
}

// probe reads an absent key, so 404 means that it was served. The read is eventual: even a node that is alone serves it.
func probe(ctx context.Context, m *member, secret, prefix string) (status int, err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	c := harness.NewClient(m.Daemon, 0).API
	defer c.CloseIdleConnections()
	r := client.Request{Path: client.KeyPath(prefix + "absent"), Query: map[string][]string{"consistency": {"eventual"}}}
	if secret != "" {
		r.Header = http.Header{"Authorization": {"Bearer " + secret}}
	}
	resp, err := c.Do(ctx, r)
	if err != nil {
		return 0, err
	}
	return resp.StatusCode, resp.Body.Close()
}

// checkPolicyEverywhere expects a change to reach all nodes of a cluster that has recovered.
func (c *campaign) checkPolicyEverywhere(ctx context.Context) error {
	waitCtx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	err := poll.Await(waitCtx, func() error {
		if err := c.changePolicy(waitCtx); err != nil {
			return fmt.Errorf("the policy cannot be changed: %w", err)
		}
		for _, m := range c.members {
			if c.policy.learned[m] < len(c.policy.done) {
				return fmt.Errorf("%s does not confirm a change of the policy", m)
			}
		}
		return nil
	})
	return errors.Join(err, c.probePolicy(ctx))
}
