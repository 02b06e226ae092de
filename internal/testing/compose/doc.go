// Package compose tests the services in docker-compose.yml. `make test-compose` runs the main test, which starts them
// in Docker. Like `make start`, that test uses packaging/stack.sh. The other tests need no Docker: they check that the
// services' configuration files agree with each other.
//
// The Docker test replaces the images of Caddy, Prometheus and Jaeger with stand-ins. Each stand-in contains a program
// built by the Makefile, but has the same user, paths and command as the official image. Grafana's stand-in only
// answers its health check. The test uses its own names for the Compose project and the images, so it does not touch a
// developer's stack.
package compose
