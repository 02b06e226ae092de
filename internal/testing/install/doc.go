// Package install tests the binary that a user without a checkout gets from 'go install'. `make test-install` runs the
// test.
//
// Git is told to fetch from a local clone of this repository instead of GitHub. A clone has no uncommitted changes, so
// the last commit is tested. A copy of the module stays in Go's module cache, as after any 'go install'.
package install
