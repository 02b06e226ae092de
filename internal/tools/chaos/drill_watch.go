package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
)

const lookTimeout = 5 * time.Second // a node first waits for the reports of its peers

// A look is what /_overview said at one time.
type look struct {
	at       time.Time
	Severity string
	Findings []finding
}

// A finding is an entry of /_overview. This tool has its own type, so that it can judge any release.
type finding struct {
	Code, Severity, Node, Text string
	Peers                      []string
	Since                      time.Time
}

// watchOverview asks the observer for its verdict once a second.
func (r *drillRun) watchOverview(ctx context.Context) {
	for range sleep.Every(ctx, time.Second) {
		if l, err := r.observer.Load().look(ctx); err == nil {
			r.looks = append(r.looks, l)
		} else if ctx.Err() == nil {
			r.unanswered++
		}
	}
}

func (m *member) look(ctx context.Context) (look, error) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	resp, err := m.client.Get(ctx, "_overview")
	if err != nil {
		return look{}, err
	}
	if resp.Status != http.StatusOK {
		return look{}, fmt.Errorf("/_overview of %s: %s", m, resp)
	}
	return parseLook(resp.Body, time.Now())
}

// parseLook reads the body of /_overview. Release 0.6 has no findings, so its faults and members stand in for them.
func parseLook(body []byte, at time.Time) (look, error) {
	var page struct {
		look
		Faults []struct {
			finding
			Cause string
		}
		Members []struct {
			Name, State string
			Ready       bool
		}
	}
	page.at = at
	if err := json.Unmarshal(body, &page); err != nil || page.Findings != nil {
		return page.look, err
	}
	for _, f := range page.Faults {
		f.Code = f.Cause
		page.Findings = append(page.Findings, f.finding)
	}
	for _, m := range page.Members {
		if m.State == "down" {
			page.Findings = append(page.Findings, finding{Code: "node_down", Node: m.Name, Text: m.Name + " is down"})
		} else if !m.Ready {
			page.Findings = append(page.Findings, finding{Code: "not_ready", Node: m.Name, Text: m.Name + " is not ready"})
		}
	}
	return page.look, nil
}

// watchDisk times a sync once a second, on the disk that holds the images of all nodes.
func (r *drillRun) watchDisk(ctx context.Context) {
	f, err := os.OpenFile(filepath.Join(r.dir, "sync-probe"), os.O_CREATE|os.O_WRONLY|os.O_SYNC, 0o600)
	if err != nil {
		return // then no finding of a slow disk is excused
	}
	defer f.Close()
	for range sleep.Every(ctx, time.Second) {
		began := time.Now()
		if _, err := f.Write([]byte{0}); err == nil {
			r.slowestSync = max(r.slowestSync, time.Since(began))
		}
	}
}

// watchDelays measures how late this process wakes up, averaged over two seconds as a node does it.
func (r *drillRun) watchDelays(ctx context.Context) {
	const naps, nap = 20, 100 * time.Millisecond
	for ctx.Err() == nil {
		began := time.Now()
		for range naps {
			_ = sleep.For(ctx, nap) // the loop ends with ctx
		}
		r.longestDelay = max(r.longestDelay, time.Since(began)/naps-nap)
	}
}
