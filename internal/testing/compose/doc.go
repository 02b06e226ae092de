// Package compose tests the stack of docker-compose.yml, using the same script as the Makefile. `make test-compose`
// runs the test. Other tests here need no Docker: they check that the files of the stack agree with each other.
//
// The images of Caddy, Prometheus and Jaeger are stand-ins. They contain the programs built by the Makefile, but have
// the users, paths and commands of the official images. Grafana's stand-in only answers its health check. The test uses
// its own names for the Compose project and the images, so it does not touch a developer's stack.
package compose
