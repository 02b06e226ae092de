// Package clients runs the recipes of the manual with the real programs. `make test-clients` runs the tests.
//
// The cluster is that of the first day: three nodes from init and join, behind the Caddy of 'estorajed print', with TLS.
// It has the tokens and rules that the page prints. Each tool writes from one home folder. Then a node is killed, and
// the tool reads from an empty home folder. Nothing but its recipe makes a tool trust the balancer.
//
// A tool's script in testdata has the functions 'writer' and 'reader'. In them, 'step N' runs the Nth block of the
// tool's section, and $shared is a folder that both see. A build goes on when its cache fails, so a reader must prove
// that it got what the writer made.
package clients
