package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/estorajed/estorajed/internal/datadir"
	"github.com/estorajed/estorajed/internal/node"
	"github.com/estorajed/estorajed/internal/security"
)

// A rescue is the command 'estorajed rescue', the last resort after etcd has permanently lost its majority. It creates
// a new etcd cluster on a surviving node.
type rescue struct {
	lost      []string // names of the nodes whose disks are lost
	confirmed bool     // the user has confirmed with -yes
}

// parseRescue separates the arguments of 'estorajed rescue' from the flags. For any other command it returns args
// unchanged and a nil rescue.
func parseRescue(args []string) ([]string, *rescue, error) {
	if len(args) == 0 || args[0] != "rescue" {
		return args, nil, nil
	}
	r, rest := &rescue{}, slices.Clone(args[1:])
	r.confirmed = takeSwitch(&rest, "yes")
	for at := positionalIndex(rest); at >= 0; at = positionalIndex(rest) {
		r.lost = append(r.lost, rest[at])
		rest = slices.Delete(rest, at, at+1)
	}
	if len(r.lost) == 0 && !slices.ContainsFunc(rest, isHelp) {
		return nil, nil, errors.New("rescue needs the names of the nodes whose disks are lost: estorajed rescue NODE... [flags]")
	}
	return rest, r, nil
}

func (r *rescue) run(ctx context.Context, c Config, stdout, stderr io.Writer) int {
	loss, err := r.execute(ctx, c)
	switch {
	case err != nil:
		return refuse(stderr, err)
	case !r.confirmed:
		fmt.Fprintf(stdout, "nothing was changed yet. Without %s, %s.\nTo give up these nodes permanently, repeat the command with -yes.\n", strings.Join(r.lost, " and "), loss)
		return failed
	}
	fmt.Fprintf(stdout, "this node can start again, without %s; %s.\nOn every other surviving node, remove the 'etcd' folder from the data directory before starting that node.\n", strings.Join(r.lost, " and "), loss)
	return exitSuccess
}

func (r *rescue) execute(ctx context.Context, c Config) (fmt.Stringer, error) {
	if _, err := os.Stat(c.DataPath); err != nil {
		return nil, fmt.Errorf("the data directory %s: %w", c.DataPath, err)
	}
	directory, err := datadir.Open(c.DataPath)
	if err != nil {
		return nil, err
	}
	defer directory.Close()
	stored := ""
	if directory.Identity != nil {
		stored = directory.Identity.Name
	}
	if c, err = c.Named(stored, ""); err != nil {
		return nil, err
	}
	config := c.nodeConfig(thisBuild())
	config.Directory, config.Logger = directory, hclog.NewNullLogger()
	if c.usesPeerTLS() {
		certificates, err := c.certificates()
		if err != nil {
			return nil, err
		}
		config.Network = security.NewNetwork(certificates, false, func(string, error) {})
	}
	return node.Rescue(ctx, config, r.lost, r.confirmed)
}
