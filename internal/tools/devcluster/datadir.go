package main

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"github.com/estorajed/estorajed/internal/exclusive"
)

// The addresses of the nodes are fixed when the cluster is created. The first node's address is therefore saved in the
// data folder, so that later runs use the same addresses.
const (
	addressFile        = "first-address"
	legacyFirstAddress = "127.0.0.1" // the first node's address if a cluster has data but no addressFile
)

// nodeAddresses returns the addresses of the nodes whose data is in dataDir. A new cluster gets consecutive addresses,
// starting at firstAddr.
func nodeAddresses(dataDir, firstAddr string) ([]string, error) {
	file := filepath.Join(dataDir, addressFile)
	b, err := os.ReadFile(file)
	switch {
	case err == nil:
		firstAddr = strings.TrimSpace(string(b))
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	default:
		if existing, _ := filepath.Glob(filepath.Join(dataDir, "node_*", "identity")); len(existing) > 0 {
			firstAddr = legacyFirstAddress
		}
	}
	address, err := netip.ParseAddr(firstAddr)
	if err != nil {
		return nil, fmt.Errorf("the first node's address %q is not an IP address: pass a valid one with -first, or correct the file %s", firstAddr, file)
	}
	if len(b) == 0 {
		if err := os.WriteFile(file, []byte(firstAddr+"\n"), 0o600); err != nil {
			return nil, err
		}
	}
	var list []string
	for range nodes {
		list = append(list, address.String())
		address = address.Next()
	}
	return list, nil
}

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
