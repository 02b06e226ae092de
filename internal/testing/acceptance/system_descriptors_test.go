//go:build system

package acceptance

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/rig"
	"github.com/estorajed/estorajed/internal/testing/seeds"
)

const (
	descriptorLimit         = 160 // etcd refuses to run with less than 150
	shortageClients         = 120 // more clients than can get a connection
	shortageIdleConns       = 200 // connections that send half a request and wait
	shortageKeys            = 5   // per client
	shortageDuration        = 5 * time.Second
	shortageRecoveryTimeout = 30 * time.Second // from the end of the shortage to the first answer
)

func TestSystemNodeRecoversFromShortageOfDescriptors(t *testing.T) {
	t.Parallel()
	needRoot(t)
	seed := seeds.First(t)
	s := newTestNode(t, t.TempDir())
	s.Wrap = []string{"prlimit", fmt.Sprintf("--nofile=%d:%[1]d", descriptorLimit)}
	s.start()
	load := newWriters(harness.NewClient(s.Daemon, shortageClients), shortageClients, shortageKeys, seed)

	acknowledged := runDespiteFailures(t, load) // the clients' connections leave too few descriptors for files
	if acknowledged == 0 {
		t.Error("no write was acknowledged during the shortage of file descriptors")
	}
	conns := make([]net.Conn, 0, shortageIdleConns)
	for range shortageIdleConns {
		conns = append(conns, openIdleConn(t, s, "GET /a HT"))
	}
	t.Logf("%d writes acknowledged with %d clients, %d more with %d idle connections too, at %d descriptors",
		acknowledged, shortageClients, runDespiteFailures(t, load), shortageIdleConns, descriptorLimit)
	for _, conn := range conns {
		conn.Close()
	}

	load.writers[0].client.API.CloseIdleConnections() // all writers share this client
	rig.Within(t, shortageRecoveryTimeout, s.Ready)
	allWriters := load.writers
	load.writers = allWriters[:writerCount] // few enough to stay within the descriptor limit
	if runDespiteFailures(t, load) == 0 {
		t.Error("no write is acknowledged after the shortage")
	}
	if n := s.scrape().value(t, "estorajed_store_failed") + s.scrape().value(t, "estorajed_store_damages_total"); n != 0 {
		t.Error("the shortage was mistaken for a broken disk")
	}
	s.Kill()
	s.Wrap, load.writers = nil, allWriters // without the limit, all writers can check their keys at once
	s.start()
	if err := load.audit(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// runDespiteFailures runs the writers for shortageDuration despite failed requests, and returns how many of their
// writes were acknowledged.
func runDespiteFailures(t *testing.T, load *writers) int64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), shortageDuration)
	defer cancel()
	before := load.writesAcknowledged()
	if err := load.keepRunning(ctx); err != nil {
		t.Fatal(err)
	}
	return load.writesAcknowledged() - before
}
