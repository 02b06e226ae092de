package main

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

const (
	harmlessTimeout = 3 * time.Minute // for a whole rolling restart, import or join
	harmlessTail    = 5 * time.Second // a warning may come a little after the operation
)

// operate does the work of a harmless drill as the manual advises.
func (r *drillRun) operate(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, harmlessTimeout)
	defer cancel()
	m := r.members[r.drill.nodes[0]]
	switch r.drill.kind {
	case importDrill:
		return m.runCLI(ctx, "import", filepath.Join(r.dir, "import"), "-into", "imported/")
	case joinDrill:
		if err := m.join(); err != nil {
			return err
		}
		return m.awaitSettled(ctx)
	}
	for i := range r.members {
		next := r.members[(m.index+i)%len(r.members)]
		r.observer.CompareAndSwap(next, m) // the observer restarts last, when m has long settled
		if err := next.restartGently(ctx); err != nil {
			return err
		}
	}
	return nil
}

// prepare makes what a harmless drill needs: files to import, or a cluster that lacks the node.
func (r *drillRun) prepare(ctx context.Context) error {
	switch r.drill.kind {
	case joinDrill:
		return r.remove(ctx, r.members[r.drill.nodes[0]])
	case importDrill:
		dir := filepath.Join(r.dir, "import")
		err := os.Mkdir(dir, 0o700)
		for i := 0; i < r.drill.strength && err == nil; i++ {
			err = os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), fmt.Appendf(nil, "%1000d", i), 0o600)
		}
		return err
	}
	return nil
}

func (m *member) restartGently(ctx context.Context) error {
	if err := m.runCLI(ctx, "plan", "stop", m.String(), "-wait"); err != nil {
		return err
	}
	if err := m.Stop(ctx); err != nil {
		return err
	}
	if err := m.Launch(); err != nil {
		return err
	}
	return m.awaitSettled(ctx)
}

func (m *member) awaitSettled(ctx context.Context) error {
	return poll.Await(ctx, func() error {
		resp, err := m.client.API.Do(ctx, client.Request{Path: "/_ready", Query: url.Values{"settled": {""}}})
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%s has not settled", m)
		}
		return nil
	})
}
