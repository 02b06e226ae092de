package rig

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// A Joined is a cluster from 'estorajed init' and 'join'. Its nodes run inside those commands.
type Joined struct {
	*harness.Cluster
	Token string   // the admin's
	env   []string // from the line that init has printed
}

// Init configures n nodes, and starts the first few of them. Join starts another.
func Init(t testing.TB, binary string, n, started int) *Joined {
	t.Helper()
	c := &Joined{Cluster: NewCluster(t, binary, t.TempDir(), n)}
	c.env = strings.Fields(c.setUp(t, 0, `export (.*)\n`, "init"))
	_, c.Token, _ = strings.Cut(c.env[len(c.env)-1], "=")
	for i := 1; i < started; i++ {
		c.Join(t, i)
	}
	return c
}

// Join makes the node with that index a member, by an invitation of the first node.
func (c *Joined) Join(t testing.TB, i int) {
	t.Helper()
	line, err := exec.Command(c.Nodes[0].Binary, "invite", "-dataPath", c.Nodes[0].DataPath).Output()
	check(t, err)
	c.setUp(t, i, `(has joined)`, strings.Fields(string(line))[1:]...)
}

// setUp launches a command, waits until it prints a match of pattern, and returns the pattern's group.
func (c *Joined) setUp(t testing.TB, i int, pattern string, command ...string) string {
	t.Helper()
	d := c.Nodes[i]
	d.Scheme, d.Flags = "https", append(command, "-name="+harness.NodeName(i))
	check(t, d.Launch())
	var match []string
	Within(t, startTimeout, func(ctx context.Context) error {
		return poll.Await(ctx, func() error {
			if match = regexp.MustCompile(pattern).FindStringSubmatch(d.Log()); match == nil {
				return fmt.Errorf("%s has not finished on %s", command[0], harness.NodeName(i))
			}
			return nil
		})
	})
	return match[1]
}

// Run runs a command as the admin does on any machine, and returns its output.
func (c *Joined) Run(t testing.TB, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), c.Nodes[0].Binary, args...)
	var stderr strings.Builder
	cmd.Env, cmd.Stderr = append(os.Environ(), c.env...), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("estorajed %q: %v\n%s", args, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}
