package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"sync/atomic"
	"testing"
)

func TestSettleWaitsForTheKeyFilesOfAnIdleNode(t *testing.T) {
	var files atomic.Int64
	files.Store(3)
	metrics := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "estorajed_store_pending_files", files.Add(-1))
	}))
	defer metrics.Close()
	idle := &process{cmd: exec.Command("tail", "-f", "/dev/null")}
	if err := idle.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer idle.stop()
	s := side{servers: []server{{idle, metrics.URL}}, defersWrites: true}
	if _, err := s.settle(t.Context()); err != nil || files.Load() != 0 {
		t.Errorf("settle returned %v with %d files to write", err, files.Load())
	}
}
