package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/base/textfile"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/node/config"
)

// policyCommand prints the policy, or does what its first argument says.
func policyCommand(ctx context.Context, in *invocation) error {
	verb, file := strings.Join(in.words[:min(1, len(in.words))], ""), in.words[min(1, len(in.words)):]
	switch {
	case (verb == "apply") != (len(file) == 1):
		return usagef("write 'estorajed policy apply FILE'; nothing else takes a file")
	case in.args.Own["to"] != nil && verb != "" && verb != "token-file":
		return usagef("-to goes with 'estorajed policy' and 'estorajed policy token-file'")
	case in.args.On("dry-run") && verb != "apply", in.args.On("revive") && verb != "apply":
		return usagef("-dry-run and -revive go with 'estorajed policy apply FILE'")
	}
	t, err := findCoordinator(ctx, in)
	if err != nil {
		return err
	}
	switch t.node.Timeout = changeTimeout; verb {
	case "apply":
		return applyPolicy(ctx, in, t, file[0])
	case "adopt":
		return adoptPolicy(ctx, in, t)
	case "drop":
		return dropPolicy(ctx, in, t)
	}
	p, _, err := fetchPolicy(ctx, t)
	if err != nil {
		return err
	}
	text := p.Text()
	if verb == "token-file" {
		text = p.TokenFile(time.Now())
	} else if p.Restoring {
		in.note("remove the line 'restoring: true' from a file that you keep: after the recovery, it would shut clients out again")
	}
	_, err = io.WriteString(in.stdout, text)
	return err
}

func fetchPolicy(ctx context.Context, t *target) (p *policy.Policy, etag string, err error) {
	text, etag, err := t.node.Policy(ctx)
	if err == nil {
		p, err = policy.Parse(text)
	}
	return p, etag, explainOldNode(err)
}

func explainOldNode(err error) error {
	if isOlderRelease(err) {
		return errors.New("the node's release cannot hold tokens and rules for the cluster: upgrade all nodes")
	}
	return err
}

// readPolicy reads a file, or standard input.
func (in *invocation) readPolicy(path string) (wanted *policy.Policy, text []byte, err error) {
	source := in.stdin
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, nil, usageError{err}
		}
		defer f.Close()
		source = f
	}
	text, err = io.ReadAll(io.LimitReader(source, 4*policy.BytesMax+1))
	if err == nil {
		wanted, err = policy.Parse(text)
	}
	if err != nil {
		return nil, nil, usagef("the policy %s: %s; nothing was changed", config.Quote(path), printable(err.Error()))
	}
	return wanted, text, nil
}

func applyPolicy(ctx context.Context, in *invocation, t *target, path string) error {
	wanted, text, err := in.readPolicy(path)
	if err != nil {
		return err
	}
	var first string // the text that the file was compared with
	return editPolicy(ctx, in, t, func(p *policy.Policy) error {
		present := *p
		for _, t := range wanted.Sorted() {
			if present.Tokens[t.Name] == nil && t.Ended(time.Now().Add(-policy.ExpiredKept)) {
				in.note("the token " + t.Name + " has expired, so it is left out")
				delete(wanted.Tokens, t.Name)
			}
		}
		if err := checkExclusions(&present, wanted, textfile.Decode(text)); err != nil {
			return usagef("the policy %s: %s; nothing was changed", config.Quote(path), printable(err.Error()))
		}
		if *p = *wanted; first == "" {
			first = present.Text()
			return nil
		}
		if _, err := p.Succeed(&present, in.args.On("revive")); err != nil || present.Text() != first && policy.Diff(&present, p) != nil {
			return cmp.Or(err, errors.New("somebody has changed the policy meanwhile, and the file would undo that; nothing was changed: look again with -dry-run"))
		}
		return nil
	})
}

// checkExclusions refuses a new prefix in quotes that reads like an exclusion from the token's other prefixes. Parse
// cannot do that, because a stored policy may have one.
func checkExclusions(present, wanted *policy.Policy, text string) error {
	for _, t := range wanted.Sorted() {
		was := cmp.Or(present.Tokens[t.Name], &token.Token{})
		for _, list := range []token.Prefixes{t.Read, t.Write} {
			for _, prefix := range list {
				if rest, isNegated := strings.CutPrefix(prefix, "!"); isNegated && list.Match(rest) && !slices.Contains(was.Read, prefix) && !slices.Contains(was.Write, prefix) {
					before, _, _ := strings.Cut(text, prefix)
					return fmt.Errorf("line %d: ! excludes nothing, so the token %s would get %.64q: list only the prefixes that are meant", 1+strings.Count(before, "\n"), t.Name, rest)
				}
			}
		}
	}
	return nil
}

func adoptPolicy(ctx context.Context, in *invocation, t *target) error {
	spread, err := t.node.AdoptPolicy(ctx)
	if err != nil {
		return explainOldNode(err)
	}
	printSpread(in, spread)
	fmt.Fprintln(in.stdout, "The cluster holds the tokens and rules; those in the nodes' own settings are ignored from now on.\nEach token with -admin can now make any token.")
	if p, _, err := fetchPolicy(ctx, t); err == nil && p.Open {
		fmt.Fprintln(in.stdout, "Clients still need no token. Hand tokens out, and then remove 'open: true' with 'estorajed policy apply'.")
	}
	return nil
}

func dropPolicy(ctx context.Context, in *invocation, t *target) error {
	p, _, err := fetchPolicy(ctx, t)
	if err == nil && p.Restoring { // a node of 0.6 would not refuse
		return fmt.Errorf("%w; nothing was changed", policy.ErrRestoring)
	}
	if err == nil {
		for _, token := range p.Sorted() {
			if p.Open {
				fmt.Fprintf(in.stderr, "The token %s is then forgotten.\n", token.Name)
			} else if !token.Expires.IsZero() && !token.Ended(time.Now()) {
				fmt.Fprintf(in.stderr, "The token %s then no longer expires, and works until you remove it from the files.\n", token.Name)
			}
		}
		err = confirm(ctx, in, "change", "back to the nodes' own tokens and rules", "")
	}
	if err != nil && client.CodeOf(err) != errcode.NotFound { // a repeated drop still waits for all nodes
		return err
	}
	spread, err := t.node.DropPolicy(ctx)
	if client.CodeOf(err) == errcode.CommandFailed {
		return fmt.Errorf("%w; 'estorajed policy token-file' prints the file that each node needs, and 'estorajed policy' the rules", err)
	} else if err != nil {
		return err
	}
	printSpread(in, spread)
	fmt.Fprintln(in.stdout, "Each node uses its own token file and rules.")
	return nil
}
