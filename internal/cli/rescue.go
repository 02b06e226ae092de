package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/estorajed/estorajed/internal/config"
	"github.com/estorajed/estorajed/internal/datadir"
	"github.com/estorajed/estorajed/internal/node"
	"github.com/estorajed/estorajed/internal/security"
)

// A rescueCommand is the command 'estorajed rescue', the last resort after etcd has permanently lost its majority. It
// creates a new etcd cluster on a surviving node.
type rescueCommand struct {
	lost      []string // names of the nodes whose disks are lost
	confirmed bool     // the user has confirmed with -yes
}

// parseRescue takes the node names and -yes out of an 'estorajed rescue' command line, and returns the remaining flags.
// For any other command it returns args unchanged and a nil command.
func parseRescue(args []string) ([]string, *rescueCommand, error) {
	if len(args) == 0 || args[0] != "rescue" {
		return args, nil, nil
	}
	r, rest := &rescueCommand{}, slices.Clone(args[1:])
	r.confirmed = takeSwitch(&rest, "yes")
	for i := positionalIndex(rest); i >= 0; i = positionalIndex(rest) {
		r.lost = append(r.lost, rest[i])
		rest = slices.Delete(rest, i, i+1)
	}
	if len(r.lost) == 0 && !slices.ContainsFunc(rest, isHelp) {
		return nil, nil, errors.New("rescue needs the names of the nodes whose disks are lost: estorajed rescue NODE... [flags]")
	}
	return rest, r, nil
}

func (r *rescueCommand) run(ctx context.Context, build Build, c config.Config, stdout, stderr io.Writer) int {
	loss, err := r.execute(ctx, build, c)
	switch {
	case err != nil:
		return failUsage(stderr, err)
	case !r.confirmed:
		fmt.Fprintf(stdout, "nothing was changed yet. If you give up %s: %s.\nTo give up these nodes permanently, repeat the command with -yes.\n", strings.Join(r.lost, " and "), loss)
		return exitFailure
	}
	fmt.Fprintf(stdout, "this node can start again, without %s; %s.\nOn every other surviving node, remove the 'etcd' folder from the data directory before starting that node.\n", strings.Join(r.lost, " and "), loss)
	return exitSuccess
}

func (r *rescueCommand) execute(ctx context.Context, build Build, c config.Config) (fmt.Stringer, error) {
	if _, err := os.Stat(c.DataPath); err != nil {
		return nil, fmt.Errorf("the data directory %s: %w", c.DataPath, err)
	}
	directory, err := datadir.Open(c.DataPath)
	if err != nil {
		return nil, err
	}
	defer directory.Close()
	storedName := ""
	if directory.Identity != nil {
		storedName = directory.Identity.Name
	}
	if c, err = c.WithName(storedName, ""); err != nil {
		return nil, err
	}
	nc := nodeConfig(c, build)
	nc.Directory, nc.Logger = directory, hclog.NewNullLogger()
	if c.UsesPeerTLS() {
		certificates, err := openCertificates(c)
		if err != nil {
			return nil, err
		}
		nc.Network = security.NewNetwork(certificates, false, func(string, error) {})
	}
	return node.Rescue(ctx, nc, r.lost, r.confirmed)
}
