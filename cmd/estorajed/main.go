// Command estorajed is one node of a key-value store that speaks HTTP. Any HTTP client, such as curl, can write, read
// and delete keys.
//
// Package cli has the commands, and package config has the settings.
package main

import (
	"context"
	"net"
	"os"
	"os/signal"
	"syscall"

	"github.com/estorajed/estorajed/internal/base/socket"
	"github.com/estorajed/estorajed/internal/cli"
)

// The linker sets version and revision with -ldflags "-X main.version=... -X main.revision=...". If they are empty,
// cli.NewBuild uses the build information that Go embeds.
var version, revision string

func main() {
	signal.Ignore(syscall.SIGPIPE) // a closed log pipe must not kill the daemon
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	environ := os.Environ()
	// Nodes must connect to each other directly. The embedded etcd has no option to ignore HTTP_PROXY, so NO_PROXY is
	// set for the whole process. The trace exporter can still use a proxy, because it reads environ, which was copied
	// before this change.
	os.Setenv("NO_PROXY", "*")
	net.DefaultResolver = socket.Resolver()
	code := cli.Run(ctx, cli.NewBuild(version, revision), os.Args[1:], environ, os.Stdin, os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}
