// Package acceptance tests the product from the outside. Its tests build the daemon, run it with package harness, and
// do what clients and operators do.
//
// They need Go, coreutils and the Caddy binary that the Makefile builds. Those behind the build tag 'system' also need
// root and the tools of a Debian machine. A test's name says which target runs it; see "Tests" in internal/README.md.
package acceptance
