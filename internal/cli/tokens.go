package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/health"
)

// listTokens prints the tokens of the policy, or else those of the node's token file, whose grants no request tells.
func listTokens(ctx context.Context, in *invocation) error {
	t, err := findCoordinator(ctx, in)
	if err != nil {
		return err
	}
	uses, usesErr := t.node.TokenUses(ctx)
	p, _, err := fetchPolicy(ctx, t)
	inFile := client.CodeOf(err) == errcode.NotFound && len(uses.Tokens) > 0
	if inFile {
		in.note("these are the tokens of this node's file: 'sudo estorajed policy adopt' on a node moves them into the cluster")
		p, err = &policy.Policy{Tokens: map[string]*token.Token{}}, nil
	}
	if err != nil || usesErr != nil && !isOlderRelease(usesErr) {
		return cmp.Or(err, usesErr)
	}
	lastUses := map[string]string{}
	for _, u := range uses.Tokens {
		if lastUses[u.Name] = "none recorded\t-"; !u.LastUse.IsZero() {
			lastUses[u.Name] = u.LastUse.Local().Format(token.EndLayout) + "\t" + printable(u.From)
		}
		if inFile {
			p.Tokens[u.Name] = &token.Token{Name: u.Name}
		}
	}
	table := tabwriter.NewWriter(in.stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "TOKEN\tEXPIRES\tLAST USE\tFROM\tGRANTS")
	for _, t := range p.Sorted() {
		end := "never"
		if !t.Expires.IsZero() {
			end = t.Expires.Local().Format(token.EndLayout)
		}
		if t.Ended(time.Now()) {
			end += " (expired)"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", printable(t.Name), end, cmp.Or(lastUses[t.Name], "unknown\t-"), cmp.Or(strings.Join(policy.Grants(t), " "), "(see the token file)"))
	}
	if p.Open {
		in.note("the policy has 'open: true', so clients need no token")
	}
	if len(uses.Missing) > 0 {
		in.note("a token may have been used later at " + health.And(uses.Missing) + ", from which no answer came")
	}
	return table.Flush()
}
