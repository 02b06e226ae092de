// Package install tests the binary that 'go install' builds from this repository on a machine without a checkout. `make
// test-install` runs the test.
//
// Git is told to use a clone of this repository instead of the one on GitHub. So the last commit is tested, without
// uncommitted changes. A copy of the module stays in Go's module cache, as after any 'go install'.
package install
