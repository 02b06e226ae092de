package cli

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/estorajed/estorajed/internal/datadir"
	"github.com/estorajed/estorajed/internal/node"
	"github.com/estorajed/estorajed/internal/security"
)

// rescue is the last resort after etcd has permanently lost its majority. It creates a new etcd cluster on a surviving
// node. Its arguments name the nodes whose disks are lost.
func rescue(ctx context.Context, in *invocation) error {
	loss, err := rescueDirectory(ctx, in)
	switch {
	case err != nil:
		return usageError{err}
	case len(in.words) == 0 && !in.args.On("yes"):
		fmt.Fprintln(in.stdout, "nothing was changed yet. To rebuild etcd from this node's copy of the members and the ring, repeat the command with -yes.")
		return errReported
	case len(in.words) == 0:
		fmt.Fprintf(in.stdout, "etcd was rebuilt, and this node can start again; %s.\nOn every other node, remove the 'etcd' folder from the data directory before starting that node.\n", loss)
		return nil
	case !in.args.On("yes"):
		fmt.Fprintf(in.stdout, "nothing was changed yet. If you give up %s: %s.\nTo give up these nodes permanently, repeat the command with -yes.\n", strings.Join(in.words, " and "), loss)
		return errReported
	}
	fmt.Fprintf(in.stdout, "this node can start again, without %s; %s.\nOn every other surviving node, remove the 'etcd' folder from the data directory before starting that node.\n", strings.Join(in.words, " and "), loss)
	return nil
}

func rescueDirectory(ctx context.Context, in *invocation) (_ fmt.Stringer, err error) {
	c := in.config
	if _, err := os.Stat(c.DataPath); err != nil {
		return nil, fmt.Errorf("the data directory %s: %w", c.DataPath, err)
	}
	owner := becomeOwner(c)
	defer func() { err = owner.explain(err) }()
	directory, err := datadir.Open(c.DataPath)
	if err != nil {
		return nil, err
	}
	defer directory.Close()
	defer func() { err = cmp.Or(err, owner.handOver(directory.Path)) }()
	storedName := ""
	if directory.Identity != nil {
		storedName = directory.Identity.Name
	}
	if c, err = c.WithName(storedName, ""); err != nil {
		return nil, err
	}
	nc := nodeConfig(c, in.build)
	nc.Directory, nc.Logger = directory, hclog.NewNullLogger()
	if c.UsesPeerTLS() {
		certificates, err := renewAndOpen(c, in.getenv)
		if err != nil {
			return nil, err
		}
		nc.Network = security.NewNetwork(certificates, false, func(string, error) {})
	}
	return node.Rescue(ctx, nc, in.words, in.args.On("yes"))
}
