package daemon

import (
	"cmp"
	"context"
	"fmt"
	"os"

	"github.com/hashicorp/go-hclog"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/node"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// Rescue is node.Rescue, for a node that is stopped.
func Rescue(ctx context.Context, p Process, lost []string, confirmed bool) (loss fmt.Stringer, err error) {
	err = onStoppedNode(p, func(c node.Config) (err error) {
		loss, err = node.Rescue(ctx, c, lost, confirmed)
		return err
	})
	return loss, err
}

// Rejoin is node.Rejoin, for a node that is stopped.
func Rejoin(p Process) error { return onStoppedNode(p, node.Rejoin) }

// onStoppedNode locks the data directory while work runs, as its owner.
func onStoppedNode(p Process, work func(node.Config) error) (err error) {
	c := p.Config
	if _, err := os.Stat(c.DataPath); err != nil {
		return fmt.Errorf("the data directory %s: %w", c.DataPath, err)
	}
	owner := becomeOwner(c)
	defer func() { err = owner.explain(err) }()
	directory, err := datadir.Open(c.DataPath)
	if err != nil {
		return err
	}
	defer directory.Close()
	defer func() { err = cmp.Or(err, owner.HandOver(directory.Path)) }()
	if c, err = c.WithName(storedName(directory), ""); err != nil {
		return err
	}
	if c, err = settleHost(context.Background(), c, false); err != nil {
		return err
	}
	nc := nodeConfig(c, p.Version)
	nc.Directory, nc.Logger = directory, hclog.NewNullLogger()
	if c.UsesPeerTLS() {
		certificates, err := renewAndOpen(c, p.Getenv)
		if err != nil {
			return err
		}
		nc.Network = security.NewNetwork(certificates, false, func(string, error) {})
	}
	return work(nc)
}
