// Package acceptance tests the product from the outside. Its tests build the daemon, run it with package harness, and
// do what clients and operators do.
//
// Tests behind the build tag 'system' need root and the tools of a Debian machine (`make test-system`). The others need
// Go, coreutils and the Caddy binary that the Makefile builds.
package acceptance
