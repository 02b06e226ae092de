package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/node/daemon"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/node/config"
)

const tokenExample = "token shop -read= -write=orders/"

// makeToken makes a token, adds its hash to the cluster's policy or to a token file, and prints the token.
func makeToken(ctx context.Context, in *invocation) error {
	a := in.args
	t := token.Token{Name: in.words[0], Read: a.Own["read"], Write: a.Own["write"], Metrics: a.On("metrics"), Admin: a.On("admin")}
	checked := t
	checked.Metrics = t.Metrics || a.Own["like"] != nil
	if err := checked.Validate(); err != nil {
		return usagef("%w; for example: estorajed %s", err, tokenExample)
	}
	if text := a.Last("ttl"); a.Own["ttl"] != nil {
		ttl, err := rules.ParseTTL(text)
		if err != nil || rules.LacksUnit(text) {
			return usagef("-ttl %s: write a TTL with its unit, such as 12h or 90d", config.Quote(text))
		}
		if ttl != 0 {
			t.Expires = time.Now().Add(ttl).UTC().Round(time.Second)
		}
	}
	for _, advice := range t.Advice() {
		in.note(advice)
	}
	switch file, err := tokenFile(in); {
	case err != nil:
		return usageError{err}
	case file != "":
		return addToFile(in, file, t)
	}
	node, err := findCoordinator(ctx, in)
	if err != nil {
		return err
	}
	var line string
	if a.On("export") {
		if line, err = exportLine(ctx, in, node); err != nil {
			return err
		}
	}
	secret, err := addToPolicy(ctx, in, node, t)
	if lost, ok := errors.AsType[*client.ConnectionError](err); ok && lost.NotSent() && !node.byURL {
		return usagef("%w; to make a token for nodes that do not run yet, give -token-file FILE", err)
	}
	if secret == "" {
		return err
	}
	if err != nil && a.Own["to"] != nil {
		return fmt.Errorf("%w; the file is unchanged, so revoke %s if it exists", err, t.Name)
	}
	if _, printErr := fmt.Fprintln(in.stdout, line+secret); printErr != nil {
		return fmt.Errorf("the token %s was made, but cannot be printed: %w; revoke it", t.Name, printErr)
	}
	if !t.Expires.IsZero() {
		fmt.Fprintf(in.stderr, "It works until %s.\n", t.Expires.Local().Format(token.EndLayout))
	} else if a.Own["like"] != nil {
		fmt.Fprintln(in.stderr, "It does not expire: -like copies only the grants, and -ttl sets a TTL.")
	}
	fmt.Fprintf(in.stderr, "This is the only time that the token is shown. To revoke it: estorajed revoke %s\n", t.Name)
	return err
}

// exportLine returns the shell line that lets commands on any machine reach the cluster. A token must follow it.
func exportLine(ctx context.Context, in *invocation, t *target) (string, error) {
	s, err := t.status(ctx)
	if err != nil {
		return "", err
	}
	line := "export " + config.URLVariable + "=" + rules.Quote(rosterOf(s).urls())
	if s.CA != "" {
		line += " " + config.CACertVariable + "=" + rules.Quote(s.CA)
	} else if t.url.Scheme == "https" {
		in.note("the cluster has a CA of your own: copy its ca.crt, and set " + config.CACertVariable + " to that file")
	}
	return line + " " + config.TokenVariable + "=", nil
}

// tokenFile returns the file that gets the new token, or "" if the cluster does. $ESTORAJED_URL does not divert it from
// the file of this machine's node.
func tokenFile(in *invocation) (string, error) {
	c, err := in.parseConfig(config.Sources{Args: in.args, Environ: in.environ, ReadFile: in.readFile, Installed: addressSettings})
	switch typed := in.args.Sets("token-file"); {
	case err != nil:
		return "", err
	case typed && (c.TokenFile == "" || in.args.Own["url"] != nil):
		return "", errors.New("give either the path of a file with -token-file, or a cluster")
	case typed && daemon.Inspect(c).HasPolicy:
		in.note("this machine's cluster holds its tokens, and ignores that file; without -token-file, the token is made for the cluster")
	case !typed && (in.args.Own["url"] != nil || daemon.Inspect(c).HasPolicy):
		return "", nil
	}
	return c.TokenFile, nil
}

func addToFile(in *invocation, file string, t token.Token) error {
	if !t.Expires.IsZero() || in.args.Own["like"] != nil || in.args.On("export") {
		return usagef("-ttl, -like and -export do not work with a token file: 'sudo estorajed policy adopt' moves the tokens into the cluster")
	}
	secret, err := token.Add(file, t)
	if err != nil {
		return usageError{err}
	}
	fmt.Fprintln(in.stdout, secret)
	fmt.Fprintf(in.stderr, "This is the only time that the token is shown. To revoke it, remove the entry %s from %s.\n", t.Name, printable(file))
	return nil
}

// addToPolicy returns the secret, which never leaves this process. It also does so if the outcome is unknown.
func addToPolicy(ctx context.Context, in *invocation, node *target, t token.Token) (secret string, err error) {
	secret = t.NewSecret()
	err = editPolicy(ctx, in, node, func(p *policy.Policy) error {
		made := t
		if in.args.Own["like"] != nil {
			model := p.Tokens[in.args.Last("like")]
			if model == nil {
				return noSuchToken(in.args.Last("like"))
			}
			made.Read, made.Write = slices.Concat(model.Read, t.Read), slices.Concat(model.Write, t.Write)
			made.Metrics, made.Admin = model.Metrics || t.Metrics, model.Admin || t.Admin
		}
		if old := p.Tokens[t.Name]; old != nil && old.SHA256 != t.SHA256 {
			return fmt.Errorf("there is a token named %s already; to make its successor: estorajed token %[1]s-2 -like %[1]s", t.Name)
		}
		p.Tokens[t.Name] = &made
		return nil
	})
	if _, mayExist := err.(unknownChange); err != nil && !mayExist {
		return "", err
	}
	return secret, err
}

func noSuchToken(name string) error {
	return fmt.Errorf("there is no token named %s ('estorajed tokens' lists them); nothing was changed", config.Quote(name))
}

// revoke also succeeds for a token that is revoked already, so that it can be repeated until all nodes confirm it.
func revoke(ctx context.Context, in *invocation) error {
	t, err := findCoordinator(ctx, in)
	if err != nil {
		return err
	}
	return editPolicy(ctx, in, t, func(p *policy.Policy) error {
		for _, name := range in.words {
			if p.Tokens[name] == nil && !p.WasRevoked(name) {
				return noSuchToken(name)
			}
		}
		for _, name := range in.words {
			if t := p.Tokens[name]; t != nil { // earlier releases let another name have the same secret
				maps.DeleteFunc(p.Tokens, func(twin string, other *token.Token) bool {
					if twin != name && other.SHA256 == t.SHA256 {
						in.note("the token " + twin + " has the same secret, so it is revoked, too")
					}
					return other.SHA256 == t.SHA256
				})
			}
		}
		return nil
	})
}
