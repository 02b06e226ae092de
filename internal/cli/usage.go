package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/estorajed/estorajed/internal/config"
)

// writeHelp prints every flag, in groups.
func writeHelp(w io.Writer) {
	io.WriteString(w, `estorajed keeps each key in a file of its own and serves it over HTTP.

usage: estorajed [flags]                run a node
       estorajed check-config [flags]   print the effective settings and the source of each value
       estorajed health [flags]         check whether the node running with these flags is ready; exit code 0 or 1
       estorajed status [-watch] [-json] [flags]
                                        show nodes, load, disks, balance, repairs and etcd, as seen by the node with these flags
       estorajed explain KEY [-json] [flags]
                                        show the replicas of a key and the state of each copy
       estorajed drain NODE [flags]     move a node's partitions to other nodes so that it can be stopped; no requests fail
       estorajed undrain NODE [flags]   give a drained node its share of the partitions back
       estorajed remove NODE [flags]    drain a node, then remove it from the cluster; a dead node can be removed, too
       estorajed plan stop NODE [-wait] [flags]
                                        say whether a node may be stopped now, and why; exit code 0 or 1; -wait waits for a yes
       estorajed plan COMMAND... [flags]
                                        dry run of drain, undrain, remove or weight: show what would move and how long it would take
       estorajed forget NODE... [-yes] [flags]
                                        go on without nodes whose disks are lost, and say which keys are lost with them
       estorajed certs [-client] [NAME=HOST...] [flags]
                                        make a CA and a certificate for each node, for TLS; run it again to renew certificates or add a node
       estorajed rescue NODE... [-yes] [flags]
                                        like forget, but for when etcd has permanently lost its majority; run it on a stopped surviving node
       estorajed weight NODE NUMBER [flags]
                                        change a node's share of the partitions; 0 returns to its -weight flag
       estorajed pause [flags]          start no new partition moves
       estorajed cancel [flags]         pause, and also roll back the moves in progress
       estorajed resume [flags]         continue moving partitions after pause or cancel
       estorajed token NAME [-read=PREFIX] [-write=PREFIX] [-metrics] [-admin] [flags]
                                        make a token for a client, print it, and add its hash to -token-file
       estorajed load [flags]           read, write and delete keys with the prefix load/ at -host and -port, until Ctrl-C
       estorajed -version
       estorajed -help

A flag is written -name value, -name=value or --name value. It may also be an environment variable
(-dataPath is ESTORAJED_DATA_PATH; an empty one counts as not set), or a line of the YAML file that -config
names (dataPath: /srv/data). The command line overrides the environment, which overrides the file.
`)
	for _, g := range config.FlagGroups() {
		fmt.Fprintf(w, "\n%s:\n", g.Title)
		for _, f := range g.Flags {
			fmt.Fprintf(w, "  %-*s%s\n", helpColumn-2, strings.TrimSpace("-"+f.Name+" "+f.Placeholder), flagHelp(f))
		}
	}
}

// Layout of the -help output, in characters.
const (
	helpColumn = 29
	helpWidth  = 110
)

// flagHelp returns the flag's description and its default. The default goes on a second line if the first would be too
// long.
func flagHelp(f config.Flag) string {
	if f.Placeholder == "" {
		return f.Description
	}
	note := fmt.Sprintf("(default: %s)", cmp.Or(f.DefaultHelp, f.Default))
	if helpColumn+len(f.Description)+1+len(note) > helpWidth {
		return fmt.Sprintf("%s\n%*s%s", f.Description, helpColumn, "", note)
	}
	return f.Description + " " + note
}

// isHelp reports whether a command-line argument asks for the help text.
func isHelp(arg string) bool { return arg == "-help" || arg == "--help" || arg == "-h" }
