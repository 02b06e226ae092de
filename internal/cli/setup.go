package cli

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/node/daemon/setup"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/node/config"
)

// A machine is this one, while init or join makes it a node.
type machine struct {
	*setup.Setup
	in *invocation
}

func openSetup(in *invocation, isOwn bool) (*machine, error) {
	s, err := setup.Open(setup.Request{Command: in.command.name, Config: in.config, Getenv: in.getenv, IsOwn: isOwn})
	return &machine{s, in}, err
}

// hasCA reports whether the node with these settings trusts that CA.
func hasCA(c config.Config, pin security.Pin) bool {
	ca, _, _ := security.ReadCA(c.Certificates)
	list, _ := security.ParseCertificates(ca)
	return slices.ContainsFunc(list, func(c *x509.Certificate) bool { return sha256.Sum256(c.Raw) == pin })
}

// run starts the node, and calls finish. Without systemd, the node then goes on in this process, until Ctrl-C.
func (s *machine) run(ctx context.Context, finish func(context.Context) error) error {
	if s.IsService {
		fmt.Fprintln(s.in.stderr, "Starting the service estorajed.")
		start := map[bool]string{false: "start", true: "restart"}[s.Changed]
		if err := systemctl(ctx, "enable"); err != nil {
			return err
		}
		if err := systemctl(ctx, start); err != nil {
			return err
		}
		return finish(ctx)
	}
	node := s.local()
	node.stdout = io.Discard // the command has its own greeting
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	finished := make(chan error, 1)
	go func() {
		err := finish(ctx)
		if err == nil {
			fmt.Fprintf(s.in.stderr, "The node runs until Ctrl-C. To start it again: estorajed -config %s\n", rules.Quote(s.File))
		}
		if finished <- err; err != nil {
			stop()
		}
	}()
	err := serve(ctx, node)
	stop()
	return cmp.Or(err, <-finished)
}

// local returns an invocation that has the node's settings, and no token or URL of the user's.
func (s *machine) local() *invocation {
	in := *s.in
	in.args, _ = config.SplitArgs([]string{"-config", s.File}, nil)
	in.environ = slices.DeleteFunc(slices.Clone(in.environ), func(pair string) bool { return strings.HasPrefix(pair, "ESTORAJED_") })
	in.command, in.config, in.getenv = command{name: in.command.name}, s.Config, config.EnvLookup(in.environ)
	return &in
}

// systemctl runs a command on the node's unit. Its error has the node's last words.
func systemctl(ctx context.Context, verb string) error {
	out, err := exec.CommandContext(ctx, "systemctl", "--quiet", verb, "estorajed").CombinedOutput()
	if err == nil || ctx.Err() != nil {
		return nil
	}
	last, _ := exec.CommandContext(ctx, "journalctl", "--quiet", "--unit=estorajed", "--identifier=estorajed", "--priority=err", "--lines=1", "--output=cat").Output()
	return fmt.Errorf("the service does not run: %s; 'journalctl -u estorajed' has more; repeat this command once that is mended",
		cmp.Or(strings.TrimPrefix(strings.TrimSpace(string(last)), "estorajed: "), strings.TrimSpace(string(out)), err.Error()))
}

const setupPollInterval = 250 * time.Millisecond

// await asks the node for its status, until pending returns "". It shows what pending says meanwhile.
func (s *machine) await(ctx context.Context, pending func(apitypes.Status) string) (t *target, status apitypes.Status, err error) {
	var shown string
	var shownAt time.Time
	for {
		if t, err = selectTarget(s.local()); err == nil { // a start makes the certificate and the token
			status, err = t.node.Status(ctx)
			t.node.CloseIdleConnections()
		}
		waiting := "the node is starting"
		if err == nil {
			if waiting = status.Waiting; waiting == "" && status.Partitions > 0 {
				if waiting = pending(status); waiting == "" {
					return t, status, nil
				}
			}
		} else if s.IsService {
			if err := systemctl(ctx, "is-active"); err != nil {
				return nil, status, err
			}
		}
		if waiting != shown && time.Since(shownAt) > 2*time.Second {
			fmt.Fprintf(s.in.stderr, "... %s\n", printable(waiting))
			shown, shownAt = waiting, time.Now()
		}
		if sleep.For(ctx, setupPollInterval) != nil {
			return nil, status, errors.New("interrupted; repeat this command to go on")
		}
	}
}
