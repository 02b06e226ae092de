// Package compose tests the services in docker-compose.yml. `make test-compose` runs the Docker test, which starts
// these services. Like `make start`, that test uses packaging/stack.sh. The other tests need no Docker: they check that
// the services' configuration files agree with each other.
//
// The Docker test downloads no images. If the image of Caddy, Prometheus or Jaeger is missing, the test builds a
// stand-in under the official name, and removes it afterwards. A stand-in contains the real program, which the Makefile
// builds from source. It has the same user, paths and command as the official image. Grafana is replaced by a stub that
// only answers its health check. The test has its own Compose project and ports, so it does not touch a stack that is
// already running. But while the test runs, do not run `make start` or a second test: either would use the stand-ins.
//
// Two more Docker tests need only the nodes' image. They run packaging/compose.yml and packaging/statefulset.yml.
package compose
