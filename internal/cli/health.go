package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
)

// healthTimeout is shorter than the timeout of a container's health check. That leaves time to print why the check
// failed.
const healthTimeout = 2 * time.Second

// checkHealth prints the answer of /_ready in one line: "ready", followed by any problems that the node reports.
func checkHealth(ctx context.Context, in *invocation) error {
	t, err := findTarget(in)
	if err != nil {
		return err
	}
	if !in.args.On("settled") {
		return printHealth(ctx, in, t.connect(t.url, ""), client.Client.Ready) // /_ready needs no token
	}
	if len(t.named) <= 1 {
		return printHealth(ctx, in, t.connect(t.url, ""), client.Client.Settled)
	}
	for _, u := range t.named { // any of them may be the node that has just started
		if err := printHealth(ctx, in, t.connect(u, ""), client.Client.Settled); err != nil {
			return fmt.Errorf("%s: %w", u.Host, err)
		}
	}
	return nil
}

func printHealth(ctx context.Context, in *invocation, node client.Client, probe func(client.Client, context.Context) (apitypes.Result, error)) error {
	node.Timeout = healthTimeout
	result, err := probe(node, ctx)
	if err != nil {
		return err
	}
	if result.Trouble != "" {
		result.Status += "; " + result.Trouble
	}
	fmt.Fprintln(in.stdout, printable(result.Status))
	return nil
}
