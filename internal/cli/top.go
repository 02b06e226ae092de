package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// top prints who loads the cluster now.
func top(ctx context.Context, in *invocation) error {
	t, err := findTarget(in)
	if err != nil {
		return err
	}
	return in.show(ctx, func() (any, func(io.Writer) error, error) {
		top, err := t.node.Top(ctx)
		return top, func(w io.Writer) error { return writeTop(w, top) }, needsUpgrade(err)
	})
}

func isOlderRelease(err error) bool {
	return client.CodeOf(err) == errcode.NoEndpoint || client.CodeOf(err) == errcode.BadKey
}

func needsUpgrade(err error) error {
	if isOlderRelease(err) {
		return errors.New("the node's release is too old for this command, or a load balancer hides the request: ask an upgraded node")
	}
	return err
}

func writeTop(w io.Writer, top apitypes.Top) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	list := func(heading, more string, loads []apitypes.Load) {
		fmt.Fprintf(table, "%s\tREQUESTS/S\tERRORS/S\tIN/S\tOUT/S%s\n", heading, more)
		for _, l := range loads {
			fmt.Fprintf(table, "%s\t%.1f\t%.1f\t%s\t%s", printable(cmp.Or(l.Name, "(none)")), l.Requests, l.Errors, rules.FormatBytes(int64(l.BytesIn)), rules.FormatBytes(int64(l.BytesOut)))
			if more != "" {
				fmt.Fprintf(table, "\t%s", printable(cmp.Or(strings.Join(l.Tokens, ", "), "-")))
			}
			fmt.Fprintln(table)
		}
		fmt.Fprintln(table)
	}
	list("TOKEN", "", top.Tokens)
	if top.All {
		list("CLIENT", "\tTOKENS", top.Clients)
	}
	list("KEY", "\tTOKENS", top.Keys)
	fmt.Fprintln(table, "These are the last 10 to 20 seconds. Only keys that you may read are shown.")
	if !top.All {
		fmt.Fprintln(table, "Other tokens and addresses need an admin token, or sudo on a node.")
	}
	if len(top.Missing) > 0 {
		fmt.Fprintf(table, "Not counted, for lack of an answer: %s.\n", printable(health.And(top.Missing)))
	}
	return table.Flush()
}
