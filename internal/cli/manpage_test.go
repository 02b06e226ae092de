package cli

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/estorajed/estorajed/internal/node/config"
)

// manPage returns the manual page estorajed(8), written with the man(7) macros.
func manPage(groups []config.FlagGroup) string {
	var synopsis, descriptions, options strings.Builder
	for _, c := range commands() {
		fmt.Fprintf(&synopsis, ".br\n.B estorajed\n%s\n", roffText(c.synopsis()))
		fmt.Fprintf(&descriptions, ".TP\n.B %s\n%s\n.RS\n%s.PP\n.EX\nestorajed %s\n.EE\n.RE\n",
			roffText(c.name), roffText(c.description()), roffFlags(c.flags), roffEscape(c.example))
	}
	fmt.Fprintf(&options, ".SS Commands that ask a node\n%s", roffFlags(nodeFlags()))
	for _, g := range groups {
		fmt.Fprintf(&options, ".SS %s\n%s", roffText(g.Title), roffFlags(g.Flags))
	}
	return fmt.Sprintf(manPageFormat, synopsis.String(), descriptions.String(), options.String())
}

func roffFlags(flags []config.Flag) string {
	var b strings.Builder
	for _, f := range flags {
		value := ""
		if f.Placeholder != "" {
			value = ` \fI` + roffText(f.Placeholder) + `\fP`
		}
		fmt.Fprintf(&b, ".TP\n\\fB%s\\fP%s\n%s\n", roffText("-"+f.Name), value, roffText(helpLine(f)))
	}
	return b.String()
}

// helpLine returns the flag's help text and default, on one line.
func helpLine(f config.Flag) string {
	if value := cmp.Or(f.DefaultHelp, f.Default); value != "" {
		return fmt.Sprintf("%s (default: %s)", f.Description, value)
	}
	return f.Description
}

// roffText escapes text so that the manual page shows it literally. It wraps lines at the length that mandoc
// recommends.
func roffText(text string) string {
	const width = 80
	var b strings.Builder
	length := 0
	for word := range strings.FieldsSeq(text) {
		word = roffEscape(word)
		if length > 0 && length+1+len(word) > width {
			b.WriteByte('\n')
			length = 0
		} else if length > 0 {
			b.WriteByte(' ')
			length++
		}
		b.WriteString(word)
		length += len(word)
	}
	return b.String()
}

func roffEscape(word string) string {
	var b strings.Builder
	if strings.HasPrefix(word, ".") {
		b.WriteString(`\&`) // an unescaped dot at the start of a line would invoke a macro
	}
	for _, r := range word {
		switch escape := map[rune]string{'\\': `\(rs`, '-': `\-`, '\'': `\(aq`, '`': `\(ga`, '^': `\(ha`, '~': `\(ti`, '"': `\(dq`}[r]; {
		case escape != "":
			b.WriteString(escape)
		case r > '~':
			fmt.Fprintf(&b, `\[u%04X]`, r)
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}

// manPageFormat is the format string of the manual page. Its three verbs take the synopsis of the commands, their
// descriptions, and the options. The date in the .TH line is the date of the page's last change.
const manPageFormat = `.\" Written by 'make rewrite'.
.TH ESTORAJED 8 2026-12-26 estorajed "System Manager's Manual"
.SH NAME
estorajed \- key\-value store over HTTP, on one machine or several
.SH SYNOPSIS
.B estorajed
[flags]
%s.SH DESCRIPTION
.B estorajed
runs one node of a key\-value store.
Clients write, read and delete keys over HTTP.
Each key is a file of its own in the data directory.
.PP
Several nodes form a cluster, which keeps copies of each key on different nodes.
Any node answers for any key.
A write is acknowledged when it is on stable storage
at a majority of the key\(aqs replicas.
.PP
Without
.BR \-token\-file ,
anyone who can reach the API may read and write all keys.
Without
.BR \-certs ,
there is no TLS.
Keep the ports of peers and etcd on a private network,
and the API behind a proxy.
.SH COMMANDS
Without a command,
.B estorajed
runs a node in the foreground.
The other commands take the same flags, before or after the command\(aqs name.
Commands that ask a node use them to find it.
Without
.BR \-url ", " \-config ", " \-host ", " \-port ", " \-bind " and " \-initialCluster ,
they read
.IR /etc/estorajed/estorajed.yaml ,
if that exists.
%s.SH OPTIONS
A flag is written
.BI \-name\~ value\fR,
.BI \-name= value
or
.BI \-\-name\~ value\fR.
A flag without a value is a switch.
%s.SH ENVIRONMENT
.TP
.B ESTORAJED_*
Each flag is also a variable:
.B \-dataPath
is
.BR ESTORAJED_DATA_PATH .
An empty variable counts as not set.
The command line wins over the environment,
which wins over the configuration file.
.TP
.B ESTORAJED_TOKEN
The token that the commands send to a node.
.TP
.BR ESTORAJED_URL ", " ESTORAJED_CACERT
The defaults of
.B \-url
and
.BR \-cacert .
.TP
.B OTEL_*
The standard variables of OpenTelemetry say where traces go
and how many are kept.
.TP
.BR GOMAXPROCS ", " GOGC ", " GOMEMLIMIT
Limits of the Go runtime.
.SH FILES
.TP
.I /etc/estorajed/estorajed.yaml
Configuration of the service: one flag per line, without dashes, as in
.BR "port: 8000" .
.TP
.I /var/lib/estorajed
Data directory of the service.
.TP
.I /etc/estorajed/backup.env
Settings of the nightly backup, which
.B systemctl enable \-\-now estorajed\-backup.timer
turns on.
.TP
.I /var/backups/estorajed
The nightly backups.
.SH EXIT STATUS
.TP
.B 0
Success; a node was stopped by a signal.
.TP
.B 1
A node failed while running, or the queried node is not serving.
.TP
.B 2
Nothing was started: a flag, the configuration or the data directory is wrong.
.TP
.B 3
The node was removed from its cluster, or replaced.
.TP
.B 4
There is no such key.
.TP
.B 5
A condition does not hold; nothing was changed.
.TP
.B 6
The outcome of a write is unknown.
.SH SIGNALS
.TP
.BR SIGTERM ", " SIGINT
Shut down gracefully:
.I /_ready
returns 503 for
.BR \-drain\-delay ,
then the listener closes, and requests in progress finish.
A second signal ends the process at once; no acknowledged write is lost.
.TP
.B SIGHUP
Reload the configuration, and apply the settings that can change at run time,
such as the log level.
.SH EXAMPLES
Write, read and delete a key:
.PP
.EX
curl \-X POST \-d hello http://127.0.0.1:8000/greeting
curl http://127.0.0.1:8000/greeting
curl \-X DELETE http://127.0.0.1:8000/greeting
.EE
.PP
Write a file, but only if the key is not there yet:
.PP
.EX
curl \-T cat.png \-H \(aqIf\-None\-Match: *\(aq http://127.0.0.1:8000/cat
.EE
.PP
Check the configuration of the service, and look at its cluster:
.PP
.EX
estorajed check\-config
estorajed status
.EE
.SH SEE ALSO
.BR curl (1),
.BR journalctl (1),
.BR systemctl (1)
.PP
The manual begins at
.IR /usr/share/doc/estorajed/packaging/README.md .
`
