package main

import (
	"cmp"
	"fmt"
	"io"
	"regexp"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
)

// The linker sets version and revision with -ldflags "-X main.version=... -X main.revision=...". If they are empty,
// currentBuild uses the build information that Go embeds.
var version, revision string

// A buildInfo identifies the running program.
type buildInfo struct {
	Version  string
	Revision string
	Go       string
}

// currentBuild returns the version, revision and Go version of the running program. A missing value is reported as
// "unknown".
func currentBuild() buildInfo {
	b := buildInfo{Version: version, Revision: revision, Go: runtime.Version()}
	if info, ok := debug.ReadBuildInfo(); ok {
		if b.Version == "" {
			b.Version = strings.Trim(info.Main.Version, "()")
		}
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" && b.Revision == "" {
				b.Revision = s.Value
			}
		}
		b.Revision = cmp.Or(b.Revision, revisionOf(info.Main.Version))
	}
	b.Version, b.Revision = cmp.Or(b.Version, "unknown"), cmp.Or(b.Revision, "unknown")
	return b
}

// revisionOf extracts the revision from a module version: either the tag, or the commit at the end of a pseudo-version.
// A binary that 'go install' builds from a remote repository has no other revision information.
func revisionOf(version string) string {
	if !strings.HasPrefix(version, "v") {
		return "" // a local build, whose version is "(devel)"
	}
	return regexp.MustCompile(`^v.*\d{14}-([0-9a-f]{12})$`).ReplaceAllString(version, "$1")
}

// String is what -version prints.
func (b buildInfo) String() string {
	return fmt.Sprintf("estorajed %s (revision %s, %s %s/%s)", b.Version, b.Revision, b.Go, runtime.GOOS, runtime.GOARCH)
}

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
	for _, g := range flagGroups() {
		fmt.Fprintf(w, "\n%s:\n", g.title)
		for _, f := range g.flags {
			fmt.Fprintf(w, "  %-*s%s\n", helpColumn-2, strings.TrimSpace("-"+f.name+" "+f.placeholder), f.help())
		}
	}
}

// Layout of the -help output, in characters.
const (
	helpColumn = 29
	helpWidth  = 110
)

// help returns the flag's description and its default. The default goes on a second line if the first would be too
// long.
func (f flag) help() string {
	if f.placeholder == "" {
		return f.description
	}
	note := fmt.Sprintf("(default: %s)", cmp.Or(f.defaultHelp, f.defaultValue))
	if helpColumn+len(f.description)+1+len(note) > helpWidth {
		return fmt.Sprintf("%s\n%*s%s", f.description, helpColumn, "", note)
	}
	return f.description + " " + note
}

// writeConfig prints the settings in the format of a configuration file. A comment gives the origin of each value.
func writeConfig(w io.Writer, c Config) {
	for _, s := range c.Settings {
		if s.Name == configFlag {
			continue // -config is not allowed inside a configuration file
		}
		from := s.From
		if f, err := lookupFlag(s.Name); err == nil && s.Text == "" && f.defaultHelp != "" {
			from += ": " + f.defaultHelp
		}
		fmt.Fprintf(w, "%-40s # %s\n", s.Name+": "+yamlScalar(s.Text), from)
	}
}

// yamlScalar formats text as a YAML scalar. It quotes everything except booleans, numbers, and numbers with a unit.
func yamlScalar(text string) string {
	if regexp.MustCompile(`^([0-9.]+[A-Za-z]*|true|false)$`).MatchString(text) {
		return text
	}
	return strconv.Quote(text)
}

// flagsMarkdown returns the table of all flags for packaging/README.md.
func flagsMarkdown() string {
	var b strings.Builder
	b.WriteString("| flag | environment | default | meaning |\n| --- | --- | --- | --- |\n")
	for _, g := range flagGroups() {
		for _, f := range g.flags {
			fallback := f.defaultHelp
			if fallback == "" {
				fallback = "`" + f.defaultValue + "`"
			}
			fmt.Fprintf(&b, "| `-%s` | `%s` | %s | %s |\n", f.name, f.envName(), fallback, f.description)
		}
	}
	return b.String()
}

// isHelp reports whether a command-line argument asks for the help text.
func isHelp(arg string) bool { return arg == "-help" || arg == "--help" || arg == "-h" }
