package cli

import (
	"context"
	"fmt"
	"time"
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
	node := t.connect(t.url, "") // /_ready needs no token
	node.Timeout = healthTimeout
	result, err := node.Ready(ctx)
	if err != nil {
		return err
	}
	if result.Trouble != "" {
		result.Status += "; " + result.Trouble
	}
	fmt.Fprintln(in.stdout, printable(result.Status))
	return nil
}
