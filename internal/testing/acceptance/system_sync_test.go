//go:build system

package acceptance

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/seeds"
)

const (
	syncFailureTimeout = 20 * time.Second // time allowed for the node to report a failed sync
	loadAfterFailure   = 2 * time.Second  // how long clients keep attempting writes after the failure
)

func TestSystemFailedSyncStopsAllLaterWrites(t *testing.T) {
	t.Parallel()
	needRoot(t)
	for _, call := range []string{"fdatasync", "fsync,fdatasync,syncfs"} {
		t.Run(call, func(t *testing.T) {
			seed := seeds.First(t)
			s := newTestNode(t, t.TempDir())
			s.start()
			load := newWriters(harness.NewClient(s.Daemon, writerCount), writerCount, keysPerWriter, seed)

			underLoad(t, load, 1000, func() {
				injector, err := harness.FailSyncs(s.PID(), call)
				if err != nil {
					t.Fatal(err)
				}
				defer injector.Detach()
				var readyText string
				poll.Until(t, syncFailureTimeout, notReady(s, &readyText))
				if !strings.Contains(readyText, "sync") {
					t.Errorf("/_ready says %q, want it to name the failed sync", readyText)
				}
			})
			ackedBefore := load.writesAcknowledged()
			ctx, cancel := context.WithTimeout(t.Context(), loadAfterFailure)
			defer cancel()
			if err := load.keepRunning(ctx); err != nil {
				t.Error(err)
			}
			if n := load.writesAcknowledged() - ackedBefore; n != 0 {
				t.Errorf("%d writes were acknowledged after a sync had failed", n)
			}
			if s.scrape().value(t, "estorajed_store_failed") != 1 {
				t.Error("estorajed_store_failed is not 1")
			}
			s.awaitLog("[ERROR]")
			if err := load.check(t.Context()); err != nil {
				t.Errorf("reads after the failure: %v", err)
			}
			got, err := harness.NewClient(s.Daemon, 1).Put(t.Context(), "late", "v")
			if err != nil || got.Status != http.StatusServiceUnavailable {
				t.Errorf("a write after the failure: %v %v, want 503", got, err)
			}
			s.Kill()
			s.start()
			if err := load.audit(t.Context()); err != nil {
				t.Errorf("after the restart: %v", err)
			}
		})
	}
}
