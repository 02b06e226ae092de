package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/node/daemon"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/node/config"
	"github.com/estorajed/estorajed/internal/store/datadir"
)

// rescue is the last resort after etcd has permanently lost its majority. It creates a new etcd cluster on a surviving
// node. Its arguments name the nodes whose disks are lost. With -rejoin, it makes a node follow the etcd of the others.
func rescue(ctx context.Context, in *invocation) error {
	if in.args.On("rejoin") {
		return rejoin(in)
	}
	loss, err := daemon.Rescue(ctx, in.process(), in.words, in.args.On("yes"))
	if err != nil {
		return usageError{err}
	}
	const others = "On every other surviving node, run this before you start it, or remove the 'etcd' folder from its data directory:\n    sudo estorajed rescue -rejoin -yes\n"
	switch lost := strings.Join(in.words, " and "); {
	case lost == "" && !in.args.On("yes"):
		fmt.Fprintln(in.stdout, "nothing was changed yet. To rebuild etcd from this node's copy of the members and the ring, repeat the command with -yes.")
		return errReported
	case lost == "":
		fmt.Fprintf(in.stdout, "etcd was rebuilt, and this node can start again; %s.\n%s", loss, others)
	case !in.args.On("yes"):
		fmt.Fprintf(in.stdout, "nothing was changed yet. If you give up %s: %s.\n%sTo give up these nodes permanently, repeat the command with -yes.\n", lost, loss, warnOfRevival(in.config))
		return errReported
	default:
		fmt.Fprintf(in.stdout, "this node can start again, without %s; %s.\n%s%s", lost, loss, warnOfRevival(in.config), others)
	}
	return nil
}

// warnOfRevival returns a line if the cluster holds a policy. The lost nodes may have been the majority that saved its
// last change.
func warnOfRevival(c config.Config) string {
	if !daemon.Inspect(c).HasPolicy {
		return ""
	}
	state := "are lost"
	if r := datadir.Peek[policy.Record](c.DataPath, datadir.PolicyFile); r != nil && r.Serial != policy.LostSerial {
		state = "were last changed at " + time.UnixMilli(int64(r.Serial)).Local().Format(token.EndLayout)
	}
	return "This node's tokens and rules " + state + ". A token that was revoked later works again, unless a surviving node knows of that: check 'estorajed tokens' afterwards.\n"
}

func rejoin(in *invocation) error {
	switch {
	case len(in.words) > 0:
		return usagef("-rejoin takes no names; nothing was changed")
	case !in.args.On("yes"):
		fmt.Fprintln(in.stdout, "nothing was changed yet. To put this node's etcd files aside, so that it gets them anew from the other voters, repeat the command with -yes.")
		return errReported
	}
	if err := daemon.Rejoin(in.process()); err != nil {
		return usageError{err}
	}
	fmt.Fprintln(in.stdout, "this node can start again. It has all its keys, and will use the etcd of the other nodes.")
	return nil
}
