package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

const (
	fullKeys    = 32 // enough that some lie on both the first node and the killed one
	fullRoom    = 8 << 20
	uploadBytes = 2 * fullRoom
	uploadsMax  = 32 // a journal may give room back, so some uploads may fit
	fullTimeout = time.Minute
)

// fillAllDisks fills the disk of the fault's first node, and writes keys that this node lacks. Then it leaves the other
// disks room for small values only, and kills the second node. It checks that this is told, and has a way out.
func (t *targets) fillAllDisks(ctx context.Context, f fault) error {
	ctx, cancel := context.WithTimeout(ctx, fullTimeout)
	defer cancel()
	killed, asked, prefix := t.members[f.nodes[1]], t.members[f.nodes[2]], fmt.Sprintf("full/%x/", f.seed)
	if err := t.firstNode(f).leaveRoom(ctx, -fullRoom); err != nil {
		return err
	}
	for i := range fullKeys {
		if got, err := asked.client.Put(ctx, fmt.Sprint(prefix, i), strings.Repeat("x", 128<<10)); err != nil || got.Status != http.StatusCreated {
			return violationf("a write failed although only one disk is full: %s", harness.CauseOf(got, err))
		}
	}
	if err := t.forEachNode(fault{nodes: f.nodes[1:]}, func(m *member) error { return m.leaveRoom(ctx, fullRoom) }); err != nil {
		return err
	}
	killed.Kill()
	refused, err := asked.uploadUntilRefused(ctx, strings.TrimSuffix(prefix, "/")+"-long/")
	if err != nil {
		return err
	}
	if err := poll.Await(ctx, func() error { return t.checkFullIsTold(ctx, asked, refused) }); err != nil {
		return violationf("an upload got 507, but %w", err)
	}
	if err := asked.deleteListed(ctx, prefix); err != nil {
		return violationf("full disks have no way out: %w", err)
	}
	return nil
}

var reserveRE = regexp.MustCompile(`\nestorajed_disk_reserve_bytes (\S+)`)

// leaveRoom uses up the disk, except for the node's reserve and room bytes. member.freeSpace undoes that.
func (m *member) leaveRoom(ctx context.Context, room int64) error {
	metrics, err := m.client.Get(ctx, "metrics")
	match := reserveRE.FindSubmatch(metrics.Body)
	if match == nil {
		return errors.Join(fmt.Errorf("%s does not tell its reserve", m), err)
	}
	var fs unix.Statfs_t
	reserve, err := strconv.ParseFloat(string(match[1]), 64)
	if err = errors.Join(err, unix.Statfs(m.disk.Dir, &fs)); err != nil {
		return err
	}
	ballast, err := os.Create(m.siblingPath("ballast"))
	if err != nil {
		return err
	}
	defer ballast.Close()
	return unix.Fallocate(int(ballast.Fd()), 0, 0, int64(fs.Bavail*uint64(fs.Bsize))-int64(reserve)-room)
}

// uploadUntilRefused returns the key of the first upload that gets 507.
func (m *member) uploadUntilRefused(ctx context.Context, prefix string) (string, error) {
	value := strings.Repeat("x", uploadBytes)
	for i := range uploadsMax {
		if got, _ := m.client.Put(ctx, fmt.Sprint(prefix, i), value); got.Status == http.StatusInsufficientStorage {
			return fmt.Sprint(prefix, i), nil
		}
	}
	return "", fmt.Errorf("none of %d uploads got 507", uploadsMax)
}

// checkFullIsTold returns nil if most replicas of a refused key are down, or tell of a full disk in status and gauge.
func (t *targets) checkFullIsTold(ctx context.Context, asked *member, refused string) error {
	place, err := asked.client.API.Locate(ctx, refused, false)
	if err != nil {
		return err
	}
	var untold []error
	for _, m := range t.members {
		if !m.Running() || !slices.ContainsFunc(place.Replicas, func(n apitypes.Node) bool { return n.Name == m.String() }) {
			continue
		}
		s, err := m.client.API.Status(ctx)
		if !slices.ContainsFunc(s.Members, func(self apitypes.Member) bool { return self.Name == s.Node && self.Full }) || len(s.Largest) == 0 {
			err = errors.Join(err, fmt.Errorf("the status of %s names no full disk, or no prefixes: %s", m, s.Verdict))
		}
		if err = errors.Join(err, m.checkResponse(ctx, "metrics", http.StatusOK, "\nestorajed_disk_full 1\n")); err != nil {
			untold = append(untold, err)
		}
	}
	if len(untold) > len(place.Replicas)/2 {
		return errors.Join(untold...)
	}
	return nil
}

// deleteListed does what 'estorajed delete -prefix' does. The list must show fullKeys keys.
func (m *member) deleteListed(ctx context.Context, prefix string) error {
	var entries []apitypes.ListEntry
	if _, err := m.client.API.List(ctx, client.ListQuery{Prefix: prefix}, func(e apitypes.ListEntry) error {
		entries = append(entries, e)
		return nil
	}); err != nil {
		return err
	}
	if len(entries) != fullKeys {
		return fmt.Errorf("the list has %d of %d keys", len(entries), fullKeys)
	}
	for _, e := range entries {
		if got, err := m.client.Delete(ctx, e.Key, "If-Match", e.ETag); err != nil || got.Status != http.StatusNoContent {
			return fmt.Errorf("delete %s: %s", e.Key, harness.CauseOf(got, err))
		}
	}
	return nil
}
