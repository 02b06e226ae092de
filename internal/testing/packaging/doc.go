// Package packaging tests the Debian package as administrators use it. Three machines install it and form a cluster.
// The test then reloads the daemon, crashes it and cuts the power. It also upgrades, removes and purges the package.
// Four more machines follow the manual's first day, replace a node, restore a backup, and upgrade the last release.
// `make test-package` runs the tests.
//
// The machines are Debian root file systems that systemd-nspawn boots, with systemd as PID 1. The test runs in network,
// mount and PID namespaces of its own, so it leaves nothing behind on the host.
package packaging
