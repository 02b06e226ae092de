package main

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/estorajed/estorajed/internal/base/exclusive"
)

// moveDataDir moves a cluster's data folder to a new location. It returns an error if the cluster is running.
//
// If 'from' is a regular file, moveDataDir does nothing. This protects the standalone node (`make run`), which has a
// file named data/cluster. The Makefile passes that same path as 'from'.
func moveDataDir(from, to string) error {
	if info, err := os.Stat(from); err != nil || !info.IsDir() {
		return nil
	}
	if _, err := os.Stat(to); err == nil {
		return fmt.Errorf("both %s and %s hold a cluster's data: remove one of the folders, or move it elsewhere; nothing was changed", from, to)
	}
	locks, _ := filepath.Glob(filepath.Join(from, "*", "lock"))
	for _, lock := range locks {
		f, err := os.Open(lock)
		if err != nil {
			return err
		}
		defer f.Close()
		if err := exclusive.Lock(f); err != nil {
			return fmt.Errorf("%s is %w: stop the cluster first; nothing was changed", filepath.Dir(lock), err)
		}
	}
	return os.Rename(from, to)
}
